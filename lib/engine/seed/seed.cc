#include "engine/seed/seed.h"

#include <sys/stat.h>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"

namespace p2p::engine {

std::string identity_of(const std::vector<std::filesystem::path>& paths) {
  std::string inodes;
  for (const std::filesystem::path& path : paths) {
    struct stat status {};
    if (stat(path.c_str(), &status) != 0) return "";
    absl::StrAppend(&inodes, status.st_dev, ":", status.st_ino, " ");
  }
  return chunk_digest(bytes_of(inodes)).hex();
}

}  // namespace p2p::engine
