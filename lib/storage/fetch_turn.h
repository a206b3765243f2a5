// FetchTurn: lets the commands that fetch one source to one place run one after another.
//
// It locks a byte of the place's folder and of its parent. That needs no file and no right to
// write, and holds among all users and containers of a host. The holder's heartbeat extends the
// locked range, whose length the others can read.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <filesystem>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "os/rooted.h"

namespace p2p {

inline constexpr std::chrono::seconds kTurnHeartbeatInterval{1};

class FetchTurn {
 public:
  FetchTurn(const std::filesystem::path& place, const std::string& source);

  // The turn lasts until release(), or the end of this. Two simultaneous callers may both get
  // false, so retry after a random pause. True on a file system without locks.
  bool try_take();
  void release();
  // Skips the next heartbeat. Call it as long as no data arrives.
  void report_stall() { is_stalled_ = true; }
  // The holder's latest heartbeat that try_take() has seen. It stays the same while the holder is
  // stalled or suspended.
  std::int64_t heartbeat() const { return heartbeat_; }

 private:
  void send_heartbeats(const std::stop_token& stop);

  std::vector<std::pair<Fd, std::int64_t>> locks_;  // with the offset of the byte
  std::int64_t heartbeat_ = 0;
  std::atomic<bool> is_stalled_ = false;
  std::jthread sender_;  // the holder's own thread may hash for minutes
};

}  // namespace p2p
