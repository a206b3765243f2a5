// Many OriginTurns that tell each other what they say, over links with a delay.
#include "peer/origin_turn.h"

#include <catch2/catch.hpp>
#include <functional>
#include <memory>
#include <queue>

#include "base/random.h"

using namespace std::chrono_literals;

using namespace p2p;
using namespace p2p::peer;

namespace {

constexpr Duration kDelay = 5ms;

class Turns {
 public:
  Turns(std::size_t hosts, std::uint64_t seed) : random_(seed), hosts_(hosts) {
    for (std::size_t i = 0; i < hosts; ++i) {
      for (std::uint8_t& byte : hosts_[i].id.bytes)
        byte = static_cast<std::uint8_t>(random_.below(256));
      hosts_[i].turn = std::make_unique<OriginTurn>(hosts_[i].id, true, now);
      hosts_[i].turn->set_missing(true, now);
    }
  }

  void connect(std::size_t a, std::size_t b) {
    if (a == b || !hosts_[a].turn || !hosts_[b].turn || hosts_[a].links.contains(b)) return;
    hosts_[a].links.insert(b);
    hosts_[b].links.insert(a);
    hosts_[a].turn->on_connected(b, hosts_[b].id, now);
    hosts_[b].turn->on_connected(a, hosts_[a].id, now);
    drain(a);
    drain(b);
  }
  void connect_all() {
    for (std::size_t a = 0; a < hosts_.size(); ++a)
      for (std::size_t b = 0; b < a; ++b) connect(a, b);
  }
  // Each with some others, all with each other by way of these.
  void connect_some(std::size_t each) {
    for (std::size_t a = 1; a < hosts_.size(); ++a) {
      connect(a, random_.below(a));
      for (std::size_t i = 1; i < each; ++i) connect(a, random_.below(hosts_.size()));
    }
  }
  void kill(std::size_t host) {
    hosts_[host].turn.reset();
    hosts_[host].reads = false;
    for (const std::size_t other : hosts_[host].links) {
      hosts_[other].links.erase(host);
      if (hosts_[other].turn) hosts_[other].turn->on_disconnected(host, now);
      drain(other);
    }
    hosts_[host].links.clear();
  }
  void run(Duration time) {
    const Time end = now + time;
    for (;;) {
      Time next = events_.empty() ? kNever : events_.top().at;
      for (const Host& host : hosts_)
        if (host.turn) next = std::min(next, host.turn->next_timeout());
      if (next > end) break;
      now = std::max(now, next);
      while (!events_.empty() && events_.top().at <= now) {
        const auto what = events_.top().what;
        events_.pop();
        what();
      }
      for (std::size_t i = 0; i < hosts_.size(); ++i) {
        if (!hosts_[i].turn || hosts_[i].turn->next_timeout() > now) continue;
        hosts_[i].turn->on_timeout(now);
        drain(i);
      }
    }
    now = end;
  }

  void fail(std::size_t host) {
    hosts_[host].reads = false;
    hosts_[host].turn->on_failed(now);
    drain(host);
  }
  std::vector<std::size_t> readers() const {
    std::vector<std::size_t> found;
    for (std::size_t i = 0; i < hosts_.size(); ++i)
      if (hosts_[i].reads) found.push_back(i);
    return found;
  }
  OriginTurn& turn(std::size_t host) { return *hosts_[host].turn; }
  void drain(std::size_t from) {
    Host& host = hosts_[from];
    while (host.turn) {
      auto action = host.turn->poll_action();
      if (!action) break;
      if (std::holds_alternative<StartReading>(*action)) {
        CHECK_FALSE(std::exchange(host.reads, true));
        ++starts;
      } else if (std::holds_alternative<StopReading>(*action)) {
        CHECK(std::exchange(host.reads, false));
      } else {
        const auto& message = std::get<SendMessage>(*action);
        ++messages;
        events_.push(
            {now + kDelay, ++order_,
             [this, from, to = message.connection, source = std::get<Source>(message.message)] {
               if (!hosts_[to].turn || !hosts_[to].links.contains(from)) return;
               hosts_[to].turn->on_source(from, source, now);
               drain(to);
             }});
      }
    }
  }

  Time now{};
  std::size_t starts = 0, messages = 0;

 private:
  struct Host {
    PeerId id;
    std::unique_ptr<OriginTurn> turn;
    std::set<std::size_t> links;
    bool reads = false;
  };
  struct Event {
    Time at;
    std::uint64_t order;
    std::function<void()> what;
    bool operator<(const Event& other) const {
      return std::tie(at, order) > std::tie(other.at, other.order);
    }
  };
  Random random_;
  std::vector<Host> hosts_;
  std::priority_queue<Event> events_;
  std::uint64_t order_ = 0;
};

}  // namespace

TEST_CASE("Who is alone reads from the origin at once") {
  Turns turns(1, 1);
  turns.turn(0).on_alone(turns.now);
  turns.run(1ms);
  CHECK(turns.readers().size() == 1);
}

