// FetchTurn: lets the commands that fetch one source to one place run one after another, and tells
// those that wait what the holder has put there.
//
// It locks bytes of the place's folder and of its parent. That needs no file and no right to
// write, and holds among all users and containers of a host. The length of a locked range, which
// the others can read, carries the holder's heartbeat or the inode of its result.
//
// Order of calls: listen() if wanted and try_take(), repeatedly; after a success, hand_over().
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "content/part.h"
#include "os/rooted.h"

namespace p2p {

inline constexpr std::chrono::seconds kTurnHeartbeatInterval{1};
// hand_over() waits this long for a listener, which may be suspended.
inline constexpr std::chrono::seconds kTurnHandoverTimeout{5};

class FetchTurn {
 public:
  // The result of a holder with the same source and variant.
  struct Placed {
    std::int64_t inode_tag;
    bool has_same_selection;

    // False also if this user cannot read it.
    bool is_at(const std::filesystem::path& path) const;
  };

  // `variant` has all else that decides what the fetch writes.
  FetchTurn(const std::filesystem::path& place, const std::string& source, const PartPatterns& part,
            const std::string& variant);

  // Returns the result that the holder is handing over. Otherwise the holder's hand_over() will
  // wait for the next call.
  std::optional<Placed> listen();
  // The turn lasts until hand_over(), release(), or the end of this. Two simultaneous callers may
  // both get false, so retry after a random pause. True on a file system without locks.
  bool try_take();
  // Ends the turn once the listeners know that `placed` is finished. Blocks.
  void hand_over(const std::filesystem::path& placed);
  void release();
  // Skips the next heartbeat. Call it as long as no data arrives.
  void report_stall() { is_stalled_ = true; }
  // The holder's latest heartbeat that try_take() has seen. It stays the same while the holder is
  // stalled or suspended.
  std::int64_t heartbeat() const { return heartbeat_; }

 private:
  // Locks the key's range in each folder, or with a length of 0 unlocks its first byte.
  void lock(const std::string& key, std::int64_t length) const;
  // The length of another's lock for the key, or 0.
  std::int64_t locked_by_other(const std::string& key) const;
  void send_heartbeats(const std::stop_token& stop);

  std::vector<std::pair<Fd, std::string>> folders_;  // with the place's name in each
  const std::string turn_key_, listener_key_, source_key_, selection_key_;
  std::int64_t heartbeat_ = 0;
  std::atomic<bool> is_stalled_ = false;
  std::jthread sender_;  // the holder's own thread may hash for minutes
};

}  // namespace p2p
