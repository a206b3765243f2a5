// Many contents, few owners: what they share, and what they do not.
#include "node/owner_connections.h"

#include <catch2/catch.hpp>
#include <deque>
#include <set>

#include "net/log.h"
#include "node/announce_client.h"
#include "node/node.h"

using namespace p2p;
using namespace p2p::net;
using namespace p2p::node;

namespace {

using std::chrono::milliseconds;

const Endpoint kAnyPort = *Endpoint::parse("127.0.0.1:0");

SwarmId swarm_number(std::size_t number) {
  SwarmId swarm;
  put_u64(swarm.bytes.data(), number + 1);
  return swarm;
}

// An owner with the limits that a tracker has for other hosts.
struct Tracker {
  Node node;

  Tracker(Loop& loop, const Secret& psk, const Endpoint& where = kAnyPort,
          tracker::OwnerConfig owner = {})
      : node(loop, config(psk)) {
    REQUIRE(node.transport().listen(where).has_value());
    owner.limits_loopback = true;
    node.answer_announces(owner);
  }
  static TransportConfig config(const Secret& psk) {
    TransportConfig config;
    config.accepted_psks = {psk};
    config.lanes = 0;
    config.limits_loopback = true;
    return config;
  }
  Endpoint where() { return node.transport().local(); }
  std::size_t entries() { return node.owner_service()->owner().table().entry_count(); }
  std::size_t connections() { return node.transport().open_connections(); }
  const tracker::OwnerStats& stats() { return node.owner_service()->owner().stats(); }
};

// A host with contents that are announced.
struct Host {
  Loop& loop;
  Transport transport;
  OwnerConnections owners;
  struct Content {
    std::size_t found = 0;
    std::optional<AnnounceClient> client;
  };
  std::deque<Content> contents;

  explicit Host(Loop& on, std::size_t max_connections = 100)
      : loop(on),
        transport(on, short_messages(), [this](const Event& event) { on_event(event); }),
        owners(on, transport, Random(1), max_connections) {}

  static TransportConfig short_messages() {
    TransportConfig config;
    config.lanes = 0;
    return config;
  }
  void on_event(const Event& event) {
    if (!owners.owns(event.connection)) return;
    if (const auto* opened = std::get_if<net::Opened>(&event.what))
      owners.on_opened(event.connection, *opened);
    if (const auto* received = std::get_if<Received>(&event.what))
      owners.on_message(event.connection, std::get<tracker::Message>(received->message));
    if (const auto* closed = std::get_if<Closed>(&event.what))
      owners.on_closed(event.connection, closed->why);
  }
  Content& announce(std::size_t swarm, const std::vector<OwnerAddress>& at, bool wants = false) {
    Content& content = contents.emplace_back();
    tracker::AnnouncerConfig config;
    config.swarm = swarm_number(swarm);
    config.listen_port = 4000;
    content.client.emplace(loop, owners, at, config, Random(swarm),
                           [&content](const auto& peers) { content.found += peers.size(); });
    content.client->set_progress(wants ? 0 : tracker::kFullPermille, !wants);
    content.client->set_wanted(wants ? kMaxPeersInMessage : 0, false);
    return content;
  }
};

struct Fixture {
  Loop loop;
  Secret psk = Secret::random();

  Fixture() {
    init_crypto();
    set_log_level(LogLevel::kError);
  }
  // The ctest timeout is the limit.
  void run_until(const std::function<bool()>& done) {
    Timer look(loop, [&] { done() ? loop.stop() : look_again(); });
    look_ = &look;
    look_again();
    loop.run();
  }
  void run_for(Duration time) {
    const Time end = Loop::now() + time;
    run_until([&] { return Loop::now() >= end; });
  }
  OwnerAddress address(Tracker& tracker) { return address(tracker.where()); }
  OwnerAddress address(const Endpoint& where) {
    return {{where.address.to_string(), where.port}, psk};
  }

