#include "peer/link_probe.h"

#include <algorithm>

namespace p2p::peer {
namespace {

// A period lasts this long, and until each concurrent transfer has been replaced this often.
constexpr Duration kMinProbePeriod = std::chrono::milliseconds(100);
constexpr std::uint32_t kRoundsInPeriod = 2;
// Rates within this ratio count as equal.
constexpr double kRateNoise = 1.4;
constexpr double kScaleDecay = 0.75;
// A rate that the budget did not limit says more about the link.
constexpr double kLimitedRateWeight = 0.1;
constexpr double kFreeRateWeight = 0.5;
constexpr std::uint32_t kPeriodsPerProbe = 12;

}  // namespace

void LinkProbe::on_transferred(std::uint32_t bytes, std::uint32_t concurrent, bool is_limited,
                               Time now) {
  if (period_.since == kNever) {
    period_.since = now;
    return;
  }
  period_.bytes += bytes;
  period_.limited_transfers += is_limited;
  const Duration length = now - period_.since;
  if (++period_.transfers < kRoundsInPeriod * concurrent || length < kMinProbePeriod) return;
  adjust(static_cast<double>(period_.bytes) / to_seconds(length),
         2 * period_.limited_transfers > period_.transfers);
  period_ = {now};
}

void LinkProbe::adjust(double rate, bool was_limited) {
  const bool has_changed = rate > kRateNoise * best_rate_ || kRateNoise * rate < best_rate_;
  const double weight = was_limited ? kLimitedRateWeight : kFreeRateWeight;
  best_rate_ = std::max(rate, best_rate_ + weight * (rate - best_rate_));
  if (base_rate_ == 0) base_rate_ = rate;
  if (scale_ < 2 || 2 * rate < base_rate_)
    base_rate_ = std::min((base_rate_ + rate) / 2, best_rate_);
  const bool grows = was_limited && (has_changed || ++steady_periods_ % kPeriodsPerProbe == 0);
  // New flows fill socket buffers, which looks like a higher rate for a while. So the scale may not
  // run ahead of what it has gained.
  const double most = std::clamp(2 * best_rate_ / base_rate_, 2.0, kMaxScale);
  const bool has_paid = rate > kRateNoise * base_rate_;
  scale_ = std::clamp(scale_ * (grows ? 2 : has_paid ? kScaleDecay : 0), 1.0, most);
}

}  // namespace p2p::peer
