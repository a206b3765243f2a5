#include "storage/list_folder.h"

#include <algorithm>
#include <cerrno>
#include <memory>
#include <utility>

namespace p2p {

Result<std::vector<Listed>> list_folder(const Fd& folder, const std::filesystem::path& shown,
                                        std::size_t most) {
  P2P_ASSIGN(Fd copy, duplicate(folder, shown));
  const std::unique_ptr<DIR, int (*)(DIR*)> listing(fdopendir(copy.get()), closedir);
  if (!listing) return system_error("list the folder", shown, errno);
  copy.release();
  rewinddir(listing.get());  // the descriptors share their position
  std::vector<Listed> names;
  while (names.size() <= most) {
    errno = 0;
    const dirent* const entry = readdir(listing.get());
    if (entry == nullptr && errno != 0) return system_error("list the folder", shown, errno);
    if (entry == nullptr) break;
    std::string name = entry->d_name;
    if (name != "." && name != "..") names.push_back({std::move(name), entry->d_type});
  }
  std::ranges::sort(names, {}, &Listed::name);
  return names;
}

}  // namespace p2p
