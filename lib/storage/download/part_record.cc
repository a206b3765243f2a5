#include "storage/download/part_record.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <utility>

#include "absl/strings/str_cat.h"
#include "base/hex_id.h"
#include "base/text.h"
#include "content/path_rules.h"
#include "os/private_file.h"
#include "os/state_file.h"
#include "storage/files/folders.h"

namespace p2p {
namespace {

constexpr std::string_view kHead = "p2p part 1";
constexpr std::string_view kContent = "content ";
constexpr std::string_view kOnly = "only ";
constexpr std::string_view kExcept = "except ";
constexpr std::string_view kEnds = "ends ";
constexpr std::string_view kSuffix = ".p2p-part";

}  // namespace

std::vector<Part> PartRecord::parts_of(const Manifest& manifest) const {
  std::vector<Part> parts;
  Part earlier = empty_part(manifest);
  for (const Fetch& fetch : fetches) {
    Part added = empty_part(manifest);
    if (const auto chosen = choose_part(manifest, fetch.patterns))
      for (std::size_t i = 0; i < chosen->chosen.size(); ++i)
        if (chosen->chosen[i] && !earlier.chosen[i]) added.choose(manifest, i);
    earlier.add(manifest, added);
    parts.push_back(std::move(added));
  }
  return parts;
}

Part PartRecord::part_of(const Manifest& manifest) const {
  Part part = empty_part(manifest);
  for (const Part& added : parts_of(manifest)) part.add(manifest, added);
  return part;
}

std::string PartRecord::encode() const {
  std::string text =
      absl::StrCat(std::string(kHead), "\n", std::string(kContent), content.hex(), "\n");
  for (const Fetch& fetch : fetches) {
    for (const std::string& only : fetch.patterns.only)
      absl::StrAppend(&text, std::string(kOnly), only, "\n");
    for (const std::string& except : fetch.patterns.except)
      absl::StrAppend(&text, std::string(kExcept), except, "\n");
    absl::StrAppend(&text, std::string(kEnds), fetch.ends.hex(), "\n");
  }
  return text;
}

std::optional<PartRecord> PartRecord::decode(std::string_view text) {
  if (!text.ends_with('\n') || take_until(text, '\n') != kHead) return std::nullopt;
  const std::string_view owner = take_until(text, '\n');
  if (!owner.starts_with(kContent)) return std::nullopt;
  const auto content = id_of_hex<ContentId>(owner.substr(kContent.size()));
  if (!content) return std::nullopt;
  PartRecord record{*content, {}};
  Fetch fetch;
  bool is_begun = false;
  while (!text.empty()) {
    const std::string_view line = take_until(text, '\n');
    is_begun = !line.starts_with(kEnds);
    if (line.starts_with(kOnly) && fetch.patterns.except.empty()) {
      fetch.patterns.only.emplace_back(line.substr(kOnly.size()));
    } else if (line.starts_with(kExcept)) {
      fetch.patterns.except.emplace_back(line.substr(kExcept.size()));
    } else if (const auto ends =
                   is_begun ? std::nullopt : id_of_hex<Digest>(line.substr(kEnds.size()))) {
      if (!check_patterns(fetch.patterns)) return std::nullopt;
      fetch.ends = *ends;
      record.fetches.push_back(std::exchange(fetch, {}));
    } else {
      return std::nullopt;
    }
  }
  return is_begun ? std::nullopt : std::optional(std::move(record));
}

bool PartRecord::is_name_of_one(std::string_view name) {
  return name.size() > 1 + kSuffix.size() && name.front() == '.' && name.ends_with(kSuffix);
}

std::string PartRecord::name_for(const std::string& target_name) {
  const bool fits = 1 + target_name.size() + kSuffix.size() <= kMaxComponentBytes;
  return absl::StrCat(".", fits ? target_name : chunk_digest(bytes_of(target_name)).hex(),
                      std::string(kSuffix));
}

// One that another user made, in a folder that all may write to, is not believed.
std::optional<PartRecord> PartRecord::find(const Fd& folder, const std::string& target_name) {
  struct stat status {};
  if (fstatat(folder.get(), name_for(target_name).c_str(), &status, AT_SYMLINK_NOFOLLOW) != 0 ||
      status.st_uid != geteuid())
    return std::nullopt;
  const auto bytes = read_small_file(folder, name_for(target_name), kMaxPartRecordBytes, "");
  if (!bytes || !*bytes) return std::nullopt;
  return decode(text_of(**bytes));
}

std::optional<PartRecord> PartRecord::find(const std::filesystem::path& target) {
  const std::string name = target.filename().string();
  const std::filesystem::path parent = target.has_parent_path() ? target.parent_path() : ".";
  for (const std::filesystem::path& place : {parent, target})
    if (const Fd folder = open_folder(place))
      if (auto record = find(folder, name)) return record;
  return std::nullopt;
}

Status PartRecord::check_readable(const std::filesystem::path& target) {
  const std::filesystem::path name = name_for(target.filename().string());
  for (const std::filesystem::path& path : {target.parent_path() / name, target / name}) {
    const Result<FileStatus> status = stat_at(AT_FDCWD, path, {});
    // This user has saved no record in a folder that it cannot enter.
    if (!status && status.error().cause == Cause::kPermissionDenied) continue;
    P2P_TRY(status);
    if (*status && S_ISREG((*status)->st_mode) && (*status)->st_uid == geteuid())
      P2P_TRY(read_replaceable_file(path, kMaxPartRecordBytes));
  }
  return {};
}

Status PartRecord::save(const Fd& folder, const std::string& target_name,
                        const std::filesystem::path& shown) const {
  return replace_small_file(folder, name_for(target_name), bytes_of(encode()), shown);
}

Status PartRecord::remove(const Fd& folder, const std::string& target_name,
                          const std::filesystem::path& shown) {
  return remove_tree_at(folder.get(), name_for(target_name), shown);
}

}  // namespace p2p
