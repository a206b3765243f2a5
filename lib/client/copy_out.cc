#include "client/copy_out.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>

#include "base/result.h"
#include "base/units.h"
#include "content/bitfield.h"
#include "content/chunk_reader.h"
#include "crypto/digest.h"
#include "engine/storage.h"
#include "net/log.h"
#include "net/loop.h"
#include "os/disk_space.h"
#include "os/mounts.h"
#include "os/private_file.h"
#include "os/resources.h"
#include "storage/download/part_record.h"
#include "storage/download/place.h"
#include "storage/files/copy_chunks.h"
#include "storage/files/file_set.h"
#include "storage/update/update.h"

namespace p2p::client {
namespace {

// Each keeps one read in flight, which may cross a network to a grant port.
constexpr unsigned kRemoteCopyThreads = 8;

// A copy of up to this share of the memory stays in the page cache for the program that needs it.
constexpr std::uint64_t kCachedCopyShare = 4;

// Reads the files at `job.data`, unless that is empty. A chunk that is missing or damaged there is
// read through the agent, which repairs its entry first. Thread-safe.
class StoredChunks {
 public:
  explicit StoredChunks(const CopyOut& job) : job_(job) {
    if (job.data.empty()) return;
    if (auto files = FileSet::open(job.manifest, job.data, FileSet::Mode::kRead))
      files_ = *std::move(files);
  }

  Status read(ChunkIndex chunk, MutableBytes out) {
    const Digest& hash = job_.manifest->chunk_hashes[chunk];
    if (files_ && files_->read(chunk, 0, out) && chunk_digest(out) == hash) return {};
    if (job_.open_bytes) {
      P2P_TRY(read_from_agent(chunk, out));
      // Only the agent may know the hashes of a new blob. It verifies what it sends.
      if (hash == Digest() || chunk_digest(out) == hash) return {};
    }
    return corrupt_error("the agent's copy of ", job_.manifest->name,
                         " is corrupt or unreadable; run `p2p rm ", job_.content.short_hex(),
                         "` and fetch it again");
  }

 private:
  // A failure is final, so that the other threads do not wait for the same timeout in turn.
  Status read_from_agent(ChunkIndex chunk, MutableBytes out) {
    std::unique_lock lock(mutex_);
    if (agent_ && *agent_ == nullptr) agent_ = job_.open_bytes();
    if (!agent_) return agent_.error();
    const std::shared_ptr<ByteSource> agent = *agent_;
    lock.unlock();
    Status read = read_blocking(*agent, layout_.offset_of(chunk), out);
    lock.lock();
    if (!read) agent_ = read.error();
    return read;
  }

