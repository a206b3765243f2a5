#include "storage/scan/differences.h"

#include <algorithm>
#include <array>
#include <map>
#include <string_view>

#include "absl/strings/str_cat.h"
#include "storage/download/target_folders.h"

namespace p2p {
namespace {

std::string with_article(Entry::Kind kind) {
  const std::string text = kind_text(kind);
  return (text.starts_with('e') ? "an " : "a ") + text;
}

class Comparison {
 public:
  Comparison(const Manifest& expected, const Manifest& found, Restore restore,
             const std::filesystem::path& root)
      : expected_(expected), found_(found), restore_(restore), root_(root) {}

  std::vector<std::string> run(const Part& part) {
    std::size_t have = 0;
    for (std::size_t want = 0; want < expected_.entries.size(); ++want) {
      if (!part.chosen[want]) continue;
      const Entry& entry = expected_.entries[want];
      for (; have < found_.entries.size() && found_.entries[have].path < entry.path; ++have)
        add_extra(found_.entries[have]);
      if (have < found_.entries.size() && found_.entries[have].path == entry.path)
        compare_entries(want, have++);
      else
        add_unpaired("missing: ", entry);
    }
    for (; have < found_.entries.size(); ++have) add_extra(found_.entries[have]);
    if (has_metadata()) compare_folders();
    return std::move(lines_);
  }

 private:
  bool has_metadata() const { return expected_.archive && found_.archive; }

  static bool is_lost_and_found(const Entry& entry) {
    return entry.kind == Entry::Kind::kEmptyFolder && entry.path == kLostAndFound;
  }

  void add_unpaired(const char* what, const Entry& entry) {
    if (!is_lost_and_found(entry)) lines_.push_back(what + entry.path);
  }

  // A folder that has only excluded files is listed as an empty one, but no update deletes it.
  void add_extra(const Entry& entry) {
    std::error_code failure;
    const bool has_excluded = entry.kind == Entry::Kind::kEmptyFolder &&
                              !expected_.excludes.empty() &&
                              !std::filesystem::is_empty(root_ / entry.path, failure) && !failure;
    if (!has_excluded) add_unpaired("not in the content: ", entry);
  }

  void add(std::string_view path, const std::string& problem) {
    lines_.push_back(
        absl::StrCat(path.empty() ? expected_.name : std::string(path), ": ", problem));
  }

  void compare_entries(std::size_t want_index, std::size_t have_index) {
    const Entry& want = expected_.entries[want_index];
    const Entry& have = found_.entries[have_index];
    if (want.kind != have.kind)
      return add(want.path, absl::StrCat("is ", with_article(have.kind), ", should be ",
                                         with_article(want.kind)));
    if (want.target != have.target)
      return add(want.path,
                 absl::StrCat("links to ", have.target, ", should link to ", want.target));
    if (want.size_bytes != have.size_bytes)
      return add(want.path,
                 absl::StrCat("has ", have.size_bytes, " bytes, should have ", want.size_bytes));
    if (!has_metadata() || is_lost_and_found(want)) return;
    compare_metadata(want.path, expected_.archive->entries[want_index],
                     found_.archive->entries[have_index], want.kind == Entry::Kind::kEmptyFolder);
    if (want.is_file()) compare_hard_links(want_index, have_index);
  }

  void compare_metadata(std::string_view path, Metadata want, const Metadata& have,
                        bool is_folder) {
    // See storage/files/groups.h.
    const bool has_lost_group = restore_ == Restore::kUnprivileged && have.gid != want.gid;
    if (has_lost_group && with_group_as_others(have.mode) == have.mode)
      want.mode = with_group_as_others(want.mode);
    const std::string wrong = metadata_difference(want, have, is_folder, restore_, file_system_);
    if (!wrong.empty()) add(path, "differs in " + wrong);
  }

  // Groups are compared by the first name that both sides have: a part may lack the others.
  void compare_hard_links(std::size_t want, std::size_t have) {
    const std::size_t want_first =
        expected_groups_.emplace(expected_.archive->first_names[want], want).first->second;
    const std::size_t have_first =
        found_groups_.emplace(found_.archive->first_names[have], want).first->second;
    if (want_first == have_first) return;
    add(expected_.entries[want].path,
        want_first != want ? "should be a hard link to " + expected_.entries[want_first].path
                           : "should not be a hard link to " + expected_.entries[have_first].path);
  }

  // A folder that the copy lacks is reported by its missing entries.
  void compare_folders() {
    std::map<std::string_view, const Metadata*> found;
    const std::vector<std::string_view> found_paths = parent_folders(found_);
    for (std::size_t i = 0; i < found_paths.size(); ++i)
      found.emplace(found_paths[i], &found_.archive->folders[i]);
    const std::vector<std::string_view> paths = parent_folders(expected_);
    for (std::size_t i = 0; i < paths.size(); ++i)
      if (const auto have = found.find(paths[i]); have != found.end())
        compare_metadata(paths[i], expected_.archive->folders[i], *have->second, true);
  }

  const Manifest& expected_;
  const Manifest& found_;
  Restore restore_;
  const std::filesystem::path& root_;
  const FileSystem file_system_ = FileSystem::at(root_);
  // From a group's first name on that side to its first compared entry of `expected_`.
  std::map<std::size_t, std::size_t> expected_groups_, found_groups_;
  std::vector<std::string> lines_;
};

}  // namespace

const char* kind_text(Entry::Kind kind) {
  constexpr std::array kTexts = {"file", "executable", "folder", "link"};
  return kTexts.at(static_cast<std::size_t>(kind));
}

std::vector<std::string> list_differences(const Manifest& expected, const Part& part,
                                          const Manifest& found, Restore restore,
                                          const std::filesystem::path& root) {
  return Comparison(expected, found, restore, root).run(part);
}

}  // namespace p2p
