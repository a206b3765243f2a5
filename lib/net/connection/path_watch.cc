#include "net/connection/path_watch.h"

// Not netinet/tcp.h, whose tcp_info ends before what is needed here.
#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <optional>
#include <string>

namespace p2p::net {
namespace {

std::optional<PathSample> sample(int socket) {
  tcp_info info{};
  socklen_t length = sizeof info;
  if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &length) != 0) return std::nullopt;
  return PathSample{std::chrono::microseconds(info.tcpi_rtt),
                    std::chrono::microseconds(info.tcpi_min_rtt), info.tcpi_total_retrans};
}

std::string control_of(int socket) {
  std::array<char, 16> name{};  // TCP_CA_NAME_MAX
  socklen_t length = name.size();
  if (getsockopt(socket, IPPROTO_TCP, TCP_CONGESTION, name.data(), &length) != 0) return {};
  return std::string(name.data());
}

// Takes a better one than the system's usual. Refused where the system does not have it, or lets
// nobody choose; and what an operator chose stays.
bool take_better_control(int socket, std::string_view control) {
  return std::ranges::count(PathWatch::kUsual, control) > 0 &&
         setsockopt(socket, IPPROTO_TCP, TCP_CONGESTION, PathWatch::kBetter.data(),
                    PathWatch::kBetter.size()) == 0;
}

}  // namespace

bool LossJudge::on_sample(const PathSample& sample) {
  longest_ = std::max(longest_, sample.round_trip);
  if (sample.lost_packets == lost_packets_) return false;
  lost_packets_ = sample.lost_packets;
  const Duration least = sample.least_round_trip;
  const bool queued = longest_ > least + least / kQueueParts + kQueueLeast;
  longest_ = Duration{0};
  return least >= kLongPath && !queued;
}

bool PathWatch::on_sent(int socket, Time now) {
  if (done_ || now < next_) return false;
  next_ = now + kInterval;
  const auto path = sample(socket);
  if (!path) done_ = true;
  if (!path || !judge_.on_sample(*path)) return false;
  const std::string control = control_of(socket);
  done_ = control.starts_with(kBetter) || take_better_control(socket, control);
  return !done_;
}

}  // namespace p2p::net
