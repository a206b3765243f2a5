#include "peer/origin_window.h"

#include <algorithm>
#include <utility>

namespace p2p::peer {
namespace {

constexpr Duration kMinWindowPeriod = std::chrono::milliseconds(180);
constexpr Duration kMaxWindowPeriod = std::chrono::seconds(2);
// A new connection needs about this many response times for its handshakes and first bytes.
constexpr int kLatenciesPerPeriod = 3;
// A response counts as at least this many bytes, since small objects take their time in round
// trips.
constexpr std::uint64_t kResponseWork = 64 * 1024;
// A larger window stays if it brings this share of the gain that its size could bring.
constexpr double kMinWindowGain = 0.25;
// Once each connection has less than half of its best rate, the link is probably full, and a gain
// only comes from other downloads. They would all add connections in turn, and a file that is read
// at many slow places cannot be hashed or streamed before its end.
constexpr double kMinContendedRate = 512 * 1024;  // of each connection
constexpr unsigned kTrialPeriods = 2;
// Single failures are only retried. The window shrinks if more than one in this many requests fail.
constexpr std::uint64_t kResponsesPerFailure = 10;

}  // namespace

void OriginWindow::on_response(Duration latency, std::uint64_t bytes) {
  period_.padding += kResponseWork - std::min(bytes, kResponseWork);
  ++period_.responses;
  latency_ = latency_ == Duration::zero() ? latency : (3 * latency_ + latency) / 4;
}

double OriginWindow::expected_rate() const {
  return rate_ > 0 ? rate_ : static_cast<double>(period_.bytes) / to_seconds(kMinWindowPeriod);
}

void OriginWindow::hold(unsigned size, Time now) {
  size_ = size;
  base_size_ = 0;
  held_until_ = now + hold_time_.next();
}

void OriginWindow::update(const Load& load, Time now) {
  size_ = std::min(size_, load.limit);
  const Duration elapsed = now - period_.since;
  const std::uint64_t amount = period_.bytes + period_.padding;
  const bool has_enough = period_.busy > 0 || amount >= 2 * kResponseWork * size_;
  const Duration shortest =
      std::clamp(kLatenciesPerPeriod * latency_, kMinWindowPeriod, kMaxWindowPeriod);
  if (elapsed < (has_enough ? shortest : kMaxWindowPeriod)) return;
  const Period period = std::exchange(period_, {now});
  rate_ = static_cast<double>(period.bytes) / to_seconds(elapsed);
  const double work = static_cast<double>(amount) / to_seconds(elapsed);

  if (period.busy * kResponsesPerFailure > period.responses)
    return hold(std::max(size_ / 2, 1U), now);
  const double share = work / size_;
  best_share_ = std::max(best_share_, std::min(std::exchange(last_share_, share), share));
  if (base_size_ > 0) {
    // Small objects are slow for another reason.
    const bool is_contended = 2 * share < best_share_ && period.padding == 0;
    const double growth = static_cast<double>(size_) / base_size_ - 1;
    if (work < base_work_ * (1 + kMinWindowGain * growth) ||
        (is_contended && share < kMinContendedRate)) {
      // Two connections stay, so that one delivers while the other waits for a response.
      if (++trial_periods_ == kTrialPeriods) hold(std::min(size_, std::max(base_size_, 2U)), now);
      return;
    }
    base_size_ = 0;
    hold_time_.reset();
  }
  if (!load.can_grow || size_ >= load.limit || now < held_until_ || amount == 0) return;
  base_size_ = std::exchange(size_, std::min(2 * size_, load.limit));
  base_work_ = work;
  trial_periods_ = 0;
}

}  // namespace p2p::peer
