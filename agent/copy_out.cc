#include "agent/copy_out.h"

#include <unistd.h>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "os/private_file.h"
#include "storage/part_record.h"
#include "storage/place.h"

namespace p2p::agent {
namespace {

const char* verb_of(CopyMode mode) {
  return mode == CopyMode::kClone ? "cloned" : mode == CopyMode::kLink ? "hard-linked" : "copied";
}

Result<CopyMode> copy_chunks(const CopyOut& job, Store& store, const std::stop_token& stop) {
  if (job.target.copy == CopyMode::kLink || job.target.copy == CopyMode::kClone)
    net::log_warn(absl::StrCat("--copy: the files cannot be ", verb_of(job.target.copy), ", since ",
                               job.data.empty() ? "the agent has only a part of the content"
                                                : "this user cannot open the agent's store"));
  P2P_ASSIGN(const auto source, job.open_bytes());
  const Layout layout = job.manifest->layout();
  const Bitfield chunks = store.part() != nullptr ? store.part()->chunks(*job.manifest)
                                                  : Bitfield(layout.chunk_count(), true);
  Bytes block;
  for (ChunkIndex chunk = chunks.next_set(0); chunk < chunks.size();
       chunk = chunks.next_set(chunk + 1)) {
    if (stop.stop_requested()) return Error{ErrorCode::kInterrupted, "interrupted"};
    block.resize(layout.length_of(chunk));
    P2P_TRY(read_blocking(*source, layout.offset_of(chunk), block));
    // A blob's manifest has no hashes while it is fetched; the agent has checked its SHA-256.
    if (const Digest& hash = job.manifest->chunk_hashes[chunk];
        hash != Digest() && hash != chunk_digest(block))
      return Error{
          ErrorCode::kCorrupt,
          absl::StrCat("the agent's copy of ", job.manifest->name, " is damaged; run `p2p rm ",
                       job.content.short_hex(), "` and fetch it again")};
    P2P_TRY(store.write_chunk(chunk, block));
  }
  return CopyMode::kCopy;
}

Result<CopyMode> copy_files(const CopyOut& job, Store& store, const std::stop_token& stop) {
  // A hard link to a user's file would change with it.
  const CopyMode mode =
      job.is_seeded && job.target.copy == CopyMode::kAuto ? CopyMode::kSeparate : job.target.copy;
  return store.copy_from(job.data, mode, [&](std::uint64_t) { return !stop.stop_requested(); });
}

}  // namespace

Status copy_out(const CopyOut& job, const std::stop_token& stop, net::FetchProgress& progress) {
  const bool by_files = !job.open_bytes || access(job.data.c_str(), R_OK) == 0;
  P2P_ASSIGN(progress.path, place_of(job.target.output, *job.manifest));
  StoreOptions options;
  options.overwrite = job.target.overwrite;
  if (!job.part.empty()) options.part = job.part;
  options.resumes = false;
  options.checks_space = !by_files || job.target.copy == CopyMode::kCopy;
  P2P_ASSIGN(const auto store, Store::open(job.manifest, job.content, progress.path, options));
  const Result<CopyMode> mode =
      by_files ? copy_files(job, *store, stop) : copy_chunks(job, *store, stop);
  if (!mode) {
    (void)store->discard();  // the next copy starts over anyway
    return mode.error();
  }
  P2P_TRY(store->commit());
  net::log_info(absl::StrCat(
      verb_of(*mode), " from ",
      job.is_seeded ? job.data.string() + ", which the agent seeds," : "the agent's store", " to ",
      progress.path.string()));
  if (const Part* part = store->part())
    progress.part = {part->entries, part->chosen.size(), part->bytes};
  return {};
}

std::vector<PartPatterns> parts_at(const engine::Target& target, const ContentId& content) {
  const std::filesystem::path output = target.output.value_or(".");
  auto record = PartRecord::find(output);
  const auto is_found = [&] { return record && record->content == content; };
  // Or the target lies in `output` under the content's name, which is not known yet.
  std::error_code failure;
  for (std::filesystem::directory_iterator each(output, failure), end;
       !is_found() && !failure && each != end; each.increment(failure))
    if (std::error_code ignored; PartRecord::is_name_of_one(each->path().filename().string()) &&
                                 each->is_regular_file(ignored))
      if (const auto text = read_whole_file(each->path(), kMaxPartRecordBytes))
        record = PartRecord::decode(*text);
  std::vector<PartPatterns> parts;
  if (is_found() && !target.overwrite)
    for (const PartRecord::Fetch& fetch : record->fetches) parts.push_back(fetch.patterns);
  return parts;
}

Status check_target(const engine::Target& target, const net::FetchProgress* known) {
  if (known == nullptr) {
    std::error_code failure;
    if (!target.output || !target.output->has_filename() ||
        std::filesystem::is_directory(*target.output, failure))
      return {};
    return Store::check_place(*target.output, Manifest::Root::kFile, target.overwrite);
  }
  const Manifest manifest{known->is_folder ? Manifest::Root::kFolder : Manifest::Root::kFile,
                          known->name};
  P2P_ASSIGN(const std::filesystem::path path, place_of(target.output, manifest));
  return Store::check_place(path, manifest.root, target.overwrite);
}

}  // namespace p2p::agent