  const CopyOut& job_;
  const Layout layout_ = job_.manifest->layout();
  std::unique_ptr<FileSet> files_;
  std::mutex mutex_;
  Result<std::shared_ptr<ByteSource>> agent_{nullptr};  // guarded by mutex_
};

// A copy waits this long for the agent to delete what it has evicted.
constexpr Duration kEvictionTimeout = std::chrono::minutes(2);
constexpr Duration kEvictionPoll = std::chrono::milliseconds(100);
constexpr int kUnlinkPolls = 10;

const char* verb_of(CopyMode mode) {
  return mode == CopyMode::kClone ? "cloned" : mode == CopyMode::kLink ? "hard-linked" : "copied";
}

// The manifest that a request for a new blob opens with lacks hashes. The stored one has them.
bool complete_hashes(CopyOut& job) {
  if (std::ranges::count(job.manifest->chunk_hashes, Digest()) == 0) return true;
  const auto text = read_whole_file(job.stored_manifest, kMaxManifestBytes);
  if (!text) return false;
  const auto stored = decode_manifest(bytes_of(*text));
  if (!stored || stored->chunk_hashes.size() != job.manifest->chunk_hashes.size()) return false;
  auto manifest = std::make_shared<Manifest>(*job.manifest);
  manifest->chunk_hashes = stored->chunk_hashes;
  job.manifest = std::move(manifest);
  return true;
}

// Clears `data` if this user cannot read and verify the files there.
CopyOut with_usable_files(CopyOut job) {
  if (access(job.data.c_str(), R_OK) == 0 && complete_hashes(job)) return job;

  const bool wants_shared_files =
      job.target.copy == CopyMode::kLink || job.target.copy == CopyMode::kClone;
  const bool is_partial_update = job.target.placement.updates && job.data.empty();
  if (wants_shared_files && !job.store && !is_partial_update)
    net::log_warn("--copy: the files cannot be ", verb_of(job.target.copy), ", since ",
                  job.data.empty() ? "the agent has only a part of the content"
                                   : "this user cannot open the agent's store");
  job.data.clear();
  job.target.copy = CopyMode::kCopy;
  return job;
}

Status copy_bytes(const CopyOut& job, Store& store, const std::stop_token& stop) {
  Bitfield chunks = missing_at_target(store, *job.manifest);
  if (!job.written.none()) chunks -= job.written;
  if (chunks.none()) return {};
  P2P_TRY(wait_for_space(job.request_space, store.target(),
                         bytes_of_chunks(job.manifest->layout(), chunks), stop));

  StoredChunks source(job);
  const auto copy = [&](ChunkIndex chunk, MutableBytes bytes) -> Result<bool> {
    if (const Status read = source.read(chunk, bytes); !read) return read.error().on(Side::kStore);
    P2P_TRY(store.write_chunk(chunk, bytes));
    return true;
  };
  P2P_TRY(copy_chunks(job.manifest->layout(), chunks, copy, stop,
                      job.data.empty() ? kRemoteCopyThreads : kCopyThreads));
  return {};
}

// Called after linking, so that two concurrent commands cannot both pass.
bool is_only_linked_copy(const CopyOut& job, const Part* part) {
  const bool is_folder = job.manifest->root == Manifest::Root::kFolder;
  std::error_code ignored;
  for (std::size_t i = 0; i < job.manifest->entries.size(); ++i)
    if (const Entry& entry = job.manifest->entries[i];
        entry.is_file() && (part == nullptr || part->chosen[i]) &&
        std::filesystem::hard_link_count(is_folder ? job.data / entry.path : job.data, ignored) > 2)
      return false;
  return true;
}

// Null unless someone may write to the files, which would change a hard-linked copy.
const char* why_writable(const CopyOut& job) {
  if (job.is_seeded) return "the agent serves them from a path that its user may change";
  const auto is_writable = [&](const Entry& entry) {
    struct stat status {};
    return entry.is_file() &&
           stat((entry.path.empty() ? job.data : job.data / entry.path).c_str(), &status) == 0 &&
           (status.st_mode & 0222) != 0;
  };
  return std::ranges::any_of(job.manifest->entries, is_writable) ? "one has been made writable"
                                                                 : nullptr;
}

Result<CopyMode> fill_target(const CopyOut& job, Store& store, const std::stop_token& stop) {
  const auto share = [&](CopyMode mode) {
    return store.copy_from(job.data, mode, [&](std::uint64_t) { return !stop.stop_requested(); });
  };
  const bool is_auto = job.target.copy == CopyMode::kAuto;
  const char* obstacle = store.why_not_shared(job.target.copy);
  if (obstacle == nullptr && job.target.copy == CopyMode::kLink) obstacle = why_writable(job);
  if (obstacle != nullptr && !is_auto && job.target.copy != CopyMode::kCopy)
    net::log_warn("--copy: the files are not ", verb_of(job.target.copy), ": ", obstacle);
  if (job.target.copy != CopyMode::kCopy && obstacle == nullptr && job.written.none()) {
    Result<CopyMode> shared = share(is_auto ? CopyMode::kClone : job.target.copy);
    if (shared) return shared;
    if (shared.error().code == ErrorCode::kCorrupt || shared.error().cause == Cause::kNotFound)
      net::log_warn(shared.error().message + "; copying the content through the agent instead");
    else if (!is_auto || shared.error().code == ErrorCode::kInterrupted)
      return shared;
    else  // File systems refuse clones with many errors, such as EAGAIN on OpenZFS after a write.
      net::log_debug(shared.error().message, "; copying instead");
  }
  const Status copied = copy_bytes(job, store, stop);
  if (copied) return CopyMode::kCopy;
  // A content that fits on the disk only once must still be fetchable. A write to this one copy
  // reaches nobody else: the store verifies what it hands out, and never writes to a linked file.
  if (copied.error().code != ErrorCode::kDiskFull || !is_auto || job.is_seeded ||
      !share(CopyMode::kLink))
    return copied.error();
  // The agent may still be removing other versions that share these files.
  for (int polls = 0; !is_only_linked_copy(job, store.part());
       std::this_thread::sleep_for(kEvictionPoll))
    if (++polls == kUnlinkPolls) return copied.error();
  net::log_warn("no space for a second copy of ", job.manifest->name, ": ", store.target().string(),
                " gets read-only hard links to the agent's store. `p2p rm ",
                job.content.short_hex(), "` removes the store's links");
  return CopyMode::kLink;
}

}  // namespace

Result<std::shared_ptr<Store>> open_target(const CopyOut& job, const std::stop_token& stop) {
  StoreOptions options = only_copy_options(job.request_space, stop);
  if (!job.part.empty()) options.part = job.part;
  options.resumes = options.is_read_by_name = false;
  options.checks_space = false;  // clones and links need none
  // Peers are served from the store, whose pages a second large copy would push out of the cache.
  options.drops_written_pages =
      job.manifest->layout().total_bytes > own_resources().memory_bytes / kCachedCopyShare;
  P2P_ASSIGN(auto store, engine::open_target(job.target, job.manifest, job.content, options));
  return std::shared_ptr<Store>(std::move(store));
}

StoreOptions only_copy_options(const RequestSpace& request_space, const std::stop_token& stop) {
  StoreOptions options;
  options.resume_job.stop = stop;
  options.trusts_journal = false;
  options.is_read_by_name = true;
  if (request_space)
    options.make_space = [=](const std::filesystem::path& target, std::uint64_t bytes) {
      (void)wait_for_space(request_space, target, bytes, stop);
    };
  return options;
}

Status wait_for_space(const RequestSpace& request_space, const std::filesystem::path& target,
                      std::uint64_t bytes, const std::stop_token& stop) {
  const auto folder = is_mount_point(AT_FDCWD, target) ? target : target.parent_path() / ".";
  const Time deadline = net::Loop::now() + kEvictionTimeout;
  for (; !stop.stop_requested(); std::this_thread::sleep_for(kEvictionPoll)) {
    const auto disk = disk_space_at(folder);
    if (!disk) return {};
    // Also for a copy that fits: the agent keeps its disk reserve.
    const bool will_fit = request_space && request_space(disk->device, bytes);
    if (bytes <= disk->free_bytes) return {};
    if (!will_fit || net::Loop::now() >= deadline)
      return disk_full_error("no space for ", target.string(), ": the copy needs ",
                             format_bytes(bytes), " and ", format_bytes(disk->free_bytes),
                             " is free; free some space and run the same command again");
  }
  return interrupted_error("interrupted");
}

Bitfield missing_at_target(const Store& store, const Manifest& manifest) {
  Bitfield chunks = store.part() != nullptr ? store.part()->chunks(manifest)
                                            : Bitfield(store.resumed().size(), true);
  return chunks -= store.resumed();
}

void report_placed(const Store& store, const engine::Target& target,
                   engine::FetchProgress& progress) {
  for (const std::string& note : store.notes()) net::log_warn(note);
  progress.path = store.target();
  progress.updated = store.updated();
  if (const Part* part = store.part(); part != nullptr && !target.placement.url_copy)
    progress.part = {part->entries, part->chosen.size(), part->bytes};
}

Status copy_out(const CopyOut& job, const std::stop_token& stop, engine::FetchProgress& progress) {
  const CopyOut usable = with_usable_files(job);
  P2P_ASSIGN(const auto store, job.store ? job.store : open_target(usable, stop));
  const Result<CopyMode> mode = fill_target(usable, *store, stop);
  if (!mode) {
    (void)store->discard();  // the next copy starts over anyway
    const UpdatePlan* const plan = store->update();
    return plan != nullptr ? with_deletion_advice(*plan, mode.error()) : mode.error();
  }
  P2P_TRY(store->commit());
  report_placed(*store, job.target, progress);
  if (!progress.updated)
    net::log_info(
        verb_of(*mode), " from ",
        job.is_seeded ? job.data.string() + ", which the agent seeds," : "the agent's store",
        " to ", progress.path.string());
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
  if (is_found() && !target.overwrite && !target.placement.updates)
    for (const PartRecord::Fetch& fetch : record->fetches) parts.push_back(fetch.patterns);
  return parts;
}

Status check_target(const engine::Target& target, const engine::FetchProgress* known) {
  if (target.placement.updates) return {};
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

}  // namespace p2p::client
