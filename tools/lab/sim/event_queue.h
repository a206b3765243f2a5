// EventQueue: what is going to happen, in order of time; what happens at one moment, in the order
// in which it was scheduled.
//
// Most events come one usual delay (the latency) after they were scheduled: these are in order
// already, and bypass the heap.
#pragma once

#include <cstdint>
#include <deque>
#include <queue>
#include <vector>

#include "base/check.h"
#include "base/time.h"

namespace p2p::sim {

enum class EventKind : std::uint8_t {
  kMessage,       // a: end that receives, b: the slot of the message in flight
  kData,          // a: end that receives, b: chunk, c: bytes
  kFlowEnd,       // a: end that sends
  kChunkArrived,  // a: end that receives, b: chunk, c: bytes that it was not told of yet
  kVerified,      // a: end that received, b: chunk, c: the host's life
  kProgress,      // a: end that sends
  kSendStopped,   // a: end that sends, b: chunk
  kUnreadable,    // a: end that sends, b: chunk
  kClosed,  // a: end whose other side has closed, or did not answer the dial; b: the CloseCause
  kSessionTimer,  // a: session
  kDialArrived,   // a: end that was dialled
  kArrive,        // a: host
  kKill,          // a: host
  kRestart,       // a: host
  kLeave,         // a: host, c: its life
  kOwnerUp,       // a: session, b: owner, c: the host's life: its connection is to come up
  kOwnerGone,     // a: owner connection; its host hears that it is gone
  kOwnerLost,     // a: owner connection; its owner does
  kToOwner,       // a: the slot of the message
  kFromOwner,     // a: the slot of the message
  kOwnerTimer,    // a: owner
  kTrackerDown,
  kTrackerUp,
  kListed,            // a: its number in the scenario's list
  kStartFetch,        // a: session
  kOwnerUnreachable,  // as kOwnerUp: the dial has timed out
  kMeterLink,         // a: link
  kTick,              // a: session, c: the host's life
  kVanish,
  kPartitionBegins,
  kPartitionEnds,
  kSeedersLeave,
  kCount,
};

struct Event {
  Event(Time when, std::uint64_t order, EventKind what, std::uint32_t first = 0,
        std::uint32_t second = 0, std::uint32_t third = 0)
      : at(when),
        order_and_kind(order << 8 | static_cast<std::uint8_t>(what)),
        a(first),
        b(second),
        c(third) {}

  EventKind kind() const { return static_cast<EventKind>(order_and_kind & 0xff); }
  bool operator>(const Event& other) const {
    return at != other.at ? at > other.at : order_and_kind > other.order_and_kind;
  }

  Time at;
  std::uint64_t order_and_kind;  // of scheduling; the kind in the lowest byte
  std::uint32_t a, b, c;
};
static_assert(sizeof(Event) == 32);

class EventQueue {
 public:
  explicit EventQueue(Duration usual_delay = {}) : usual_delay_(usual_delay) {}

  bool empty() const { return size() == 0; }
  std::size_t size() const { return usual_.size() + others_.size(); }

  // Not before the event that was popped last.
  void push(Time at, EventKind kind, std::uint32_t a = 0, std::uint32_t b = 0,
            std::uint32_t c = 0) {
    P2P_CHECK(at >= now_);
    const Event event(at, orders_++, kind, a, b, c);
    at == now_ + usual_delay_ ? usual_.push_back(event) : others_.push(event);
  }

  Event pop() {
    P2P_CHECK(!empty());
    const bool is_usual = !usual_.empty() && (others_.empty() || others_.top() > usual_.front());
    const Event first = is_usual ? usual_.front() : others_.top();
    is_usual ? usual_.pop_front() : others_.pop();
    now_ = first.at;
    return first;
  }

 private:
  Duration usual_delay_;
  Time now_{};  // of the event that was popped last
  std::deque<Event> usual_;
  std::priority_queue<Event, std::vector<Event>, std::greater<>> others_;
  std::uint64_t orders_ = 0;
};

}  // namespace p2p::sim
