#include "tracker/name_table.h"

#include <catch2/catch.hpp>

#include "tests/tracker/support.h"
#include "tracker/follower_state.h"
#include "tracker/owner.h"

using namespace p2p;
using namespace p2p::tracker;
using namespace p2p::tracker::test;
using namespace std::chrono_literals;

namespace {

struct Publisher {
  Signer root = Signer::random();
  Secret secret = Secret::random();
  NameKey name = NameKey::of(root.id(), "app", secret);

  Bytes say(std::uint64_t number, std::uint64_t serial = 1) const {
    return SignedRecord::sign(Appointment::make(root, root.id(), serial), root, name, number,
                              secret, {})
        .encode();
  }
};

std::set<PeerId> reporters(const NameTable& names, const SwarmId& name, bool only_first = false) {
  std::set<PeerId> found;
  for (ReportsRequest request{name, {}, only_first};; request.after = *found.rbegin()) {
    const Reports page = names.reports(request, Time());
    if (page.reports.empty()) return found;
    for (const Reports::Entry& entry : page.reports) found.insert(entry.follower);
  }
}

}  // namespace

TEST_CASE("the latest record of a name stays, whoever says an older or a false one") {
  const Publisher publisher;
  const SwarmId name = publisher.name.swarm();
  NameTable names;
  const Bytes second = publisher.say(2), third = publisher.say(3), later_key = publisher.say(1, 2);
  CHECK(names.hear(name, {}, 1, {}, Time()) == NameTable::Heard::kNothing);
  CHECK(names.hear(name, second, 2, {}, Time()) == NameTable::Heard::kNews);
  CHECK(names.hear(name, third, 1, {}, Time()) == NameTable::Heard::kNews);
  CHECK(names.hear(name, second, 2, {}, Time()) == NameTable::Heard::kNothing);
  CHECK(names.signed_record(name) == third);
  CHECK(names.hear(name, later_key, 2, {}, Time()) == NameTable::Heard::kNews);
  CHECK(names.hear(name, Publisher().say(9), 3, {}, Time()) == NameTable::Heard::kFalse);
  Bytes harmed = publisher.say(9, 3);
  harmed.back() ^= 1;
  CHECK(names.hear(name, harmed, 3, {}, Time()) == NameTable::Heard::kFalse);
  CHECK(names.signed_record(name) == later_key);
  CHECK(names.followers(name) == std::set<ConnectionId>{1, 2});
  names.leave(name, 1, peer_id(1));
  names.leave(name, 2, peer_id(2));
  CHECK(names.signed_record(name) == later_key);
}

TEST_CASE(
    "a name that nobody follows frees space for another, one that somebody follows does not") {
  NameTable names;
  const auto id = [](std::size_t number) {
    SwarmId swarm;
    put_u64(swarm.bytes.data(), number);
    return swarm;
  };
  for (std::size_t i = 0; i < kMaxNames; ++i) names.hear(id(i), {}, i, {}, Time());
  const Publisher publisher;
  CHECK(names.hear(publisher.name.swarm(), publisher.say(1), 1, {}, Time()) ==
        NameTable::Heard::kFull);
  names.leave(id(5), 5, peer_id(5));
  CHECK(names.hear(publisher.name.swarm(), publisher.say(1), 1, {}, Time()) ==
        NameTable::Heard::kNews);
  names.leave(publisher.name.swarm(), 1, peer_id(1));
  CHECK(names.hear(id(5), {}, 5, {}, Time()) == NameTable::Heard::kNothing);
  CHECK(names.signed_record(publisher.name.swarm()).empty());
  CHECK(names.size() == kMaxNames);
}

TEST_CASE("one address is the first to follow so many names, and others follow theirs") {
  NameTable names;
  const auto one = IpAddress::parse("192.0.2.1"), other = IpAddress::parse("192.0.2.2");
  for (std::uint64_t i = 0; i < kMaxNamesOfAddress; ++i)
    CHECK(names.hear(Publisher().name.swarm(), {}, i, *one, Time()) == NameTable::Heard::kNothing);
  const SwarmId name = Publisher().name.swarm();
  CHECK(names.hear(name, {}, 1, *one, Time()) == NameTable::Heard::kFull);
  CHECK(names.hear(name, {}, 2, *other, Time()) == NameTable::Heard::kNothing);
  CHECK(names.hear(name, {}, 1, *one, Time()) == NameTable::Heard::kNothing);
  CHECK(names.follower_count() == kMaxNamesOfAddress + 2);
  names.leave(name, 1, peer_id(1));
  names.leave(name, 2, peer_id(2));
  CHECK(names.follower_count() == kMaxNamesOfAddress);
  CHECK_FALSE(names.contains(name));
}

