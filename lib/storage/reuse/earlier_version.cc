#include "storage/reuse/earlier_version.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/hex_id.h"
#include "content/checked_record.h"
#include "content/part.h"
#include "content/path_rules.h"
#include "content/repeats.h"
#include "os/private_file.h"
#include "storage/download/journal.h"
#include "storage/download/staged_tree.h"
#include "storage/files/folders.h"
#include "storage/files/holes.h"
#include "storage/files/metadata.h"
#include "storage/reuse/shared_files.h"

namespace p2p {
namespace {

constexpr const char* kStagedPaths = ".paths.p2p-staged";
constexpr RecordKind kObjectsRecord{"object list", {'p', '2', 'p', 'o'}, 1, "another content"};

std::string data_path_of(const Entry& entry) {
  return absl::StrCat(PartialFolder::kData, entry.path.empty() ? "" : "/", entry.path);
}

// Follows no symlink, and replaces nothing.
bool move_beneath(int from, const std::string& old_path, int to, const std::string& new_path) {
  FolderCursor source(from), target(to);
  if (target.open(folder_part(new_path)) < 0) (void)make_folders_beneath(to, new_path, false, {});
  return rename_without_replacing(source.open(folder_part(old_path)), name_part(old_path).c_str(),
                                  target.open(folder_part(new_path)),
                                  name_part(new_path).c_str()) == 0;
}

std::optional<Metadata> access_of(const Opened& file) {
  auto metadata = file.fd ? read_metadata(file.fd.get(), file.status, {}) : Error{};
  if (!metadata) return std::nullopt;
  metadata->mtime_seconds = metadata->mtime_nanoseconds = 0;
  return *std::move(metadata);
}

// Empty unless its list is intact. The chunks that it lacks have no hashes.
std::optional<FileSource> objects_in(const std::filesystem::path& folder) {
  const auto owner = read_whole_file(folder / PartialFolder::kOwner, 2 * ContentId::kSize);
  const auto content = owner ? id_of_hex<ContentId>(*owner) : std::nullopt;
  if (!content) return std::nullopt;
  const auto record = read_whole_file(folder / PartialFolder::kObjects, 2 * kMaxObjectListBytes);
  const auto body =
      record ? unwrap_record(kObjectsRecord, content->view(), bytes_of(*record)) : record.error();
  const auto objects = body && !body->empty() ? decode_object_list(body->subspan(1)) : Error{};
  if (!objects) return std::nullopt;

  const auto manifest = std::make_shared<Manifest>(
      body->front() != 0 ? *with_staged_names(*objects->manifest) : *objects->manifest);
  const ProofJournal journal(try_open_following(AT_FDCWD, folder / PartialFolder::kJournal).fd,
                             folder, *content);
  for (ChunkIndex i = 0; i < manifest->chunk_hashes.size(); ++i)
    manifest->chunk_hashes[i] = journal.read(i).value_or(ProvenChunk()).digest;
  const auto index = std::make_shared<FileIndex>();
  for (const FileId& id : *objects->ids) index->push_back({.key = id.key});
  return FileSource{folder / PartialFolder::kData, manifest, index, true, true, false, true};
}

}  // namespace

EarlierVersion::EarlierVersion(const PartialFolder& partial, const Manifest& manifest,
                               std::shared_ptr<const Manifest> staged)
    : partial_(partial),
      manifest_(manifest),
      staged_(std::move(staged)),
      folder_(
          try_open_beneath(partial.fd().get(), PartialFolder::kEarlier, O_RDONLY | O_DIRECTORY, 0)
              .fd) {}

void EarlierVersion::restore_names() const {
  const Fd data =
      try_open_beneath(folder_.get(), PartialFolder::kData, O_RDONLY | O_DIRECTORY, 0).fd;
  const std::vector<Listed> names = list_folder(data, {}).value_or({});
  const auto restore = [&](std::size_t entry, const std::string& path) {
    if (std::ranges::binary_search(names, staged_name(entry), {}, &Listed::name) &&
        check_path(path, NameRules::kLinux))
      move_beneath(data.get(), staged_name(entry), data.get(), path);
  };

  const auto saved = read_small_file(data, kStagedPaths, kMaxManifestBytes, {}).value_or({});
  // Versions before 0.7.0 saved no paths, but most changes keep the numbers.
  for (std::size_t i = 0; !saved && i < manifest_.entries.size(); ++i)
    restore(i, manifest_.entries[i].path);
  if (!saved) return;

  const std::vector<std::string> lines = absl::StrSplit(std::string(text_of(*saved)), '\0');
  for (const std::string& line : lines)
    if (const std::size_t slash = line.find('/'); slash != line.npos)
      restore(std::strtoull(line.c_str(), nullptr, 10), line.substr(slash + 1));
  unlinkat(data.get(), kStagedPaths, 0);
}

void EarlierVersion::take_files() {
  if (!folder_) return;
  restore_names();

  // A file that already has its final permissions or links must not pass them on.
  const auto fresh = access_of(try_open_beneath(folder_.get(), "new", O_WRONLY | O_CREAT, 0666));
  for (std::size_t i = 0; fresh && i < manifest_.entries.size(); ++i) {
    const Entry& entry = manifest_.entries[i];
    if (entry.size_bytes == 0) continue;

    const Opened file = try_open_beneath(folder_.get(), data_path_of(entry), O_RDONLY, 0);
    if (file.status.st_nlink != 1 || access_of(file) != fresh) continue;
    if (std::cmp_greater(file.status.st_size, entry.size_bytes)) continue;
    if (take(entry, i)) taken_.push_back(i);
  }
}

std::vector<Digest> EarlierVersion::take_objects(const FileIds& ids,
                                                 const std::stop_token& stop) const {
  const auto earlier = objects_in(partial_.path() / PartialFolder::kEarlier);
  const auto found =
      earlier ? share_files({{}, {}, staged_, ids, {*earlier}, nullptr, false}, stop) : nullptr;
  if (!found) return {};

  std::map<Digest, const Entry*> by_key;
  for (std::size_t i = 0; i < earlier->index->size(); ++i)
    by_key.try_emplace((*earlier->index)[i].key, &earlier->manifest->entries[i]);
  // A file that is there already is a link to the same object. The store adopts no chunk of a file
  // that is missing.
  for (std::size_t i = 0; i < ids->size(); ++i)
    if (found->has_exactly(i)) take(*by_key.at((*ids)[i].key), i);
  return found->hashes;
}

bool EarlierVersion::take(const Entry& earlier, std::size_t entry) const {
  return move_beneath(folder_.get(), data_path_of(earlier), partial_.fd().get(),
                      data_path_of(staged_->entries[entry]));
}

void EarlierVersion::give_back(const Bitfield& unconfirmed) const {
  const ByteRuns runs = runs_of_chunks(manifest_.layout(), unconfirmed);
  const std::vector<std::uint64_t> starts = entry_offsets(manifest_);
  Bytes block;
  for (const std::size_t i : taken_) {
    const auto parts = runs_touching(runs, {starts[i], manifest_.entries[i].size_bytes});
    if (parts.empty()) continue;

    const Opened from =
        try_open_beneath(partial_.fd().get(), data_path_of(staged_->entries[i]), O_RDONLY, 0);
    const Opened to = try_open_beneath(folder_.get(), data_path_of(manifest_.entries[i]),
                                       O_RDWR | O_CREAT | O_EXCL, 0666);
    for (const ByteRun& run : parts) {
      const auto end = std::min<std::uint64_t>(run.end() - starts[i], from.status.st_size);
      for (auto at = std::max(run.offset, starts[i]) - starts[i]; at < end; at += block.size()) {
        block.resize(std::min<std::uint64_t>(end - at, manifest_.chunk_bytes));
        if (try_read_all(from.fd.get(), block.data(), block.size(), static_cast<off_t>(at)) != 0 ||
            try_write_sparse(to.fd.get(), block, at) != 0)
          return;
      }
    }
  }
}

OpenOldSources EarlierVersion::opener(const PartialFolder& partial) {
  const std::string data = absl::StrCat(PartialFolder::kEarlier, "/", PartialFolder::kData);
  const FileStatus found = Looker(partial.fd().get(), {}).look(data).value_or({});
  if (!found || S_ISLNK(found->st_mode)) return nullptr;

  return [path = partial.path() / data]() -> Result<std::vector<OldSource>> {
    auto source = OldContents::source_at(path, true);
    return source ? std::vector{*std::move(source)} : std::vector<OldSource>();
  };
}

void save_objects(const PartialFolder& partial, const ContentId& content, const ObjectList& objects,
                  bool is_staged) {
  Bytes body = encode_object_list(objects);
  body.insert(body.begin(), is_staged ? 1 : 0);
  (void)replace_small_file(partial.fd(), PartialFolder::kObjects,
                           wrap_record(kObjectsRecord, content.view(), body), partial.path());
}

void save_staged_paths(const Fd& data, const Manifest& manifest, const Bitfield& chunks) {
  const std::vector<bool> staged = entries_in(manifest, chunks);
  std::string text;
  for (std::size_t i = 0; i < staged.size(); ++i)
    if (staged[i]) text += absl::StrCat(i, "/", manifest.entries[i].path) + '\0';

  unlinkat(data.get(), kStagedPaths, 0);
  const Opened file = try_open_beneath(data.get(), kStagedPaths, O_WRONLY | O_CREAT | O_EXCL, 0600);
  (void)write_all(file.fd.get(), text.data(), text.size(), 0, {});
}

}  // namespace p2p