 private:
  void look_again() { look_->arm(Loop::now() + milliseconds(5)); }
  Timer* look_ = nullptr;
};

}  // namespace

TEST_CASE_METHOD(Fixture, "20,000 contents are announced over 20 connections, none refused") {
#ifdef __SANITIZE_THREAD__  // on a shared core, the responses to so many would time out
  constexpr std::size_t kContents = kMaxHostedSwarms / 10, kConnections = 2;
#else
  constexpr std::size_t kContents = kMaxHostedSwarms, kConnections = 20;
#endif
  Tracker tracker(loop, psk);
  Host host(loop);
  for (std::size_t i = 0; i < kContents; ++i) host.announce(i, {address(tracker)}, i % 2 == 0);
  run_until([&] { return tracker.entries() == kContents; });
  CHECK(tracker.connections() == kConnections);
  CHECK(tracker.stats().refusals == 0);
  // And they leave as quickly, all of them heard.
  for (Host::Content& content : host.contents) content.client->stop();
  run_until([&] { return tracker.connections() == 0; });
  CHECK(tracker.entries() == 0);
}

TEST_CASE_METHOD(Fixture, "each content hears of its own peers, and news of them") {
  Tracker tracker(loop, psk);
  Host host(loop), other(loop);
  Host::Content& one = host.announce(1, {address(tracker)}, true);
  Host::Content& two = host.announce(2, {address(tracker)}, true);
  run_until([&] { return tracker.entries() == 2; });
  other.announce(2, {address(tracker)});
  run_until([&] { return two.found == 1; });
  other.announce(1, {address(tracker)});
  run_until([&] { return one.found == 1; });
  CHECK(two.found == 1);
}

TEST_CASE_METHOD(Fixture, "one content that an owner refuses does not end the others") {
  tracker::OwnerConfig of_one;
  of_one.own_swarms_only = true;
  Tracker seeder(loop, psk, kAnyPort, of_one);
  seeder.node.owner_service()->set_self(swarm_number(1), {seeder.where()}, true, "");
  Host host(loop);
  Host::Content& refused = host.announce(2, {address(seeder)}, true);
  Host::Content& served = host.announce(1, {address(seeder)}, true);
  run_until([&] { return served.found == 1 && !refused.client->failures().front().empty(); });
  CHECK(refused.client->failures().front().find("not served here") != std::string::npos);
  CHECK(served.client->failures().front().empty());
  CHECK(seeder.connections() == 1);
  refused.client->stop();
  run_for(milliseconds(50));
  CHECK(seeder.connections() == 1);
}

TEST_CASE_METHOD(Fixture, "many contents that an owner refuses do not use up its patience") {
  tracker::OwnerConfig of_one;
  of_one.own_swarms_only = true;
  Tracker seeder(loop, psk, kAnyPort, of_one);
  seeder.node.owner_service()->set_self(swarm_number(0), {seeder.where()}, true, "");
  Host host(loop);
  Host::Content& served = host.announce(0, {address(seeder)}, true);
  for (std::size_t i = 1; i < 200; ++i) host.announce(i, {address(seeder)}, true);
  run_until([&] { return served.found == 1 && seeder.stats().refusals >= 10; });
  run_for(milliseconds(200));
  // It would have left who announces 100 of them at once.
  CHECK(seeder.connections() == 1);
  CHECK(seeder.stats().announces[1] < 50);
  CHECK(served.client->failures().front().empty());
  // The others come in their turn.
  const std::uint64_t so_far = seeder.stats().refusals;
  run_until([&] { return seeder.stats().refusals > so_far; });
  CHECK(seeder.connections() == 1);
}

