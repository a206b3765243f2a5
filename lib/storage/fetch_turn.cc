#include "storage/fetch_turn.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "storage/folders.h"

namespace p2p {
namespace {

// Returns the lock's type afterwards, or F_UNLCK on failure.
short lock_byte(const std::pair<Fd, std::int64_t>& byte, int command, short type) {
  struct flock lock {
    .l_type = type, .l_whence = SEEK_SET, .l_start = byte.second, .l_len = 1
  };
  return fcntl(byte.first.get(), command, &lock) == 0 ? lock.l_type : short{F_UNLCK};
}

}  // namespace

FetchTurn::FetchTurn(const std::filesystem::path& place, const std::string& source) {
  std::error_code ignored;
  auto real = std::filesystem::weakly_canonical(std::filesystem::absolute(place, ignored), ignored);
  if (!real.has_filename()) real = real.parent_path();
  for (const auto& [folder, name] :
       {std::pair(real.parent_path(), real.filename().string()), std::pair(real, std::string())})
    locks_.emplace_back(
        open_folder(folder),
        get_u64(chunk_digest(bytes_of(absl::StrCat(name, "/", source))).bytes.data()) >> 2);
}

// A folder cannot be opened for an exclusive lock. So each takes a shared one, and then looks for
// that of another.
bool FetchTurn::try_take() {
  for (const auto& byte : locks_) lock_byte(byte, F_OFD_SETLK, F_RDLCK);
  if (std::ranges::all_of(locks_, [](const auto& byte) {
        return lock_byte(byte, F_OFD_GETLK, F_WRLCK) == F_UNLCK;
      }))
    return true;
  for (const auto& byte : locks_) lock_byte(byte, F_OFD_SETLK, F_UNLCK);
  return false;
}

}  // namespace p2p
