#include "os/state_file.h"

#include <sys/stat.h>

#include <cerrno>
#include <utility>

#include "os/private_file.h"

namespace p2p {

Result<std::optional<std::string>> read_state_file(const std::filesystem::path& path,
                                                   std::uint64_t max_bytes) {
  // A dangling symlink is unreadable: it may lead to a volume that is not mounted yet.
  if (struct stat status{};
      lstat(path.c_str(), &status) != 0 && (errno == ENOENT || errno == ENOTDIR))
    return std::optional<std::string>();
  P2P_ASSIGN(std::string text, read_whole_file(path, max_bytes));
  return std::optional(std::move(text));
}

Result<std::optional<std::string>> read_replaceable_file(const std::filesystem::path& path,
                                                         std::uint64_t max_bytes) {
  auto text = read_state_file(path, max_bytes);
  if (!text && text.error().code == ErrorCode::kMalformed) return std::optional(std::string());
  return text;
}

Result<bool> path_exists(const std::filesystem::path& path) {
  if (struct stat status{}; stat(path.c_str(), &status) == 0) return true;
  if (errno == ENOENT || errno == ENOTDIR) return false;
  return system_error("stat", path, errno);
}

bool may_exist(const std::filesystem::path& path) {
  const Result<bool> exists = path_exists(path);
  return !exists || *exists;
}

bool proves_loss(const Error& error) {
  return error.code == ErrorCode::kCorrupt || error.code == ErrorCode::kMalformed ||
         error.cause == Cause::kNotFound;
}

}  // namespace p2p