TEST_CASE("reports are told in order, those of the canary stage also alone") {
  const SwarmId name = Publisher().name.swarm();
  NameTable names;
  names.hear(name, {}, 1, {}, Time());
  for (std::uint64_t i = 1; i <= 10; ++i)
    names.report(name, peer_id(i), {i % 2 == 0, Bytes(1, static_cast<std::uint8_t>(i))}, {},
                 Time());
  names.report(name, peer_id(4), {false, Bytes(1, 40)}, {},
               Time());  // of the next release it is not
  for (const bool only_first : {false, true}) {
    std::map<PeerId, Bytes> told;
    ReportsRequest request{name, {}, only_first};
    for (;;) {
      const Reports page = names.reports(request, Time());
      for (const Reports::Entry& entry : page.reports)
        CHECK(told.emplace(entry.follower, entry.sealed).second);
      if (page.reports.size() < kReportsInMessage) break;
      request.after = page.reports.back().follower;
    }
    CHECK(told.size() == (only_first ? 4 : 10));
    CHECK(told.contains(peer_id(4)) == !only_first);
  }
}

TEST_CASE("followers of a name hear of its next record at once, and a newcomer of the last") {
  const Publisher publisher;
  const SwarmId name = publisher.name.swarm();
  Owner owner({}, Random(1), Time());
  const auto announce = [&](ConnectionId from, Bytes signed_record) {
    Announce message;
    message.swarm = name;
    message.event = Event::kStarted;
    message.word = std::move(signed_record);
    owner.on_message(from, message, Time());
    std::map<ConnectionId, Bytes> told;
    while (const auto action = owner.poll_action())
      if (const auto* sent = std::get_if<SendMessage>(&*action))
        told[sent->connection] = std::get<Handout>(sent->message).word.value();
    return told;
  };
  for (ConnectionId id : {1, 2, 3, 4})
    owner.on_connected(id, peer_id(static_cast<std::uint32_t>(id)), host(1), Time());
  const Bytes first = publisher.say(1), second = publisher.say(2);
  using Told = std::map<ConnectionId, Bytes>;
  CHECK(announce(1, {}) == Told{{1, {}}});
  CHECK(announce(2, first) == Told{{1, first}, {2, {}}});
  CHECK(announce(3, {}) == Told{{3, first}});
  CHECK(announce(2, second) == Told{{1, second}, {2, {}}, {3, second}});
  CHECK(announce(3, first) == Told{{3, second}});
  owner.on_disconnected(1, Time());
  CHECK(announce(4, publisher.say(3)).size() == 3);
}

TEST_CASE("a record from the store counts as any other, for names that are known here alone") {
  const Publisher publisher;
  const SwarmId name = publisher.name.swarm();
  NameTable names;
  const Bytes first = publisher.say(1), second = publisher.say(2);
  CHECK(names.hear_stored(name, second, Time()) == NameTable::Heard::kNothing);
  CHECK_FALSE(names.contains(name));
  names.hear(name, first, 1, {}, Time());
  CHECK(names.hear_stored(name, Publisher().say(9), Time()) == NameTable::Heard::kFalse);
  CHECK(names.hear_stored(name, second, Time()) == NameTable::Heard::kNews);
  CHECK(names.hear_stored(name, first, Time()) == NameTable::Heard::kNothing);
  CHECK(names.signed_record(name) == second);
}

TEST_CASE(
    "owners that share a store read a name with its first follower, and repair older records") {
  const Publisher publisher;
  const SwarmId name = publisher.name.swarm();
  OwnerConfig config;
  config.share = true;
  Owner owner(config, Random(1), Time());
  const auto announce = [&](ConnectionId id, const Bytes& signed_record) {
    owner.on_connected(id, peer_id(id), *IpAddress::parse("192.0.2.1"), Time());
    Announce message;
    message.swarm = name;
    message.event = Event::kStarted;
    message.word = signed_record;
    owner.on_message(id, message, Time());
  };
  // What is asked of the store, written to it, and told to followers unasked.
  const auto done = [&] {
    std::array<std::size_t, 3> counts{};
    while (const auto action = owner.poll_action()) {
      counts[0] += std::holds_alternative<StoreReadWord>(*action);
      counts[1] += std::holds_alternative<StoreWord>(*action);
      const auto* send = std::get_if<SendMessage>(&*action);
      const auto* told = send ? std::get_if<Handout>(&send->message) : nullptr;
      counts[2] += told && told->interval == Duration::zero();
    }
    return counts;
  };
  using Counts = std::array<std::size_t, 3>;
  announce(1, {});
  CHECK(done() == Counts{1, 0, 0});
  owner.on_stored_word(name, {}, Time());
  CHECK(done() == Counts{0, 0, 0});
  announce(2, publisher.say(2));
  CHECK(done() == Counts{0, 1, 1});
  owner.on_stored_word(name, publisher.say(1), Time());
  CHECK(done() == Counts{0, 1, 0});
  owner.on_stored_word(name, publisher.say(3), Time());
  CHECK(done() == Counts{0, 0, 2});
}