TEST_CASE_METHOD(Fixture, "a host with another address is announced anew at once") {
  Tracker tracker(loop, psk);
  Host host(loop);
  host.announce(1, {address(tracker)});
  run_until([&] { return tracker.entries() == 1; });
  const auto started = static_cast<std::size_t>(tracker::Event::kStarted);
  const std::uint64_t before = tracker.stats().announces[started];
  // Its connections stand, as far as the system says.
  host.owners.on_moved(false);
  run_for(milliseconds(50));
  CHECK(tracker.stats().announces[started] == before);
  const Time moved = Loop::now();
  host.owners.on_moved(true);
  run_until([&] { return tracker.stats().announces[started] > before; });
  CHECK(Loop::now() - moved < std::chrono::seconds(5));
}

TEST_CASE_METHOD(Fixture, "an owner that comes back is told of all contents over one connection") {
  std::optional<Tracker> tracker(std::in_place, loop, psk);
  const Endpoint where = tracker->where();
  Host host(loop);
  for (std::size_t i = 0; i < 100; ++i) host.announce(i, {address(where)});
  run_until([&] { return tracker->entries() == 100; });
  tracker.reset();
  run_until([&] { return host.contents.back().client->failures().front() != ""; });
  tracker.emplace(loop, psk, where);
  run_until([&] { return tracker->entries() == 100; });
  CHECK(tracker->connections() == 1);
  CHECK(tracker->node.transport().turned_away().by_rate == 0);
}

TEST_CASE_METHOD(Fixture,
                 "who comes while an owner is down hears so at once, and soon of its return") {
  std::optional<Tracker> tracker(std::in_place, loop, psk);
  const Endpoint where = tracker->where();
  tracker.reset();
  Host host(loop);
  host.announce(1, {address(where)});
  run_until([&] { return host.contents.front().client->all_failed(); });
  Host::Content& late = host.announce(2, {address(where)});
  run_for(milliseconds(20));
  CHECK(late.client->all_failed());
  tracker.emplace(loop, psk, where);
  run_until([&] { return tracker->entries() == 2; });
  CHECK(tracker->connections() == 1);
}

TEST_CASE_METHOD(Fixture, "another secret counts from the next connection on") {
  std::optional<Tracker> tracker(std::in_place, loop, psk);
  const Endpoint where = tracker->where();
  Host host(loop);
  Host::Content& content = host.announce(1, {address(where)});
  run_until([&] { return tracker->entries() == 1; });
  const Secret fresh = Secret::random();
  content.client->set_psk(fresh);
  run_for(milliseconds(50));
  CHECK(tracker->connections() == 1);
  CHECK(tracker->stats().announces[1] == 1);
  tracker.reset();
  tracker.emplace(loop, fresh, where);
  run_until([&] { return tracker->entries() == 1; });
  CHECK_FALSE(content.client->any_refused());
}

TEST_CASE_METHOD(Fixture, "who was refused for its secret is let in with another one") {
  const Secret fresh = Secret::random();
  Tracker tracker(loop, fresh);
  Host host(loop);
  Host::Content& content = host.announce(1, {address(tracker)});
  run_until([&] { return content.client->any_refused(); });
  content.client->set_psk(fresh);
  run_until([&] { return tracker.entries() == 1; });
}

TEST_CASE_METHOD(Fixture, "two lists that name the same owner do not speak for each other") {
  Tracker tracker(loop, psk);
  Host host(loop);
  Host::Content& one = host.announce(1, {address(tracker)});
  host.announce(1, {address(tracker)});
  run_until([&] { return tracker.connections() == 2; });
  one.client->stop();
  run_until([&] { return tracker.connections() == 1; });
  CHECK(tracker.entries() == 1);
}

TEST_CASE_METHOD(Fixture, "where connections are few the owners of most contents have them") {
  Tracker small(loop, psk), large(loop, psk);
  Host host(loop, 1);
  Host::Content& alone = host.announce(1, {address(small)});
  run_until([&] { return small.entries() == 1; });
  host.announce(2, {address(large)});
  host.announce(3, {address(large)});
  run_until([&] { return large.entries() == 2; });
  run_until([&] { return small.connections() == 0; });
  CHECK_FALSE(alone.client->failures().front().empty());
}