TEST_CASE("The first peer reads at once, also if others connect before it is ready") {
  for (std::size_t first = 0; first < 12; ++first) {
    Turns turns(12, 1);
    turns.turn(first).on_alone(turns.now);
    turns.connect_all();
    turns.run(20ms);
    CHECK(turns.readers() == std::vector<std::size_t>{first});
    turns.run(10s);
    CHECK(turns.starts == 1);
  }
}

TEST_CASE("A slow handshake delays the first turn, but only for a time") {
  Turns turns(1, 1);
  for (const Time end = turns.now + kSourceGone - 200ms; turns.now < end; turns.run(100ms))
    turns.turn(0).on_joining(turns.now);
  CHECK(turns.readers().empty());
  for (int i = 0; i < 4; ++i, turns.run(100ms)) turns.turn(0).on_joining(turns.now);
  CHECK(turns.readers().size() == 1);
}

TEST_CASE("Peers do not pass a failing origin back and forth") {
  Turns turns(3, 1);
  turns.connect_all();
  for (const Time end = turns.now + kFailedPause; turns.now < end; turns.run(100ms))
    for (const std::size_t reader : turns.readers()) turns.fail(reader);
  CHECK(turns.starts == 3);
  turns.run(5s);
  CHECK(turns.readers().size() == 1);
}

TEST_CASE("Of those who want a blob one reads it, and all others hear of it") {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    Turns turns(12, seed);
    turns.turn(7).on_alone(turns.now);
    turns.run(20ms);
    turns.connect_all();
    turns.run(1min - 2s);
    CHECK(turns.readers() == std::vector<std::size_t>{7});
    CHECK(turns.starts == 1);
  }
}

TEST_CASE("Without a word of who is first, soon one reads") {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    Turns turns(12, seed);
    turns.connect_all();
    turns.run(kSourceFirst + 100ms);
    CHECK(turns.readers().size() == 1);
    CHECK(turns.starts == 1);
  }
}

TEST_CASE("When the reader dies a neighbour goes on soon") {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    Turns turns(12, seed);
    turns.connect_all();
    turns.run(5s);
    REQUIRE(turns.readers().size() == 1);
    const std::size_t first = turns.readers()[0];
    turns.kill(first);
    turns.run(kSourceLost + 2 * kTurnStep);
    CHECK(turns.readers().size() == 1);
    CHECK(turns.starts == 2);
  }
}

TEST_CASE(
    "In a large swarm, where most are no neighbours of the reader, one is left after a while") {
  for (std::uint64_t seed = 1; seed <= 3; ++seed) {
    Turns turns(1000, seed);
    turns.connect_some(20);
    turns.run(6s);
    CHECK(turns.readers().size() == 1);
    CHECK(turns.starts < 40);
    const std::size_t starts = turns.starts;
    turns.messages = 0;
    turns.run(20s);
    CHECK(turns.starts == starts);           // nobody takes the reader for gone
    CHECK(turns.messages < 1000 * 20 * 45);  // each passes on each beat once
    turns.kill(turns.readers()[0]);
    turns.run(kSourceSilent + 3s);
    CHECK(turns.readers().size() == 1);
  }
}

TEST_CASE("Who cannot read gives way, and so does who brings nothing") {
  Turns turns(5, 3);
  turns.connect_all();
  turns.run(5s);
  const std::size_t first = turns.readers()[0];
  turns.fail(first);
  turns.run(3s);
  REQUIRE(turns.readers().size() == 1);
  CHECK(turns.readers()[0] != first);
  // Nobody around has a new chunk: the source is none, whatever it says.
  const std::size_t starts = turns.starts;
  turns.run(kSourceIdle + 3s);
  CHECK(turns.starts > starts);
}

TEST_CASE("Where all chunks are around nobody reads") {
  Turns turns(4, 9);
  for (std::size_t i = 0; i < 4; ++i) turns.turn(i).set_missing(false, turns.now);
  turns.connect_all();
  turns.run(1min);
  CHECK(turns.starts == 0);
  turns.turn(2).set_missing(true, turns.now);
  turns.run(4s);
  CHECK(turns.readers() == std::vector<std::size_t>{2});
}

TEST_CASE("Who has all is a source for all, and nobody reads") {
  Turns turns(12, 4);
  turns.turn(3).on_complete(turns.now);
  turns.connect_all();
  turns.run(50s);
  CHECK(turns.starts == 0);
}

TEST_CASE("a source that has lost chunks gives the turn to one other host") {
  Turns turns(12, 4);
  turns.turn(3).on_complete(turns.now);
  turns.connect_all();
  turns.run(5s);
  turns.turn(3).on_incomplete();
  turns.run(5s);
  CHECK(turns.readers().size() == 1);
}

TEST_CASE("a source that is gone leaves no timeout in the past") {
  PeerId source;
  source.bytes[0] = 1;
  OriginTurn turn(PeerId(), false, Time());
  turn.on_connected(1, source, Time());
  turn.on_source(1, {source, 1}, Time());
  turn.set_missing(true, Time());
  const Time due = turn.next_timeout();
  turn.on_timeout(due);
  CHECK(turn.next_timeout() > due);
}
