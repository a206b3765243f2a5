#include "storage/fetch_turn.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "storage/folders.h"

namespace p2p {
namespace {

// For F_OFD_GETLK, returns the length of a conflicting lock, or 0 if there is none or on failure.
std::int64_t lock_range(const std::pair<Fd, std::int64_t>& start, int command, short type,
                        std::int64_t length = 1) {
  struct flock lock {
    .l_type = type, .l_whence = SEEK_SET, .l_start = start.second, .l_len = length
  };
  if (fcntl(start.first.get(), command, &lock) != 0 || lock.l_type == F_UNLCK) return 0;
  return std::max<std::int64_t>(lock.l_len, 1);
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
  for (const auto& byte : locks_) lock_range(byte, F_OFD_SETLK, F_RDLCK);
  std::int64_t longest = 0;
  for (const auto& byte : locks_)
    longest = std::max(longest, lock_range(byte, F_OFD_GETLK, F_WRLCK));
  if (longest > 0) {
    if (longest > 1) heartbeat_ = longest;  // one byte may be the attempt of another that waits
    for (const auto& byte : locks_) lock_range(byte, F_OFD_SETLK, F_UNLCK);
    return false;
  }
  try {
    sender_ = std::jthread([this](const std::stop_token& stop) { send_heartbeats(stop); });
  } catch (const std::system_error&) {
    // At a limit of threads, the others wait only until their timeout.
  }
  return true;
}

void FetchTurn::release() {
  sender_ = {};
  locks_.clear();
}

// A heartbeat is the time, so that it also differs between successive holders.
void FetchTurn::send_heartbeats(const std::stop_token& stop) {
  std::mutex mutex;
  std::unique_lock held(mutex);
  for (std::condition_variable_any stopped; !stop.stop_requested();) {
    const auto now =
        std::chrono::floor<std::chrono::milliseconds>(std::chrono::steady_clock::now());
    if (!is_stalled_.exchange(false))
      for (const auto& byte : locks_)
        lock_range(byte, F_OFD_SETLK, F_RDLCK, now.time_since_epoch().count());
    stopped.wait_for(held, stop, kTurnHeartbeatInterval, [] { return false; });
  }
}

}  // namespace p2p
