#include "net/state/saved_state.h"

#include <utility>

#include "net/log.h"
#include "os/atomic_file.h"
#include "os/state_file.h"

namespace p2p::net {

SavedState::SavedState(Loop& loop, std::filesystem::path path, std::uint64_t max_bytes)
    : path_(std::move(path)), max_bytes_(max_bytes), retry_timer_(loop, [this] { read(); }) {}

SavedState::Found SavedState::load(Decode decode, std::function<void()> on_recovered) {
  decode_ = std::move(decode);
  on_recovered_ = std::move(on_recovered);
  read();
  return found_;
}

void SavedState::read() {
  const bool is_retry = found_ == Found::kUnreadable;
  const auto text = read_state_file(path_, max_bytes_);
  if (!text && text.error().code != ErrorCode::kMalformed) {
    found_ = Found::kUnreadable;
    problem_ = text.error();
    if (!is_retry)
      log_warn(problem_.message + ". The file is not changed until it can be read, or is removed");
    return retry_timer_.arm(Loop::now() + kStateRetryInterval);
  }
  const Status decoded = !text ? text.error() : *text ? decode_(**text) : Status();
  found_ = !decoded ? Found::kCorrupt : *text ? Found::kIntact : Found::kAbsent;
  if (!decoded) {
    problem_ = decoded.error();
    const std::string aside = path_.string() + ".corrupt";
    log_warn(path_.string(), " is corrupt (", problem_.message, "); moving it to ", aside);
    std::error_code ignored;
    std::filesystem::rename(path_, aside, ignored);
  }
  if (!is_retry) return;
  log_info(path_.string() + " is no longer unreadable");
  if (on_recovered_) on_recovered_();
}

std::function<Status()> SavedState::writer(Bytes bytes) const {
  return [allowed = readable(), path = path_, bytes = std::move(bytes)] {
    return allowed ? write_file_atomically(path, text_of(bytes)) : allowed;
  };
}

}  // namespace p2p::net
