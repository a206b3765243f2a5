#include "storage/update/access_rule.h"

#include <algorithm>

#include "content/private_entries.h"

namespace p2p {

Audience audience_of(const struct stat& status) {
  return audience_with(S_ISDIR(status.st_mode) ? S_IXOTH : S_IROTH, status.st_mode);
}

PathAccess decide_access(Audience mark, std::optional<Audience> existing,
                         const FolderAccess& folder, std::optional<PrivateEntries> choice) {
  if (choice == PrivateEntries::kOpen) return {};
  const Audience source = std::max(mark, folder.audiences.source);

  Audience limit = Audience::kEverybody;
  if (!existing) {
    limit = folder.audiences.is_wider_at_target() ? source : mark;
    if (limit == Audience::kGroup && !folder.has_chosen_group) limit = Audience::kOwner;
  } else if (choice == PrivateEntries::kKeep) {
    limit = mark;
  }

  return {limit, {source, std::max({limit, existing.value_or(limit), folder.audiences.target})}};
}

bool keeps_owner(const struct stat& file, const struct stat& folder, uid_t user) {
  const bool is_open_to_strangers = (folder.st_mode & (S_ISVTX | S_IWOTH)) != 0;
  return !is_open_to_strangers || file.st_uid == folder.st_uid || file.st_uid == user;
}

}  // namespace p2p
