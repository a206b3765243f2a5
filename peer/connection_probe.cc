#include "peer/connection_probe.h"

#include <algorithm>
#include <utility>

namespace p2p::peer {
namespace {

// A new connection gets this long for its slow start, and is then measured for twice as long.
constexpr Duration kMinWarmUp = std::chrono::milliseconds(40);
constexpr int kWarmUpRoundTrips = 8;
// For each connection, since data is counted in whole frames.
constexpr std::uint64_t kMinPeriodBytes = std::uint64_t{512} * 1024;
constexpr double kFirstGain = 1.65, kFurtherGain = 1.15;
// A trial needs this many periods of data to be left.
constexpr std::uint64_t kMinPeriodsLeft = 8;
// The pause between trials triples up to 40 s.
constexpr Duration kFirstTrialPause = std::chrono::milliseconds(500);
constexpr unsigned kMaxPauseSteps = 4;
// Below this rate a busy writer waits for its disk, and more threads would not help.
constexpr double kMinThreadBoundRate = 100e6;
constexpr int kBusyWriterShare = 3;  // one part in this many of the time

}  // namespace

void ConnectionProbe::update(const Observation& seen, Time now) {
  const Time wrote_since = std::exchange(writing_since_, seen.is_writing ? now : kNever);
  if (wrote_since != kNever) period_.writing += now - wrote_since;
  if (std::max(wanted_, proven_) > seen.limit) wanted_ = proven_ = std::min(proven_, seen.limit);
  if (seen.is_changing || steady_since_ == kNever) {
    steady_since_ = now;
    period_ = {};
  }
  const Duration warm_up = std::max(kMinWarmUp, kWarmUpRoundTrips * seen.round_trip);
  if (now - steady_since_ < warm_up) return;
  if (period_.since == kNever) period_ = {now, seen.received_bytes};
  const Duration length = now - period_.since;
  const std::uint64_t bytes = seen.received_bytes - period_.first_byte;
  if (length < 2 * warm_up || bytes < kMinPeriodBytes * wanted_) return;

  const double rate = static_cast<double>(bytes) / to_seconds(length);
  const bool is_thread_bound =
      rate >= kMinThreadBoundRate && kBusyWriterShare * period_.writing >= length;
  const unsigned least = is_thread_bound ? std::clamp(seen.threads, 1U, seen.limit) : 1;
  unsigned next = wanted_ != proven_   ? end_trial(rate, now)
                  : now >= next_trial_ ? begin_trial(least, seen.limit)
                                       : wanted_;
  if (seen.missing_bytes < kMinPeriodsLeft * bytes) next = proven_;
  if (proven_ < least) next = proven_ = least;
  next = std::clamp(next, least, seen.limit);
  proven_rate_ = rate;
  period_ = {now, seen.received_bytes};
  if (std::exchange(wanted_, next) != next) steady_since_ = kNever;
}

unsigned ConnectionProbe::begin_trial(unsigned least, unsigned limit) const {
  return wanted_ > least && (pauses_ % 2 == 0 || wanted_ == limit) ? wanted_ / 2 : 2 * wanted_;
}

unsigned ConnectionProbe::end_trial(double rate, Time now) {
  const bool has_more = wanted_ > proven_;
  const double gain = has_more ? rate / proven_rate_ : proven_rate_ / rate;
  const bool more_pays = gain >= (std::min(wanted_, proven_) == 1 ? kFirstGain : kFurtherGain);
  Duration pause = kFirstTrialPause;
  for (unsigned step = 0; step < std::min(pauses_, kMaxPauseSteps); ++step) pause *= 3;
  next_trial_ = now + pause;
  if (more_pays != has_more) {
    ++pauses_;
    return proven_;
  }
  proven_ = wanted_;
  return has_more ? 2 * wanted_ : wanted_ / 2;
}

}  // namespace p2p::peer
