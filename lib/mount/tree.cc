#include "mount/tree.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace p2p::mount {
namespace {

// Folders have odd numbers, entries even ones.
Node node_of_folder(std::size_t folder) { return 2 * folder + 1; }

// How much two paths have in common.
std::size_t common_bytes(std::string_view a, std::string_view b) {
  return static_cast<std::size_t>(std::ranges::mismatch(a, b).in1 - a.begin());
}

// Does `path` stand before all that is in the folder `name`?
bool is_before_folder(std::string_view path, std::string_view name) {
  const int order = path.compare(0, name.size(), name);
  if (order != 0) return order < 0;
  return path.size() == name.size() || static_cast<unsigned char>(path[name.size()]) < '/';
}

}  // namespace

// Zip has no time before 1980, and make warns of the future.
std::int64_t time_of(const ContentId& content) {
  constexpr std::int64_t kEarliest = 315'619'200,
                         kLatest = 1'577'836'800;  // 1980-01-02, 2020-01-01
  return kEarliest +
         static_cast<std::int64_t>(get_u64(content.bytes.data()) % (kLatest - kEarliest));
}

Tree::Tree(std::shared_ptr<const Manifest> manifest, const std::vector<bool>& shown,
           const std::vector<std::int64_t>& times) {
  Manifest part{manifest->root, manifest->name};
  std::uint64_t first_byte = 0;
  for (std::size_t i = 0; i < manifest->entries.size(); ++i) {
    if (shown.empty() || shown[i]) {
      first_bytes_.push_back(first_byte);
      if (times.size() == manifest->entries.size()) times_.push_back(times[i]);
    }
    if (!shown.empty() && shown[i]) part.entries.push_back(manifest->entries[i]);
    first_byte += manifest->entries[i].size_bytes;
  }
  if (manifest->archive) whole_archive_ = manifest;
  manifest_ = shown.empty() ? manifest : std::make_shared<const Manifest>(std::move(part));
  const std::size_t entries = manifest_->entries.size();
  folders_.push_back({0, static_cast<std::uint32_t>(entries), 0, 0});
  std::uint32_t open = 0;  // the folder that holds the last entry
  std::string_view last;
  for (std::uint32_t entry = 0; entry < entries; ++entry) {
    const std::string_view path = path_of(entry);
    const std::size_t common = common_bytes(last, path);
    while (folders_[open].name_bytes > common) {
      folders_[open].end = entry;
      open = folders_[open].parent;
    }
    for (std::size_t slash; (slash = path.find('/', folders_[open].name_bytes)) != path.npos;) {
      folders_.push_back({entry, static_cast<std::uint32_t>(entries), open,
                          static_cast<std::uint32_t>(slash + 1)});
      open = static_cast<std::uint32_t>(folders_.size() - 1);
    }
    total_bytes_ += manifest_->entries[entry].size_bytes;
    last = path;
  }
  if (is_archive()) add_metadata(shown);
  if (is_archive() || !manifest->private_folders.empty()) describe_folders(*manifest);
}

void Tree::add_metadata(const std::vector<bool>& shown) {
  const Archive& archive = *whole_archive_->archive;
  constexpr std::uint32_t kNone = UINT32_MAX;
  std::vector<std::uint32_t> first_shown(archive.entries.size(), kNone);
  for (std::size_t i = 0; i < archive.entries.size(); ++i) {
    if (!shown.empty() && !shown[i]) continue;
    std::uint32_t& first = first_shown[archive.first_names[i]];
    if (first == kNone) first = static_cast<std::uint32_t>(archived_.size());
    archived_.push_back({&archive.entries[i], first, 0});
    ++archived_[first].links;
  }
}

// The shown folders are a subsequence of the content's.
void Tree::describe_folders(const Manifest& whole) {
  const std::vector<std::string_view> paths = parent_folders(whole);
  for (std::size_t i = 0, next = 0; i < paths.size() && next < folders_.size(); ++i) {
    Folder& folder = folders_[next];
    if (next > 0 && paths[i] != path_of(folder.first).substr(0, folder.name_bytes - 1)) continue;
    if (whole.archive) folder.metadata = &whole.archive->folders[i];
    folder.is_private = whole.private_folders.contains(static_cast<std::uint32_t>(i));
    ++next;
  }
}

