#include "peer/neighbour_speeds.h"

#include <algorithm>

namespace p2p::peer {
namespace {

// A neighbour with this share of the mean speed is as good as any. Measurements scatter that much
// among equals, and following them would send everybody to the same neighbour.
constexpr double kSameSpeed = 0.5;
constexpr double kSampleWeight = 0.25;
// One of our own requests in a neighbour's queue counts as this many of others, since two chunks on
// one connection arrive no faster than one. (100 simulated equal links: 96.2 % used with 1, 97.4 %
// from 5 on.)
constexpr double kOwnWeight = 5;
// A seeder's queue counts less. It must never run empty, and news of its load is late.
constexpr double kSeederDiscount = 0.5;
// A wait is not a sample if it is this long, and this many times what the queue explains.
constexpr Duration kLongWait = std::chrono::milliseconds(500);
constexpr int kMaxWaitFactor = 4;
// Caps on estimates, which rest on what the neighbour claims and sends.
constexpr double kMaxQueueSeconds = 3600;
constexpr double kMaxChunkSeconds = 86400;

bool came_late_but_fast(const Ask& ask, Time now) {
  const Duration took = now - ask.asked_at;
  return ask.first_byte_at != kNever && took > kLongWait &&
         to_seconds(took) > kMaxWaitFactor * ask.queue * to_seconds(now - ask.first_byte_at);
}

// An unfinished request gives only a lower bound.
void learn_interval(Neighbour& neighbour, const Ask& ask, Time now, bool is_unfinished) {
  const double sample = to_seconds(now - std::max(ask.asked_at, neighbour.delivered_at));
  const double known = neighbour.interval;
  neighbour.interval =
      static_cast<float>(is_unfinished || known == 0 ? std::max(known, sample)
                                                     : known + kSampleWeight * (sample - known));
  if (is_unfinished) return;

  neighbour.delivered_at = now;
  if (neighbour.best_interval == 0 || neighbour.interval < neighbour.best_interval)
    neighbour.best_interval = neighbour.interval;
}

}  // namespace

// Averages times, not speeds: one lucky response must not outweigh many slow ones.
void NeighbourSpeeds::learn(Neighbour& neighbour, const Ask& ask, Time now, bool is_unfinished) {
  learn_interval(neighbour, ask, now, is_unfinished);
  double& speed = neighbour.speed;
  Duration took = now - ask.asked_at;
  // A chunk that came late but fast has waited for other contents, which says nothing of the next.
  const bool is_busy_source = neighbour.role != Role::kFetcher && neighbour.load > 0;
  if (is_busy_source && !is_unfinished && came_late_but_fast(ask, now)) return forget(neighbour);
  const double sample = std::max(to_seconds(took), 1e-6) / ask.queue;
  double seconds = sample;
  if (speed > 0) {
    if (is_unfinished && sample <= 1 / speed) return;
    sum_ -= speed;
    if (!is_unfinished) seconds = 1 / speed + kSampleWeight * (sample - 1 / speed);
  } else {
    ++count_;
  }
  speed = 1 / seconds;
  sum_ += speed;
}

void NeighbourSpeeds::forget(Neighbour& neighbour) {
  if (neighbour.speed == 0) return;
  sum_ -= neighbour.speed;
  neighbour.speed = 0;
  if (--count_ == 0) sum_ = 0;
}

double NeighbourSpeeds::expected_seconds(const Neighbour& neighbour) const {
  const double queue = static_cast<double>(neighbour.asks.size()) + neighbour.load + 1;
  const double speed = neighbour.speed > 0 ? neighbour.speed : mean();
  return std::min(speed > 0 ? queue / speed : guess_seconds_, kMaxQueueSeconds);
}

double NeighbourSpeeds::cost(const Neighbour& neighbour) const {
  double queue = kOwnWeight * static_cast<double>(neighbour.asks.size()) + neighbour.load + 1;
  if (neighbour.offers_all()) queue *= kSeederDiscount;
  const double same = kSameSpeed * mean();
  if (neighbour.speed == 0 || neighbour.speed >= same) return queue;
  return queue * same / neighbour.speed;
}

Time NeighbourSpeeds::expected_end(const Ask& ask, Time now) {
  if (ask.chunk != kAnyChunk && ask.received_bytes > 0 && now > ask.first_byte_at) {
    const double left = ask.bytes_left() * to_seconds(now - ask.first_byte_at) / ask.received_bytes;
    return now + from_seconds(std::min(left, kMaxChunkSeconds));
  }
  // The later a request is, the longer it is likely to take.
  return ask.expected_at > now ? ask.expected_at : now + (now - ask.asked_at) / 2;
}

}  // namespace p2p::peer
