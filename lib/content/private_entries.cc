#include "content/private_entries.h"

#include <sys/stat.h>

#include <algorithm>

#include "content/path_rules.h"

namespace p2p {
namespace {

// `folder` is a position in parent_folders().
bool is_closed_folder(const Manifest& manifest, std::size_t folder) {
  if (manifest.archive) return (plain_mode(manifest.archive->folders[folder]) & S_IXOTH) == 0;
  return mark_of_folder(manifest, folder) != Audience::kEverybody;
}

bool is_private_itself(const Manifest& manifest, std::size_t entry) {
  if (manifest.archive) return (plain_mode(manifest.archive->entries[entry]) & S_IROTH) == 0;
  return manifest.entries[entry].is_private();
}

// Spares most contents the listing of their folders.
std::vector<std::string_view> folders_that_may_be_closed(const Manifest& manifest) {
  if (!manifest.archive && manifest.private_folders.empty()) return {};
  return parent_folders(manifest);
}

}  // namespace

bool has_private_marks(const Manifest& manifest) {
  return !manifest.private_folders.empty() ||
         std::ranges::any_of(manifest.entries, &Entry::is_private);
}

std::map<std::string_view, Audience> marks_below_top(const Manifest& manifest) {
  std::map<std::string_view, Audience> marks;
  const std::vector<std::string_view> folders = folders_that_may_be_closed(manifest);
  for (const auto& [folder, audience] : manifest.private_folders)
    if (folder > 0 && folder < folders.size()) marks.emplace(folders[folder], audience);
  for (const Entry& entry : manifest.entries)
    if (entry.is_private()) marks.emplace(entry.path, entry.audience);
  return marks;
}

Audience mark_of_folder(const Manifest& manifest, std::size_t folder) {
  const auto mark = manifest.private_folders.find(static_cast<std::uint32_t>(folder));
  return mark == manifest.private_folders.end() ? Audience::kEverybody : mark->second;
}

bool has_private_top(const Manifest& manifest) { return manifest.private_folders.contains(0); }

void set_top_mark(Manifest& manifest, Audience audience) {
  manifest.private_folders.erase(0);
  if (audience != Audience::kEverybody && manifest.root == Manifest::Root::kFolder)
    manifest.private_folders.emplace(0, audience);
}

void set_all_marks(Manifest& manifest, Audience audience) {
  for_each_mark(manifest, [&](Audience& mark) { mark = audience; });
  if (audience == Audience::kEverybody) manifest.private_folders.clear();
}

std::vector<bool> private_entries(const Manifest& manifest) {
  std::vector<bool> is_private(manifest.entries.size());
  const std::vector<std::string_view> folders = folders_that_may_be_closed(manifest);
  const std::string_view* closed = nullptr;  // the outermost folder that others cannot enter
  for (std::size_t i = 0, next = 0; i < manifest.entries.size(); ++i) {
    const std::string_view path = manifest.entries[i].path;
    if (closed != nullptr && !is_below(path, *closed)) closed = nullptr;
    for (; next < folders.size() && is_below(path, folders[next]); ++next)
      if (closed == nullptr && is_closed_folder(manifest, next)) closed = &folders[next];
    is_private[i] = closed != nullptr || is_private_itself(manifest, i);
  }
  return is_private;
}

bool is_in_private_subfolder(const Manifest& manifest, std::string_view path) {
  const std::vector<std::string_view> folders = folders_that_may_be_closed(manifest);
  for (std::size_t i = 1; i < folders.size(); ++i)
    if (is_below(path, folders[i]) && is_closed_folder(manifest, i)) return true;
  return false;
}

}  // namespace p2p
