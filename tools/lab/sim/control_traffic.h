// ControlTraffic: what handshakes and messages cost on the links of hosts. They queue behind each
// other, and go ahead of chunk data. The bytes of one period are taken from the link's capacity for
// chunks in the next.
//
// Order of calls: add() for each link, in the order of their ids. After a carry() that starts a
// metering, call meter() every kPeriod until it says that the link is free.
#pragma once

#include <cstddef>
#include <vector>

#include "base/time.h"
#include "peer/messages.h"
#include "tools/lab/sim/links.h"
#include "tracker/messages.h"

namespace p2p::sim {

// Ethernet, IP and TCP headers, and so also the size of an acknowledgement.
inline constexpr std::size_t kPacketBytes = 66;
// Each side sends this many bytes for TCP's opening and closing, the handshake and one message.
inline constexpr std::size_t kDiallerBytes = 750, kListenerBytes = 520;

// Estimates of a message's frame, without kPacketBytes. Encoding would take too long.
std::size_t wire_bytes(const peer::Message& message);
std::size_t wire_bytes(const tracker::Message& message);

class ControlTraffic {
 public:
  static constexpr Duration kPeriod = std::chrono::milliseconds(100);

  struct Carried {
    Duration delay;  // until the last byte is through
    bool starts_metering;
  };
  struct Metered {
    double capacity;  // for chunks, in the next period
    bool is_free;
  };

  void add(LinkId link, double bytes_per_second);
  Carried carry(LinkId link, std::size_t bytes, Time now);
  Metered meter(LinkId link, Time now);

 private:
  struct Link {
    double capacity = 0;
    double unpaid_bytes = 0;  // not yet taken from the capacity
    Time counted_since{};
    // A large message has many packets, between which those of other connections pass.
    Time small_free_at{}, large_free_at{};
    bool is_metered = false;
  };

  std::vector<Link> links_;
};

}  // namespace p2p::sim
