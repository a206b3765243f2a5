#include "os/temp_folder.h"

#include <algorithm>
#include <cerrno>
#include <cstdlib>

#include "absl/strings/str_cat.h"
#include "os/remove_tree.h"
#include "os/rooted.h"

namespace p2p {

std::filesystem::path TemporaryFolder::place() {
  const char* named = std::getenv("TMPDIR");
  return named && *named ? named : "/var/tmp";
}

Result<std::unique_ptr<TemporaryFolder>> TemporaryFolder::make(const std::string& purpose) {
  const std::string place = TemporaryFolder::place();
  std::string name = absl::StrCat(place, "/p2p-", purpose, "-XXXXXX");
  if (!mkdtemp(name.data())) return system_error("create a folder in", place, errno);
  return std::make_unique<TemporaryFolder>(place, name);
}

TemporaryFolder::~TemporaryFolder() { [[maybe_unused]] const Status removed = remove_tree(path_); }

Error TemporaryFolder::without_path(Error error) const {
  std::string& text = error.message;
  for (std::size_t at = 0; (at = text.find(path_.string(), at)) != std::string::npos;) {
    const std::size_t end = text.find_first_of(" :;,'", at);
    text.replace(at, end == std::string::npos ? end : end - at, place_.string());
    at += place_.string().size();
  }
  if (error.code != ErrorCode::kDiskFull) return error;
  // The usual advice promises a resume, but this folder is not kept.
  text.resize(std::min(text.size(), text.find("; free some space")));
  text += "; free some space there, or set TMPDIR to another location";
  return error;
}

}  // namespace p2p
