#include "net/connection/effort.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <utility>

namespace p2p::net {
namespace {

// Plain bytes per second of each Effort after the first, for programs on one core of an EPYC.
constexpr std::array kNominalSpeeds = {450e6, 340e6, 240e6, 100e6};
// The averages follow about this many bytes.
constexpr double kAveragedBytes = 4 << 20;
// With a smaller share of one core idle, other programs wait for the CPU, so compression backs off.
constexpr double kLeastIdle = 0.05;

double nominal_speed(Effort effort) {
  return kNominalSpeeds.at(static_cast<std::size_t>(effort) - 1);
}

}  // namespace

bool LinkRate::on_frame(std::size_t bytes, Duration busy, Time now) {
  if (!since_) since_ = now - busy;
  busy_ = std::min(busy_ + busy, now - *since_);
  bytes_ += bytes;
  if (busy_ < kSampleTime && bytes_ < kSampleBytes) return false;

  const auto sent = static_cast<double>(std::exchange(bytes_, 0));
  const double seconds = to_seconds(std::exchange(busy_, {}));
  // The limit keeps the rate finite while samples take no time.
  rate_ = 1 / std::lerp(1 / rate_, std::max(seconds / sent, 1e-11), kSampleWeight);
  since_ = now;
  return true;
}

double EffortControl::load_of(Effort effort, double plain_rate) const {
  return plain_rate * slowness_ / nominal_speed(effort);
}

Effort EffortControl::effort_for(const LinkRate& own) const {
  const double rate = link_.bytes_per_second(), plain_rate = rate * ratio_;
  if (load_of(Effort::kHigh, plain_rate) <= spare_) return Effort::kHigh;
  if (load_of(Effort::kNormal, plain_rate) <= spare_) return Effort::kNormal;

  const double share = std::max(spare_, kLeastShare);
  if (load_of(Effort::kFast, plain_rate) <= share ||
      load_of(Effort::kFast, own.bytes_per_second() * ratio_) <= kLeastShare)
    return Effort::kFast;
  // Even a compressor that cannot fill the link gains, as long as it is faster than the link.
  return load_of(Effort::kFastest, rate) <= share ? Effort::kFastest : Effort::kZerosOnly;
}

Effort EffortControl::next_effort(const LinkRate& own) {
  const Effort effort = effort_for(own);
  if (effort == Effort::kZerosOnly || effort == Effort::kHigh) return effort;

  const auto higher = static_cast<Effort>(static_cast<int>(effort) + 1);
  const double plain_rate = link_.bytes_per_second() * ratio_, load = load_of(effort, plain_rate);
  credit_ += std::max(spare_ - load, 0.0) / (load_of(higher, plain_rate) - load);
  if (credit_ < 1) return effort;
  credit_ -= 1;
  return higher;
}

bool EffortControl::takes_prefix(const LinkRate& own) const {
  return std::min(link_.bytes_per_second(), own.bytes_per_second()) <=
         nominal_speed(Effort::kNormal);
}

void EffortControl::on_frame(std::size_t bytes, Duration busy, Time now) {
  // Without this, one starved moment could end compression, and so the measurement, for good.
  if (link_.on_frame(bytes, busy, now) && !std::exchange(has_compressed_, false))
    slowness_ = (slowness_ + 1) / 2;
}

void EffortControl::on_compressed(Effort effort, std::size_t plain_bytes,
                                  std::size_t compressed_bytes, Duration took) {
  const auto plain = static_cast<double>(plain_bytes);
  const double weight = std::min(plain / kAveragedBytes, 1.0);
  slowness_ += weight * (to_seconds(took) * nominal_speed(effort) / plain - slowness_);
  ratio_ = 1 / (1 / ratio_ + weight * (static_cast<double>(compressed_bytes) / plain - 1 / ratio_));
  compressing_ += took;
  has_compressed_ = true;
}

void EffortControl::on_idle_time(std::optional<Duration> idle, Time now) {
  if (idle && idle_ && idle_at_) {
    const double seconds = to_seconds(now - *idle_at_),
                 unused = to_seconds(*idle - *idle_) / seconds,
                 own = to_seconds(compressing_) / seconds;
    const double cores = unused < kLeastIdle ? std::min(own, spare_) / 2 : unused + own;
    // Half of the last value remains, so that a short burst of other work changes little.
    spare_ = (spare_ + std::min(cores, kMostShare)) / 2;
  }
  idle_at_ = now;
  idle_ = idle;
  compressing_ = {};
}

Effort CompressionChoice::limit(Effort effort) {
  if (misses_ < kMisses || effort == Effort::kZerosOnly) return effort;
  if (skipped_++ < std::min(misses_ / 2, kMaxSkipped)) return Effort::kZerosOnly;
  skipped_ = 0;
  return std::min(effort, Effort::kFast);
}

}  // namespace p2p::net
