// PathWatch: finds out whether a connection that sends is held back by packets that its path loses,
// and not by its link; and gives it a congestion control then, where it may, that does not take
// each loss for a full link.
//
// Order of calls: on_sent() after each write of data, while more waits to be sent.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/time.h"

namespace p2p::net {

struct PathSample {
  Duration round_trip{}, least_round_trip{};
  std::uint32_t lost_packets = 0;  // since the connection began
};

// Tells losses of the path from those of a full link: there the packets that are lost waited in a
// queue, and so did those before them. Knows no socket.
class LossJudge {
 public:
  // On a shorter path TCP makes good for a loss at once.
  static constexpr Duration kLongPath = std::chrono::milliseconds(5);
  // A queue stands where packets take this part longer than they must, and some more.
  static constexpr int kQueueParts = 8;
  static constexpr Duration kQueueLeast = std::chrono::milliseconds(4);

  // True: packets were lost since the last sample, and no queue had stood since the loss before.
  bool on_sample(const PathSample& sample);

 private:
  std::uint32_t lost_packets_ = 0;
  Duration longest_{0};
};

class PathWatch {
 public:
  static constexpr Duration kInterval = std::chrono::milliseconds(50);
  // Congestion controls that systems have without anybody's choice, and ours.
  static constexpr std::string_view kUsual[] = {"cubic", "reno"};
  static constexpr std::string_view kBetter = "bbr";

  // `socket` is that of the connection. True: packets were lost while no queue stood, and its
  // congestion control takes that for a full link; several connections would send more.
  bool on_sent(int socket, Time now);

 private:
  LossJudge judge_;
  Time next_{};
  bool done_ = false;
};

}  // namespace p2p::net
