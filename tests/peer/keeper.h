// Keeper: a Session with its clock and its actions at hand, for tests that play its peers.
#pragma once

#include <algorithm>
#include <catch2/catch.hpp>
#include <map>
#include <memory>
#include <vector>

#include "peer/session.h"
#include "tests/peer/places.h"
#include "tests/peer/probe.h"

namespace p2p::peer {

struct Keeper {
  static constexpr std::uint32_t kSelf = 1000;
  static constexpr ChunkIndex kChunks = 3;

  struct Options {
    std::uint64_t seed = 1;
    std::string zone = {};
    bool ramps = false;
    // With it, the host has chunk 0, and is fed since it reads nothing. Without, it is starved.
    bool has_manifest = true;
    std::shared_ptr<HostState> host = nullptr;
  };
  struct Closed {
    ConnectionId connection;
    Bye bye;
    std::vector<Endpoint> known;  // told just before
  };
  struct Told {
    ConnectionId connection;
    std::vector<Endpoint> endpoints;
  };
  struct Beat {
    ConnectionId connection;
    Heartbeat heartbeat;
  };

  explicit Keeper(const Tuning& tuning = {}) : Keeper(tuning, Options()) {}
  Keeper(const Tuning& tuning, const Options& options)
      : host(options.host ? options.host : make_host(tuning, options.ramps)),
        session(*host, ++last_tag, {.zone = options.zone, .may_ramp = options.ramps},
                Random(options.seed), now) {
    if (options.has_manifest) start(bits(kChunks, {0}));
    drain();
  }

  void start(Bitfield have) {
    session.start(layout_of(kChunks), std::move(have), {}, {}, now);
    feels(Hunger::kFed);
  }
  void completes() {
    for (ChunkIndex chunk = 1; chunk < kChunks; ++chunk)
      session.on_chunk_composed(chunk, true, now);
    drain();
  }
  // kHungry needs a neighbour: it offers a chunk, and wants no other.
  void feels(Hunger hunger) {
    session.set_reading({}, hunger == Hunger::kFed, now);
    if (hunger == Hunger::kHungry) {
      const ConnectionId neighbour = session.connections().neighbours().at(0)->id;
      say(neighbour, Chunks{bits(kChunks, {1})});
      now += std::chrono::seconds(1);
      say(neighbour, Wanted{bits(kChunks, {1})});
    }
    drain();
    REQUIRE(session.hunger() == hunger);
  }

  void candidates(const std::vector<Endpoint>& endpoints, bool lasting = false) {
    if (!lasting) return lists(endpoints, Scope::kNear);
    session.add_seeders(endpoints, now);
    drain();
  }
  void lists(const std::vector<Endpoint>& endpoints, Scope scope) {
    std::vector<FoundPeer> found;
    for (const Endpoint& endpoint : endpoints) found.push_back({endpoint, scope});
    session.add_found(found, now);
    drain();
  }

  // These three return whether the peer is admitted. By default it listens at place(number).
  bool comes(ConnectionId connection, std::uint32_t number, bool listens = true,
             const std::string& zone = "") {
    return comes_from(connection, number, place(number).address,
                      {.port = listens ? place(number).port : std::uint16_t{0}, .zone = zone});
  }
  bool comes_from(ConnectionId connection, std::uint32_t number, const IpAddress& address,
                  const Join& join) {
    session.on_opened(connection, {peer_id(number), address, {}}, now);
    say(connection, join);
    return session.connections().find(connection) != nullptr;
  }
  bool answers(ConnectionId connection, Endpoint endpoint, std::uint32_t number,
               const std::string& zone = "") {
    name_dial(connection, endpoint);
    return comes_from(connection, number, endpoint.address, {.zone = zone});
  }
  void fails(Endpoint endpoint, CloseCause cause = CloseCause::kLost) {
    name_dial(kUnnamed, endpoint);
    session.on_closed(kUnnamed, cause, now);
    drain();
  }
  // The peer responds to a dial with a Bye in place of its Join.
  void refuses(Endpoint endpoint, ByeReason reason) {
    name_dial(kUnnamed, endpoint);
    session.on_opened(kUnnamed, {peer_id(kUnnamed), endpoint.address, {}}, now);
    say(kUnnamed, Bye{reason, ""});
  }
  void goes(ConnectionId connection) {
    session.on_closed(connection, CloseCause::kLost, now);
    drain();
  }
  void say(ConnectionId connection, const Message& message) {
    session.on_message(connection, message, now);
    drain();
  }
  // The neighbour is being sent chunk 0.
  void is_busy(ConnectionId connection) {
    say(connection, Chunks{Bitfield(kChunks)});
    say(connection, Request{0});
  }
  void sends_corrupt_chunk(std::uint32_t number) {
    session.on_data(kUnnamed, 1, 1, DataKind::kLast, now);
    session.on_corrupt(kUnnamed, peer_id(number), 1, now);
    drain();
  }

  void wait(Duration duration) {
    const Time end = now + duration;
    while (session.next_timeout() <= end) {
      now = std::max(now, session.next_timeout());
      session.on_timeout(now);
      drain();
    }
    now = end;
  }
  // Returns how long that took.
  Duration wait_for_dial(const Endpoint& endpoint) {
    const Time since = now;
    while (!pending.contains(endpoint)) {
      REQUIRE(now - since < std::chrono::minutes(5));
      wait(std::max(session.next_timeout(), now) - now);
    }
    return now - since;
  }
  void drain() {
    while (auto action = session.poll_action(now)) note(*action);
  }
  std::size_t wanted() const { return session.standing().wanted_peers; }

  Time now{};
  std::shared_ptr<HostState> host;
  Session session;
  std::vector<Endpoint> dials;
  std::map<Endpoint, Time> pending;  // the dials that have no result yet
  std::vector<Closed> closes;
  std::vector<Told> peers;
  std::vector<Beat> heartbeats;

 private:
  static constexpr ConnectionId kUnnamed = 999'999;
  static inline SwarmTag last_tag = 0;

  static std::shared_ptr<HostState> make_host(Tuning tuning, bool is_in_burst) {
    tuning.first_slots = 32;
    tuning.silence = tuning.stuck_after = std::chrono::hours(24);
    auto made = std::make_shared<HostState>(peer_id(kSelf), tuning);
    while (is_in_burst && !made->burst.on_start({})) continue;
    return made;
  }

  // The tests choose the id of a dial only when they decide its result.
  void name_dial(ConnectionId connection, const Endpoint& endpoint) {
    const auto dial = pending.extract(endpoint);
    REQUIRE_FALSE(dial.empty());
    session.on_dialling(connection, {endpoint}, dial.mapped());
  }
  void note(const SessionAction& action) {
    if (const auto* dial = std::get_if<Dial>(&action)) {
      dials.push_back(dial->endpoint);
      REQUIRE(pending.emplace(dial->endpoint, now).second);
    } else if (const auto* end = std::get_if<Disconnect>(&action)) {
      closes.push_back({end->connection, end->bye, {}});
      if (was_peers_) closes.back().known = peers.back().endpoints;
    }

    const auto* const sent = std::get_if<SendMessage>(&action);
    was_peers_ = sent != nullptr && std::holds_alternative<Peers>(sent->message);
    if (was_peers_) peers.push_back({sent->connection, std::get<Peers>(sent->message).endpoints});
    if (sent != nullptr && std::holds_alternative<Heartbeat>(sent->message))
      heartbeats.push_back({sent->connection, std::get<Heartbeat>(sent->message)});
  }

  bool was_peers_ = false;  // the last action
};

}  // namespace p2p::peer
