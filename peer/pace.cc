#include "peer/pace.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "peer/messages.h"

namespace p2p::peer {
namespace {

// The time of a shorter chunk is mostly latency.
constexpr double kMinMeasuredSize = 0.25;
constexpr int kLeadMeanParts = 4, kSlowMeanParts = 8, kUsualMeanParts = 8;

}  // namespace

void Pace::on_started(ChunkIndex chunk, Time now) {
  if (under_way.size() == kMaxQueuedRequests) under_way.clear();
  if (under_way.empty()) restart(now);
  under_way.push_back(chunk);
}

void Pace::restart(Time now) {
  since = now;
  rival = Duration::max();
}

bool Pace::take(ChunkIndex chunk) { return std::erase(under_way, chunk) > 0; }

void Paces::on_confirmed(Pace& pace, double size, Time now) {
  using Kind = Pace::Kind;
  const Duration length = now - pace.since, rival = pace.rival;
  pace.restart(now);
  if (size < kMinMeasuredSize) return;
  const Duration took = std::max(from_seconds(to_seconds(length) / size), Duration{1});
  pace.before_last = std::exchange(pace.last, took);
  const bool was_quick = is_quick(took, tuning_.quick_ratio);
  usual_time_ += (took - usual_time_) / (usual_time_ == Duration{} ? 1 : kUsualMeanParts);

  if (!has_both_kinds(now)) {
    if (!pace.is_fast()) return set(pace, was_quick ? Kind::kPromising : Kind::kUnknown);
    if (took > rival) return set(pace, Kind::kUnknown);
    lead(pace, now);
  } else if (pace.is_fast() && keeps_up(pace.best())) {
    lead(pace, now);
  } else if (!keeps_up(took) && (pace.skips_line() || keeps_up(pace.best()))) {
    set(pace, Kind::kUnknown);  // a lost packet may have delayed it
  } else if (!keeps_up(took)) {
    set(pace, Kind::kSlow);
    slow_time_ += (took - slow_time_) / kSlowMeanParts;
  } else {
    const bool is_proved = pace.before_last != Duration{} && keeps_up(pace.before_last);
    set(pace, is_proved ? Kind::kFast : Kind::kPromising);
  }
}

void Paces::compare(Pace& confirmed, Pace& other, Time now) {
  if (confirmed.is_slow() || confirmed.before_last == Duration{}) return;

  other.rival = std::min(other.rival, confirmed.worst());
  if (other.skips_line() || !is_outpaced(now - other.since, confirmed.worst())) return;
  if (has_both_kinds(now) && keeps_up(now - other.since)) return;
  if (slow_ == 0) slow_time_ = now - other.since;
  if (!confirmed.is_fast() || !has_both_kinds(now)) lead(confirmed, now);
  set(other, Pace::Kind::kSlow);
  set(confirmed, Pace::Kind::kFast);
}

// It may have been served before the others showed how slow they are. Since it has more chunks than
// they do, it would wait behind all of them.
void Paces::reconsider(Pace& idle) {
  if (!idle.skips_line() && idle.last != Duration{} && is_quick(idle.best(), tuning_.slow_ratio))
    set(idle, Pace::Kind::kPromising);
}

void Paces::on_slow_turn(Time now) {
  slow_turn_at_ =
      now + from_seconds(to_seconds(lead_time_) / std::max(fast_, 1U) / tuning_.slow_share);
}

bool Paces::is_quick(Duration time, double ratio) const {
  return usual_time_ >= tuning_.min_slow_time && ratio * to_seconds(time) < to_seconds(usual_time_);
}

bool Paces::is_outpaced(Duration time, Duration rival) const {
  return time >= tuning_.min_slow_time && to_seconds(time) > tuning_.slow_ratio * to_seconds(rival);
}

// The border lies midway between the two kinds, on a scale of powers. Fast neighbours share the
// uplink, so it must stay well below the slow ones' time.
bool Paces::keeps_up(Duration time) const {
  const double lead = to_seconds(lead_time_), slow = to_seconds(slow_time_);
  const double border = std::min(std::sqrt(lead * slow), slow / tuning_.slow_ratio);
  return time < tuning_.min_slow_time ||
         to_seconds(time) <= std::max(border, tuning_.fast_ratio * lead);
}

// Haves come in batches, so a single time may be much too short.
void Paces::lead(const Pace& pace, Time now) {
  const Duration time =
      pace.before_last == Duration{} ? pace.last : (pace.last + pace.before_last) / 2;
  lead_time_ = now < contested_until_ ? lead_time_ + (time - lead_time_) / kLeadMeanParts : time;
  contested_until_ = now + std::max(tuning_.contest_time, 2 * lead_time_);
}

void Paces::set(Pace& pace, Pace::Kind kind) {
  measured_ += !std::exchange(pace.is_measured, true);
  slow_ -= pace.is_slow();
  fast_ -= pace.skips_line();
  pace.kind = kind;
  slow_ += pace.is_slow();
  fast_ += pace.skips_line();
}

void Paces::forget(Pace& pace) {
  measured_ -= pace.is_measured;
  slow_ -= pace.is_slow();
  if (pace.skips_line() && --fast_ == 0) contested_until_ = Time::min();
  pace = {};
}

}  // namespace p2p::peer
