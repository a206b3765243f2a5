// NeighbourSpeeds: estimates how soon each neighbour of a swarm would answer a request.
#pragma once

#include "peer/neighbour.h"

namespace p2p::peer {

class NeighbourSpeeds {
 public:
  // `guess`: the time for a request before any has been measured.
  explicit NeighbourSpeeds(Duration guess) : guess_seconds_(to_seconds(guess)) {}

  // `is_unfinished`: the request has not ended, so it gives only an upper bound of the speed.
  void learn(Neighbour& neighbour, const Ask& ask, Time now, bool is_unfinished);
  void forget(Neighbour& neighbour);

  // The time for a request at an idle neighbour of mean speed.
  double usual_seconds() const { return count_ == 0 ? guess_seconds_ : 1 / mean(); }
  // The same, but 0 before any request has been measured.
  double measured_seconds() const { return count_ == 0 ? 0 : 1 / mean(); }
  // The time for a new request, behind the neighbour's queue.
  double expected_seconds(const Neighbour& neighbour) const;
  // The next request goes to the neighbour with the lowest cost.
  double cost(const Neighbour& neighbour) const;
  static Time expected_end(const Ask& ask, Time now);

 private:
  double mean() const { return count_ == 0 ? 0 : sum_ / count_; }

  double guess_seconds_;
  double sum_ = 0;  // over the neighbours whose speed is known
  std::uint32_t count_ = 0;
};

}  // namespace p2p::peer
