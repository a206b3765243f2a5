#include "release/path_record.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <cerrno>
#include <utility>

#include "base/fields.h"
#include "content/checked_record.h"
#include "content/path_rules.h"
#include "crypto/digest.h"
#include "os/on_threads.h"
#include "os/state_file.h"
#include "release/installed_files.h"
#include "storage/files/folders.h"
#include "storage/files/metadata.h"

namespace p2p::release {
namespace {

namespace fs = std::filesystem;

constexpr RecordKind kPathRecordKind = {
    "record of paths", {'p', '2', 'p', 'k'}, 1, "it is of another release"};

template <typename Fields>
void signed_field(Fields& fields, auto& value) {
  auto bits = static_cast<std::uint64_t>(value);
  fields.numbers("time", bits);
  if constexpr (Fields::kReads) value = static_cast<std::int64_t>(bits);
}

void stamp_fields(auto& fields, auto& stamp) {
  fields.numbers("stamp", stamp.size_bytes, stamp.inode);
  signed_field(fields, stamp.mtime_ns);
}

void metadata_fields(auto& fields, auto& metadata) {
  fields.tuple("metadata", [&] {
    fields.numbers("metadata", metadata.mode, metadata.uid, metadata.gid,
                   metadata.mtime_nanoseconds);
    signed_field(fields, metadata.mtime_seconds);
    const auto xattr_fields = [&](auto& xattr) {
      fields.bytes(xattr.name, kMaxXattrNameBytes, "attribute");
      fields.bytes(xattr.value, kMaxXattrValueBytes, "attribute");
    };
    fields.list(metadata.xattrs, kMaxXattrs, "attributes", xattr_fields, 2);
  });
}

void state_fields(auto& fields, auto& state) {
  fields.tuple("state", [&] {
    fields.number(state.kind, PathKind::kOther, "kind");
    stamp_fields(fields, state.stamp);
    fields.bytes(state.target, kMaxSymlinkBytes, "target");
    metadata_fields(fields, state.metadata);
  });
}

void path_fields(auto& fields, auto& path) {
  fields.tuple("path", [&] {
    state_fields(fields, path.last);
    fields.tuple("access", [&] {
      if (fields.has_more(1, path.access.has_value()))
        metadata_fields(fields, fields.present(path.access));
    });
    fields.flag(path.is_published, "published");
    if (!fields.has_more(1, !path.hooks.empty())) return;

    fields.packed(path.hooks, UINT32_MAX, "hooks");
    state_fields(fields, path.original);
    stamp_fields(fields, path.output);
  });
}

void path_record_fields(auto& fields, auto& record, std::size_t paths) {
  fields.record("record", [&] {
    fields.flag(record.knows_all_hooks, "complete");
    optional_id_field(fields, record.running, "running hook");
    fields.list(record.paths, paths, "paths", [&](auto& path) { path_fields(fields, path); });
  });
}

PathKind kind_of_mode(mode_t mode) {
  if (S_ISREG(mode)) return PathKind::kFile;
  if (S_ISDIR(mode)) return PathKind::kFolder;
  return S_ISLNK(mode) ? PathKind::kSymlink : PathKind::kOther;
}

Result<PathState> state_from(const FileStatus& status, const fs::path& path) {
  if (!status) return PathState();
  PathState state{kind_of_mode(status->st_mode), stamp_of(*status)};

  std::error_code failure;
  if (state.kind == PathKind::kSymlink) state.target = fs::read_symlink(path, failure);
  if (failure) return system_error("read the symlink", path, failure.value());
  return state;
}

}  // namespace

Result<PathState> PathState::look(Looker& release, const fs::path& root, const std::string& path) {
  P2P_ASSIGN(const FileStatus status, release.look(path));
  return state_from(status, root / path);
}

bool PathState::is_same(const PathState& other) const {
  return kind == other.kind && target == other.target &&
         (kind != PathKind::kFile || stamp.is_same_version(other.stamp));
}

Result<ReleaseTree> ReleaseTree::open(const ReleasesFolder& folder, const ContentId& id,
                                      const Manifest& manifest) {
  const bool is_file = manifest.root == Manifest::Root::kFile;
  ReleaseTree tree{is_file ? folder.path_of(id).parent_path() : folder.path_of(id)};
  tree.fd = open_folder(tree.root);
  if (!tree.fd) return system_error("open the folder", tree.root, errno);

  for (const std::string_view name : parent_folders(manifest, true))
    if (!name.empty()) tree.paths.push_back({std::string(name), PathKind::kFolder});
  tree.first_entry = tree.paths.size();
  for (const p2p::Entry& entry : manifest.entries) {
    const PathKind other =
        entry.kind == p2p::Entry::Kind::kSymlink ? PathKind::kSymlink : PathKind::kFolder;
    tree.paths.push_back(
        {is_file ? id.hex() : entry.path, entry.is_file() ? PathKind::kFile : other});
  }
  return tree;
}

Result<std::vector<PathState>> ReleaseTree::states() const {
  std::vector<PathState> found(paths.size());
  P2P_TRY(in_batches(paths.size(), [&](std::size_t first, std::size_t end) -> Status {
    Looker release(fd.get(), root);
    for (std::size_t i = first; i < end; ++i) {
      const fs::path full = root / paths[i].name;
      P2P_ASSIGN(const FileStatus status, release.look(paths[i].name));
      P2P_SET(found[i], state_from(status, full));
      if (!status) continue;

      const bool may_have_xattrs = found[i].kind <= PathKind::kFolder && !lacks_xattrs(full);
      const Fd opened = may_have_xattrs ? release.open(paths[i].name) : Fd();
      P2P_SET(found[i].metadata, read_metadata(opened.get(), *status, full));
    }
    return {};
  }));
  return found;
}

void PathRecord::Path::see(PathState now, PathKind published) {
  if (now.kind == published) access = now.metadata;
  last = std::move(now);
}

Result<std::optional<PathRecord>> PathRecord::load(const ReleasesFolder& folder,
                                                   const ContentId& id, const ReleaseTree& tree) {
  P2P_ASSIGN(const auto text, read_replaceable_file(folder.paths_of(id), UINT32_MAX));
  const auto body = unwrap_record(kPathRecordKind, id.view(), text ? bytes_of(*text) : ByteView());

  PathRecord record;
  const auto list = [&](auto& fields) { path_record_fields(fields, record, tree.paths.size()); };
  const bool fits = body && FieldReader::decode(*body, kPathRecordKind.name, list) &&
                    record.paths.size() == tree.paths.size();
  return fits ? std::optional(std::move(record)) : std::nullopt;
}

Result<PathRecord> PathRecord::take(const ReleaseTree& tree) {
  P2P_ASSIGN(std::vector<PathState> states, tree.states());
  PathRecord record;
  for (std::size_t i = 0; i < states.size(); ++i)
    record.paths.emplace_back().see(std::move(states[i]), tree.paths[i].kind);
  return record;
}

Status PathRecord::save(const ReleasesFolder& folder, const ContentId& id) const {
  const Bytes body =
      FieldWriter::encode([this](auto& fields) { path_record_fields(fields, *this, 0); });
  return write_release_record(folder.paths_of(id), wrap_record(kPathRecordKind, id.view(), body));
}

Digest hook_id(const std::string& command) {
  return Hasher::derive("p2p 1 hook").update(bytes_of(command)).finish();
}

}  // namespace p2p::release