TEST_CASE("the reports of one address are capped over all names, and displace only its own") {
  NameTable names;
  for (std::uint64_t name = 0; name <= 3; ++name) names.hear(swarm_id(name), {}, 1, {}, Time());
  names.report(swarm_id(0), peer_id(1), {true, Bytes(1)}, host(2), Time());
  for (std::uint64_t i = 1; i <= TableLimits().reports_per_address + 100; ++i)
    names.report(swarm_id(1 + i % 3), peer_id(i), {true, Bytes(1)}, host(1), Time());
  std::size_t kept = 0;
  for (std::uint64_t name = 1; name <= 3; ++name) kept += reporters(names, swarm_id(name)).size();
  CHECK(kept == TableLimits().reports_per_address);
  CHECK(reporters(names, swarm_id(0)).size() == 1);
}

TEST_CASE("at the cap of all reports, the one that was heard longest ago frees space") {
  NameTable names(TableLimits{.reports = 3});
  for (std::uint64_t name : {1, 2}) names.hear(swarm_id(name), {}, 1, {}, Time());
  const auto report = [&](std::uint64_t name, std::uint32_t follower) {
    names.report(swarm_id(name), peer_id(follower), {true, Bytes(1), ShownFollower{"app"}},
                 host(follower), Time());
  };
  for (std::uint32_t follower : {1, 2, 3, 1}) report(1, follower);
  report(2, 4);
  CHECK(reporters(names, swarm_id(1), true) == std::set{peer_id(1), peer_id(3)});
  CHECK(names.views(1).at(0).hosts == 2);
  names.leave(swarm_id(2), 1, peer_id(4));  // the name goes, and its reports with it
  report(1, 5);
  CHECK(reporters(names, swarm_id(1)).size() == 3);
}

TEST_CASE("a name that is full of reports takes a new one, and shows only the most used releases") {
  NameTable names;
  names.hear(kSwarm, {}, 1, {}, Time());
  for (std::uint64_t i = 1; i <= kMaxReportsOfName + 1; ++i)
    names.report(kSwarm, peer_id(i), {false, Bytes(1), ShownFollower{"app", i % 2 == 0 ? 2 : i}},
                 {}, Time());
  const auto kept = reporters(names, kSwarm);
  CHECK(kept.size() == kMaxReportsOfName);
  CHECK(kept.contains(peer_id(kMaxReportsOfName + 1)));
  const NameView view = names.views(1).at(0);
  CHECK(view.releases.size() == kMaxShownReleases);
  CHECK(view.releases.contains(2));
}

TEST_CASE("followers are capped for an address and in all, over all connections") {
  OwnerConfig config;
  config.limits.subscriptions = 3;
  config.limits.subscriptions_per_address = 2;
  Owner owner(config, Random(1), Time());
  for (ConnectionId id : {1, 2, 3, 4, 5})
    owner.on_connected(id, peer_id(id), host(id <= 3 ? 1 : 2), Time());
  const auto follows = [&](ConnectionId id) {
    Announce announce = announce_of(kSwarm, Event::kNone, 0, 0);
    announce.word.emplace();
    owner.on_message(id, announce, Time());
    return std::holds_alternative<Handout>(std::get<SendMessage>(drain(owner).at(0)).message);
  };
  CHECK(follows(1));
  CHECK(follows(2));
  CHECK_FALSE(follows(3));
  CHECK(follows(4));
  CHECK_FALSE(follows(5));
  CHECK(follows(1));
  owner.on_disconnected(1, Time());
  CHECK(follows(3));
  owner.on_message(2, announce_of(kSwarm, Event::kStopped, 0, 0), Time());
  CHECK(follows(5));
}

