#include "net/transport/bandwidth.h"

#include <algorithm>
#include <utility>

#include "net/loop.h"

namespace p2p::net {

BandwidthLimits strictest(const BandwidthLimits& a, const BandwidthLimits& b) {
  return {lower_limit(a.up, b.up), lower_limit(a.down, b.down), lower_limit(a.peer_up, b.peer_up),
          lower_limit(a.peer_down, b.peer_down),
          lower_limit(a.origin_connections, b.origin_connections)};
}

void Throttle::set(SharedBucket& process, std::uint64_t process_rate, std::uint64_t own_rate,
                   Time now) {
  *this = Throttle();
  if (process_rate == 0 && own_rate == 0) return;
  process_ = &process;
  own_.set_rate(own_rate, now);
  const std::uint64_t rate = lower_limit(process_rate, own_rate);
  const double wanted = static_cast<double>(rate) * to_seconds(kSliceTime);
  slice_ = std::max(kLeastSlice,
                    static_cast<std::size_t>(std::min(wanted, static_cast<double>(kMostSlice))));
}

Time Throttle::take(std::size_t bytes, Time now) {
  return std::max(process_->take(bytes, now), own_.take(bytes, now));
}

bool Throttle::pay(std::size_t bytes, Time now) {
  while (is_due(due_, now)) {
    if (paid_ >= bytes) return true;
    // A whole slice, however little is wanted: who sends small frames is to have as much as others.
    due_ = take(slice_, now);
    paid_ += slice_;
  }
  return false;
}

void Throttle::spend(std::size_t bytes, Time now) {
  const std::size_t paid = std::min(bytes, paid_);
  paid_ -= paid;
  if (bytes > paid) take(bytes - paid, now);
}

void Throttle::leave(Time now) {
  if (paid_ > 0) process_->give_back(std::exchange(paid_, 0));
  if (received_ > 0) take(std::exchange(received_, 0), now);
}

bool Throttle::receive(std::size_t bytes, Time now) {
  received_ += bytes;
  if (received_ < slice_) return true;
  due_ = take(std::exchange(received_, 0), now);
  return is_due(due_, now);
}

void Bandwidth::set_limits(const BandwidthLimits& limits, Time now) {
  const std::lock_guard lock(root().mutex_);
  limits_ = limits;
  up.set_rate(limits.up, now);
  down.set_rate(limits.down, now);
  root().changed_.notify_all();
}

BandwidthLimits Bandwidth::limits() {
  const std::lock_guard lock(root().mutex_);
  return combined_limits();
}

BlockingThrottle::BlockingThrottle(std::shared_ptr<Bandwidth> bandwidth)
    : bandwidth_(std::move(bandwidth)) {}

BlockingThrottle::~BlockingThrottle() {
  if (throttle_.limits()) throttle_.leave(Loop::now());
}

std::uint64_t BlockingThrottle::limit() const {
  const BandwidthLimits limits = bandwidth_->limits();
  return lower_limit(limits.down, limits.peer_down);
}

bool BlockingThrottle::receive(std::size_t bytes, const std::stop_token& stop) {
  std::unique_lock lock(bandwidth_->root().mutex_);
  const auto changed = [this] { return limits_ != bandwidth_->combined_limits(); };
  while (bytes > 0 && !stop.stop_requested()) {
    const Time now = Loop::now();
    if (changed()) {
      limits_ = bandwidth_->combined_limits();
      throttle_.set(bandwidth_->down, limits_.down, limits_.peer_down, now);
    }
    if (!throttle_.limits()) break;
    // Slice by slice, so that peers get their turns in between.
    const std::size_t slice = std::min(bytes, throttle_.slice());
    bytes -= slice;
    if (!throttle_.receive(slice, now))
      bandwidth_->root().changed_.wait_for(lock, stop, throttle_.due() - now, changed);
  }
  return !stop.stop_requested();
}

}  // namespace p2p::net