Node Tree::node_of_entry(std::uint32_t entry) const {
  return 2 * Node{is_archive() ? archived_[entry].first_name : entry} + 2;
}

std::string_view Tree::path_of(std::size_t entry) const {
  return manifest_->root == Manifest::Root::kFile ? manifest_->name
                                                  : manifest_->entries[entry].path;
}

const Tree::Folder* Tree::folder_of(Node node) const {
  return node % 2 == 1 && node / 2 < folders_.size() ? &folders_[node / 2] : nullptr;
}

Node Tree::folder_at(std::uint32_t first, std::size_t name_bytes) const {
  const auto found =
      std::partition_point(folders_.begin(), folders_.end(), [&](const Folder& folder) {
        return std::pair<std::size_t, std::size_t>(folder.first, folder.name_bytes) <
               std::pair<std::size_t, std::size_t>(first, name_bytes);
      });
  P2P_CHECK(found != folders_.end() && found->first == first && found->name_bytes == name_bytes);
  return node_of_folder(static_cast<std::size_t>(found - folders_.begin()));
}

std::optional<Item> Tree::look(Node node) const {
  if (const Folder* const folder = folder_of(node))
    return Item{.is_private = folder->is_private, .metadata = folder->metadata};
  const std::size_t index = node / 2 - 1;
  if (node % 2 == 1 || index >= manifest_->entries.size()) return std::nullopt;
  const Entry& entry = manifest_->entries[index];
  const Metadata* const metadata = is_archive() ? archived_[index].metadata : nullptr;
  if (entry.kind == Entry::Kind::kEmptyFolder)
    return Item{.is_private = entry.is_private(), .metadata = metadata};
  if (entry.kind == Entry::Kind::kSymlink)
    return Item{.kind = Item::Kind::kSymlink,
                .size_bytes = entry.target.size(),
                .target = &entry.target,
                .metadata = metadata};
  return Item{.kind = Item::Kind::kFile,
              .is_executable = entry.kind == Entry::Kind::kExecutable,
              .is_private = entry.is_private(),
              .size_bytes = entry.size_bytes,
              .first_byte = first_bytes_[index],
              .metadata = metadata,
              .links = is_archive() ? archived_[index].links : 1,
              .time = times_.empty() ? 0 : times_[index]};
}

std::optional<Node> Tree::find(Node node, std::string_view name) const {
  const Folder* const folder = folder_of(node);
  if (folder == nullptr) return std::nullopt;
  const auto below = [&](std::size_t entry) { return path_of(entry).substr(folder->name_bytes); };
  // Of the folder's entries, the first that does not stand before what is looked for.
  const auto first = [&](auto is_before) {
    const Entry* const all = manifest_->entries.data();
    const auto is_early = [&](const Entry& each) { return is_before(below(&each - all)); };
    return static_cast<std::uint32_t>(
        std::partition_point(all + folder->first, all + folder->end, is_early) - all);
  };
  const std::uint32_t same = first([&](std::string_view path) { return path < name; });
  if (same != folder->end && below(same) == name) return node_of_entry(same);
  const std::uint32_t inside =
      first([&](std::string_view path) { return is_before_folder(path, name); });
  if (inside == folder->end) return std::nullopt;
  const std::string_view path = below(inside);
  if (path.size() <= name.size() || path[name.size()] != '/' || !path.starts_with(name))
    return std::nullopt;
  return folder_at(inside, folder->name_bytes + name.size() + 1);
}

Node Tree::parent(Node node) const {
  const Folder* const folder = folder_of(node);
  return folder != nullptr ? node_of_folder(folder->parent) : kRoot;
}

std::optional<Tree::Child> Tree::child(Node node, std::uint64_t place) const {
  const Folder* const folder = folder_of(node);
  if (folder == nullptr || place >= folder->end - folder->first) return std::nullopt;
  const std::uint32_t entry = folder->first + static_cast<std::uint32_t>(place);
  const std::string_view path = path_of(entry).substr(folder->name_bytes);
  const std::size_t slash = path.find('/');
  if (slash == path.npos) return Child{path, node_of_entry(entry), place + 1};
  const Node inner = folder_at(entry, folder->name_bytes + slash + 1);
  return Child{path.substr(0, slash), inner, folder_of(inner)->end - folder->first};
}

}  // namespace p2p::mount
