#include "storage/update/deletion_rule.h"

#include <algorithm>

namespace p2p {

bool has_files(const Manifest& source) {
  return std::ranges::any_of(source.entries, [](const Entry& each) {
    return each.kind != Entry::Kind::kEmptyFolder && !is_emr_marker(each.path);
  });
}

Status check_has_files(const Manifest& source, bool allows_empty, const std::string& effect) {
  if (allows_empty || has_files(source)) return {};
  return usage_error(Cause::kNotFound, source.name,
                     " is empty, or all of its files are excluded; nothing was changed. To ",
                     effect, ", pass --allow-empty");
}

Status check_deletions(const Manifest& source, const std::vector<std::string>& surplus,
                       std::size_t gone, const Placement& placement, const std::string& target) {
  const auto is_data = [](const std::string& path) {
    return !path.ends_with('/') && !is_emr_marker(path);
  };
  if (std::ranges::any_of(surplus, is_data))
    P2P_TRY(check_has_files(source, placement.allows_empty, "empty " + target));

  if (surplus.empty() || gone + surplus.size() <= placement.max_deletes) return {};
  return limit_error("the update would delete ", gone + surplus.size(),
                     " of the files and folders in ", target, ", such as ", surplus.front(),
                     ", but --max-delete is ", placement.max_deletes,
                     gone == 0 ? "; nothing was changed" : "", ". --dry-run lists them");
}

}  // namespace p2p
