#include "storage/download/fetch_turn.h"

#include <unistd.h>

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "crypto/digest.h"
#include "storage/files/folders.h"

namespace p2p {
namespace {

constexpr std::chrono::milliseconds kHandoverPoll{10};

// For F_OFD_GETLK, returns the length of a conflicting lock, or 0 if there is none or on failure.
std::int64_t lock_range(const std::pair<Fd, std::string>& folder, const std::string& key,
                        int command, short type, std::int64_t length = 1) {
  const Digest hash = chunk_digest(bytes_of(absl::StrCat(folder.second, "/", key)));
  struct flock lock {
    .l_type = type, .l_whence = SEEK_SET,
    .l_start = static_cast<off_t>(get_u64(hash.bytes.data()) >> 2), .l_len = length
  };
  if (fcntl(folder.first.get(), command, &lock) != 0 || lock.l_type == F_UNLCK) return 0;
  return std::max<std::int64_t>(lock.l_len, 1);
}

std::string key_of_selection(const std::string& source, const PartPatterns& part) {
  return absl::StrCat(source, "\n", absl::StrJoin(part.only, "\n"), "\n\n",
                      absl::StrJoin(part.except, "\n"));
}

// The length of a lock that stands for the file or folder, or 0.
std::int64_t inode_tag_of(const std::filesystem::path& path) {
  constexpr std::uint64_t kTags = (std::uint64_t{1} << 40) - 87;  // a prime
  struct stat status {};
  return stat(path.c_str(), &status) == 0 ? static_cast<std::int64_t>(status.st_ino % kTags) + 1
                                          : 0;
}

}  // namespace

bool FetchTurn::Placed::is_at(const std::filesystem::path& path) const {
  return inode_tag == inode_tag_of(path) && access(path.c_str(), R_OK) == 0;
}

FetchTurn::FetchTurn(const std::filesystem::path& place, const std::string& source,
                     const PartPatterns& part, const std::string& variant)
    : turn_key_(key_of_selection(source, {})),
      listener_key_(absl::StrCat("listens\n", variant, "\n", source)),
      source_key_(absl::StrCat("placed\n", variant, "\n", source)),
      selection_key_(key_of_selection(source_key_, part)) {
  std::error_code ignored;
  auto real = std::filesystem::weakly_canonical(std::filesystem::absolute(place, ignored), ignored);
  if (!real.has_filename()) real = real.parent_path();
  folders_.emplace_back(open_folder(real.parent_path()), real.filename().string());
  folders_.emplace_back(open_folder(real), "");
}

void FetchTurn::lock(const std::string& key, std::int64_t length) const {
  for (const auto& folder : folders_)
    lock_range(folder, key, F_OFD_SETLK, length > 0 ? F_RDLCK : F_UNLCK,
               std::max<std::int64_t>(length, 1));
}

std::int64_t FetchTurn::locked_by_other(const std::string& key) const {
  std::int64_t longest = 0;
  for (const auto& folder : folders_)
    longest = std::max(longest, lock_range(folder, key, F_OFD_GETLK, F_WRLCK));
  return longest;
}

std::optional<FetchTurn::Placed> FetchTurn::listen() {
  const std::int64_t tag = locked_by_other(source_key_);
  const Placed placed{tag, locked_by_other(selection_key_) == tag};
  lock(listener_key_, tag > 0 ? 0 : 1);
  return tag > 0 ? std::optional(placed) : std::nullopt;
}

// A folder cannot be opened for an exclusive lock. So each takes a shared one, and then looks for
// that of another.
bool FetchTurn::try_take() {
  lock(turn_key_, 1);
  if (const std::int64_t length = locked_by_other(turn_key_); length > 0) {
    if (length > 1) heartbeat_ = length;  // one byte may be the attempt of another that waits
    lock(turn_key_, 0);
    return false;
  }
  try {
    sender_ = std::jthread([this](const std::stop_token& stop) { send_heartbeats(stop); });
  } catch (const std::system_error&) {
    // At a limit of threads, the others wait only until their timeout.
  }
  return true;
}

void FetchTurn::hand_over(const std::filesystem::path& placed) {
  const std::int64_t tag = inode_tag_of(placed);
  // In this order, so that a listener who sees the second also sees the first.
  lock(selection_key_, tag);
  lock(source_key_, tag);
  const auto deadline = std::chrono::steady_clock::now() + kTurnHandoverTimeout;
  while (tag > 0 && locked_by_other(listener_key_) > 0 &&
         std::chrono::steady_clock::now() < deadline)
    std::this_thread::sleep_for(kHandoverPoll);
  release();
}

void FetchTurn::release() {
  sender_ = {};
  folders_.clear();
}

// A heartbeat is the time, so that it also differs between successive holders.
void FetchTurn::send_heartbeats(const std::stop_token& stop) {
  std::mutex mutex;
  std::unique_lock held(mutex);
  for (std::condition_variable_any stopped; !stop.stop_requested();) {
    const auto now =
        std::chrono::floor<std::chrono::milliseconds>(std::chrono::steady_clock::now());
    if (!is_stalled_.exchange(false)) lock(turn_key_, now.time_since_epoch().count());
    stopped.wait_for(held, stop, kTurnHeartbeatInterval, [] { return false; });
  }
}

}  // namespace p2p