TEST_CASE("a host keeps its turn when it goes, until it returns or is retired") {
  NameTable names;
  names.hear(kSwarm, {}, 9, {}, Time());
  const auto report = [&](std::uint64_t follower, const Turn& turn) {
    names.report(kSwarm, peer_id(follower),
                 {false, Bytes(1), ShownFollower{"app", 1, 0, 0, "web"}, RolloutMark{turn}}, {},
                 Time(), follower);
  };
  const auto status = [&](Time now = {}) {
    return *names.reports({kSwarm, uptime_cursor()}, now, peer_id(2)).status;
  };
  report(1, {Turn::State::kSwitching, 100, 7});
  report(2, {Turn::State::kWaiting, 200, 7, 1});
  names.leave(kSwarm, 1, peer_id(1));
  CHECK(status() == RolloutStatus{1, 1, 1, 0, false});
  CHECK(status(Time() + kReconnectTime).is_settled);
  SECTION("it returns") { report(3, {Turn::State::kNone, 100}); }
  SECTION("it is retired") { names.retire("web", Time()); }
  SECTION("a host with an open connection is retired once it is silent") {
    CHECK(names.retire("web", Time() + kHostSilence).connected == 1);
    CHECK(names.retire("web", Time() + 2 * kHostSilence).removed == 1);
    report(2, {Turn::State::kWaiting, 200, 7, 1});
  }
  SECTION("it was shut down in order") {
    report(1, {Turn::State::kSwitching, 100, 7, Turn::kStopped});
    CHECK(status(Time() + kHostSilence).taken == 1);
    CHECK(status(Time() + kHostSilence + std::chrono::seconds(1)).taken == 0);
    names.leave(kSwarm, 1, peer_id(1));
    names.retire("web", Time());
  }
  SECTION("a fix is published") { report(2, {Turn::State::kWaiting, 200, 8, 2}); }
  CHECK(status().taken == 0);
}

TEST_CASE("the report of a host's earlier run is not passed on") {
  NameTable names;
  names.hear(kSwarm, {}, 9, {}, Time());
  const RolloutMark mark{Turn{Turn::State::kNone, 100}};
  names.report(kSwarm, peer_id(1), {true, Bytes(1), {}, mark}, {}, Time(), 1);
  names.leave(kSwarm, 1, peer_id(1));
  CHECK(names.reports({kSwarm, {}, true}, Time(), {}).reports.size() == 1);
  names.report(kSwarm, peer_id(2), {false, Bytes(2), {}, mark}, {}, Time(), 2);
  CHECK(names.reports({kSwarm, {}, true}, Time(), {}).reports.empty());
  CHECK(reporters(names, kSwarm) == std::set{peer_id(2)});
}

TEST_CASE("a host that freezes in its turn is shown as failed, though its connection is open") {
  NameTable names;
  names.hear(kSwarm, {}, 9, {}, Time());
  const ShownFollower shown{"app", 1, static_cast<std::uint8_t>(FollowerState::kFetching), 0,
                            "web"};
  names.report(kSwarm, peer_id(1),
               {false, Bytes(1), shown, RolloutMark{{Turn::State::kSwitching, 100, 7}}}, {}, Time(),
               1);
  CHECK(names.views(1, Time() + kHostSilence).at(0).failed == 0);
  CHECK(names.views(1, Time() + 2 * kHostSilence).at(0).failed == 1);
}

TEST_CASE("rollout fields survive the wire, and those for the page give way in a full announce") {
  const Reports reports{
      kSwarm, {{peer_id(1), Bytes(3), {5, false}}}, RolloutStatus{1, 2, 3, 4, true}, Bytes(7)};
  CHECK(decode(encode(reports)).value() == Message(reports));
  const std::string name(kMaxShownNameBytes, 'n');
  Announce announce{.swarm = kSwarm, .word = Bytes()};
  announce.report = {
      true, Bytes(kMaxFollowerReportBytes),
      ShownFollower{name, 1, 2, 3, name, ShownRollout{1, 2, 3, 4, true, true, "why"}},
      RolloutMark{{Turn::State::kFailed, UINT64_MAX, UINT32_MAX, UINT32_MAX},
                  UINT64_MAX,
                  UINT32_MAX,
                  UINT32_MAX}};
  CHECK(decode(encode(announce)).value() == Message(announce));
  announce.word = Bytes(kMaxSignedRecordBytes);
  CHECK(std::get<Announce>(decode(encode(announce)).value()).report->mark == announce.report->mark);

  Random random(5);
  announce.word = Bytes();
  announce.report->sealed.resize(1);
  for (int i = 0; i < 4000; ++i) {
    Bytes bytes = encode(i % 2 == 0 ? Message(reports) : Message(announce));
    bytes[random.below(bytes.size())] = static_cast<std::uint8_t>(random.next());
    if (const auto read = decode(bytes)) CHECK(decode(encode(*read)).value() == *read);
  }
}
