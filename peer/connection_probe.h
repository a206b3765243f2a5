// ConnectionProbe: finds how many connections a download needs to each of its peers. Sans-IO.
//
// Clouds and bonded links limit each TCP connection, and so does the thread that serves it. The
// probe doubles or halves the number for a moment, and keeps the larger one only if it pays. A
// second connection must nearly double the rate: a smaller gain is taken from other users of a full
// link.
//
// Order of calls: update() whenever data has arrived or was written, then wanted().
#pragma once

#include <cstdint>

#include "base/time.h"

namespace p2p::peer {

// For all peers of a download together, their first connections included.
inline constexpr unsigned kMaxProbedConnections = 16;
// With more neighbours a swarm has enough connections, and needs no more on the same paths.
inline constexpr unsigned kMaxProbedPeers = 4;

class ConnectionProbe {
 public:
  struct Observation {
    std::uint64_t received_bytes = 0, missing_bytes = 0;
    unsigned limit = 1;        // for wanted()
    unsigned threads = 1;      // that this host has for each peer
    bool is_changing = false;  // connections are being opened or drained
    bool is_writing = false;   // a chunk is being hashed or written, from now on
    Duration round_trip{0};
  };

  void update(const Observation& seen, Time now);
  unsigned wanted() const { return wanted_; }

 private:
  struct Period {
    Time since = kNever;
    std::uint64_t first_byte = 0;
    Duration writing{0};
  };

  // Returns the number to try next.
  unsigned end_trial(double rate, Time now);
  unsigned begin_trial(unsigned least, unsigned limit) const;

  unsigned wanted_ = 1, proven_ = 1;  // they differ during a trial
  double proven_rate_ = 0;
  unsigned pauses_ = 0;
  Time next_trial_ = Time::min();
  Time steady_since_ = kNever, writing_since_ = kNever;
  Period period_;
};

}  // namespace p2p::peer
