#include "replica/planner.h"

#include <catch2/catch.hpp>

#include "tests/replica/samples.h"

using namespace p2p;
using namespace p2p::replica;
using namespace p2p::replica::test;
using namespace std::chrono_literals;

namespace {

using Sessions = std::set<SessionId>;

// Host n has session n.
struct TestPlanner {
  static constexpr SessionId kCommand = 1'000'000;

  void send(SessionId session, const Message& message) {
    REQUIRE(planner.on_message(session, message, clock));
  }
  void join(SessionId session, const Hello& host, const std::vector<Report>& reports = {}) {
    send(session, host);
    for (const Report& report : reports) send(session, report);
    send(session, Synced());
    up.insert(session);
  }
  void leave(SessionId session) {
    planner.on_closed(session, clock);
    up.erase(session);
  }
  // Returns the sessions that got this verdict meanwhile.
  Sessions run(Duration time, Verdict verdict = Verdict::kKeep) {
    Sessions ordered;
    const Time until = clock.now + time;
    do {
      clock.now += 500ms;
      clock.unix_ms += 500;
      for (const SessionId session : up) REQUIRE(planner.on_message(session, Ping(), clock));
      while (planner.next_timeout() <= clock.now) planner.on_timeout(clock);
      for (const SessionId session : planner.take_ready())
        while (const auto message = planner.poll(session))
          if (const auto* order = std::get_if<Order>(&*message)) {
            if (order->verdict == verdict) ordered.insert(session);
            if (order->verifies) verifying.insert(session);
            checks += order->verifies;
          }
    } while (clock.now < until);
    return ordered;
  }
  Sessions place(const RequestPtr& request) {
    send(kCommand, Submit{request});
    const Sessions holders = run({});
    for (const SessionId holder : holders) send(holder, Report{request, CopyState::kComplete});
    return holders;
  }
  std::optional<Tally> tally(const RequestId& id) {
    send(kCommand, Query{Query::Kind::kById, id});
    std::optional<Tally> found;
    while (const auto message = planner.poll(kCommand))
      if (const auto* each = std::get_if<Tally>(&*message)) found = *each;
    return found;
  }

  Clock clock{{}, 1'000'000};
  Planner planner{clock};
  Sessions up, verifying;
  int checks = 0;
};

}  // namespace

TEST_CASE(
    "a copy is replaced after the grace time, and released only when the new one is complete") {
  TestPlanner test;
  for (SessionId host = 1; host <= 4; ++host) test.join(host, hello(host));
  const RequestPtr request = shared(content_request(1, 3));
  const SessionId victim = *test.place(request).begin();
  test.leave(victim);
  CHECK(test.run(kDefaultGrace - 1s).empty());
  CHECK(test.tally(request->id)->shortage == Shortage::kPending);
  const Sessions heir = test.run(2s);
  REQUIRE(heir.size() == 1);
  test.join(victim, hello(victim), {{request, CopyState::kComplete}});
  CHECK(test.run(1s, Verdict::kRelease) == heir);
}

TEST_CASE("a copy moves to a new zone, and the old one stays meanwhile") {
  TestPlanner test;
  for (SessionId host = 1; host <= 2; ++host) test.join(host, hello(host, "a"));
  const RequestPtr request = shared(content_request(1, 2));
  test.place(request);
  test.join(3, hello(3, "a"));
  CHECK(test.run(1s).empty());
  test.join(4, hello(4, "b"));
  CHECK(test.run(1s) == Sessions{4});
  CHECK(test.run(1min, Verdict::kRelease).empty());
  test.send(4, Report{request, CopyState::kComplete});
  CHECK(test.run(1s, Verdict::kRelease).empty());
  REQUIRE(test.verifying.size() == 2);
  for (const SessionId host : Sessions(test.verifying)) {
    CHECK(test.run(1s, Verdict::kRelease).empty());
    test.send(host, Report{request, CopyState::kComplete, "", false, true});
  }
  CHECK(test.run(1s, Verdict::kRelease).size() == 1);
}

TEST_CASE("the grace time shrinks as copies go") {
  TestPlanner test;
  for (SessionId host = 1; host <= 9; ++host) test.join(host, hello(host));
  const auto [copies, lost, grace] =
      GENERATE(table<std::uint32_t, std::size_t, Duration>({{4, 1, kDefaultGrace},
                                                            {4, 2, kDefaultGrace / 2},
                                                            {4, 3, kQuickRestart},
                                                            {3, 2, kQuickRestart},
                                                            {2, 1, kQuickRestart}}));
  Sessions holders = test.place(shared(content_request(1, copies)));
  for (std::size_t i = 0; i < lost; ++i) test.leave(holders.extract(holders.begin()).value());
  CHECK(test.run(grace - 1s).empty());
  CHECK(test.run(2s).size() == lost);
}

TEST_CASE("hosts that move on to other planners cause no repair") {
  TestPlanner test;
  for (SessionId host = 1; host <= 9; ++host) test.join(host, hello(host));
  Sessions holders = test.place(shared(content_request(1, 3)));
  holders.erase(holders.begin());
  for (const SessionId host : holders) {
    test.planner.on_closed(host, test.clock, true);
    test.up.erase(host);
  }
  CHECK(test.run(kDefaultGrace - 1s).empty());
}

TEST_CASE("a stopping host hands over only a last copy, and has the only other one rehashed") {
  TestPlanner test;
  for (SessionId host = 1; host <= 5; ++host) test.join(host, hello(host));
  const std::uint32_t copies = GENERATE(1, 2, 3);
  const Sessions holders = test.place(shared(content_request(1, copies)));
  const SessionId holder = *holders.begin();
  Hello stopping = hello(holder);
  stopping.role = Role::kStopping;
  test.send(holder, stopping);
  const Sessions ordered = test.run(1s);
  CHECK(test.verifying.size() == (copies == 2 ? 1 : 0));
  CHECK(std::ranges::count_if(ordered, [&](SessionId host) { return !holders.contains(host); }) ==
        (copies == 1 ? 1 : 0));
}

TEST_CASE("a stopping host with many small copies has only some of them rehashed") {
  TestPlanner test;
  for (SessionId host : {1, 2}) test.join(host, hello(host));
  for (std::uint8_t number = 1; number <= 100; ++number)
    test.place(shared(content_request(number, 2, 1)));
  Hello stopping = hello(1);
  stopping.role = Role::kStopping;
  test.send(1, stopping);
  test.run(1s);
  CHECK(test.checks == 64);
}

TEST_CASE("a copy goes to a host that keeps its disk reserve, or else to one where it fits") {
  TestPlanner test;
  for (SessionId host = 1; host <= 9; ++host) {
    test.join(host, hello(host));
    test.send(host, Health{0, host >= 8 ? 1000u : 0u, host == 9 ? 1000u : 0u});
  }
  CHECK(test.place(shared(content_request(1, 1))) == Sessions{9});
  CHECK(test.place(shared(content_request(2, 2))) == Sessions{8, 9});
}

TEST_CASE("the requests of two owners share their copies") {
  TestPlanner test;
  for (SessionId host = 1; host <= 2; ++host) test.join(host, hello(host));
  Request request = content_request(1, 2);
  test.place(shared(request));
  for (SessionId host = 3; host <= 30; ++host) test.join(host, hello(host));
  request.id = request_id(*request.content(), "prod");
  CHECK(test.place(shared(request)) == Sessions{1, 2});
}

TEST_CASE("a purge goes to each host that connects, until any owner asks for the content again") {
  TestPlanner test;
  Request request = content_request(1, 1), purge = request.withdrawn();
  purge.purges = true;
  test.send(TestPlanner::kCommand, Submit{shared(purge)});
  Hello cache = hello(1, "", 0);
  cache.role = Role::kCache;
  test.join(1, cache);
  CHECK(test.run(1s, Verdict::kNone) == Sessions{1});
  request.id = request_id(*request.content(), "prod");
  test.send(TestPlanner::kCommand, Submit{shared(request)});
  CHECK_FALSE(test.tally(purge.id)->request->purges);
}

TEST_CASE("a planner lists a limited number of hosts that are gone, for a limited time") {
  TestPlanner test;
  for (SessionId host = 0; host <= kMaxGoneHosts; ++host) {
    test.join(host, hello(host));
    test.leave(host);
  }
  test.run(kDefaultGrace + 1s);
  CHECK(test.planner.hosts().size() == kMaxGoneHosts);
  test.clock.now += kGoneHostLife;
  test.planner.on_timeout(test.clock);
  CHECK(test.planner.hosts().empty());
}

TEST_CASE("clones are different hosts, and a restarted host is the same") {
  TestPlanner test;
  Hello clone = hello(1);
  test.join(1, clone);
  ++clone.instance;
  test.join(2, clone);
  const RequestPtr request = shared(content_request(1, 2));
  CHECK(test.place(request) == Sessions{1, 2});
  test.leave(2);
  ++clone.instance;
  test.join(3, clone);  // with an empty store
  CHECK(test.run(1s) == Sessions{3});
}

TEST_CASE("a planner that was paused does not take its hosts for dead") {
  TestPlanner test;
  for (SessionId host = 1; host <= 4; ++host) test.join(host, hello(host));
  test.place(shared(content_request(1, 2)));
  test.clock.now += 1h;
  test.planner.on_timeout(test.clock);
  CHECK(test.run(1s).empty());
}

TEST_CASE("a new planner is settled once the hosts that its agents remember are back") {
  TestPlanner test;
  CHECK_FALSE(test.planner.overview().is_settled);
  Hello first = hello(1);
  first.known_hosts = 2;
  test.join(1, first);
  CHECK_FALSE(test.planner.overview().is_settled);
  SECTION("the other returns") { test.join(2, hello(2)); }
  SECTION("it does not") { test.run(kAgentReturnTime); }
  CHECK(test.planner.overview().is_settled);
}

TEST_CASE("only one host at a time searches for lost data") {
  TestPlanner test;
  for (SessionId host = 1; host <= 9; ++host) test.join(host, hello(host));
  const RequestPtr request = shared(content_request(1, 3));
  test.send(TestPlanner::kCommand, Submit{request});
  for (const SessionId host : test.run({}))
    test.send(host, Report{request, CopyState::kNoSource, "no peer"});
  const Sessions searching = test.run(5s);
  REQUIRE(searching.size() == 1);
  CHECK(test.tally(request->id)->shortage == Shortage::kNoSource);
  test.send(*searching.begin(), Report{request, CopyState::kComplete});
  CHECK(test.run(1s).size() == 2);
}

TEST_CASE("hosts that have found no source are not reported as lacking space") {
  TestPlanner test;
  for (SessionId host = 1; host <= 3; ++host) test.join(host, hello(host));
  const RequestPtr request = shared(content_request(1, GENERATE(3u, kAllHosts)));
  const auto shortage = [&] { return test.tally(request->id)->shortage; };
  test.send(TestPlanner::kCommand, Submit{request});
  test.run(30s);

  test.send(1, Report{request, CopyState::kNoSource, "timed out"});
  CHECK(shortage() == Shortage::kPending);
  test.send(2, Report{request, CopyState::kComplete});
  CHECK(shortage() == Shortage::kPending);

  SECTION("the others finish") {
    test.send(3, Report{request, CopyState::kComplete});
    CHECK(shortage() == Shortage::kNoSource);
    CHECK_THAT(test.tally(request->id)->reason,
               Catch::Contains("host1 (10.0.0.1:7947): timed out"));
    test.send(1, Report{request, CopyState::kNone});
    CHECK(test.run(1s) == Sessions{1});
    CHECK(shortage() == Shortage::kPending);
  }
  SECTION("another host's disk is full") {
    test.send(3, Report{request, CopyState::kFailed, "no space left"});
    CHECK(shortage() == Shortage::kNoSpace);
  }
}

TEST_CASE("a request has a source while fetches outlast those that a full source turned away") {
  TestPlanner test;
  for (SessionId host = 1; host <= 6; ++host) test.join(host, hello(host));
  const RequestPtr request = shared(content_request(1, GENERATE(6u, kAllHosts)));
  const auto shortage = [&] { return test.tally(request->id)->shortage; };
  const auto time_out = [&](SessionId host) {
    test.send(host, Report{request, CopyState::kNoSource, "timed out"});
  };
  test.send(TestPlanner::kCommand, Submit{request});
  test.run(30s);

  for (SessionId host = 1; host <= 4; ++host) time_out(host);
  CHECK(test.run(1min, Verdict::kRelease).empty());
  CHECK(shortage() == Shortage::kPending);
  test.send(1, Report{request, CopyState::kNone});
  CHECK(shortage() == Shortage::kPending);

  time_out(5);
  time_out(6);
  CHECK(test.run(1s) == Sessions{1});
  CHECK(shortage() == Shortage::kNoSource);
}

TEST_CASE("a planner limits its requests, withdrawals and hosts") {
  TestPlanner test;
  const auto submit = [&](const Request& request) {
    (void)test.planner.on_message(TestPlanner::kCommand, Submit{shared(request)}, test.clock);
  };
  for (std::uint64_t i = 0; i <= kMaxRequests; ++i) submit(content_request(i, 1));
  CHECK(test.planner.request_count() == kMaxRequests);
  CHECK_FALSE(test.tally(content_request(kMaxRequests, 1).id));
  // Most are of unknown requests, since withdrawing a known one scans all others.
  const auto withdraw = [&](std::uint64_t i) {
    submit(content_request(i < 100 ? i : kMaxRequests + i, 1, 0, 1 + i).withdrawn());
  };
  for (std::uint64_t i = 0; i < kMaxWithdrawals; ++i) withdraw(i);
  CHECK(test.tally(content_request(0, 1).id));
  withdraw(kMaxWithdrawals);
  CHECK_FALSE(test.tally(content_request(0, 1).id));
  CHECK(test.tally(content_request(1, 1).id));

  Planner empty(test.clock);
  std::size_t accepted = 0;
  for (SessionId host = 0; host <= kMaxHosts; ++host)
    accepted += empty.on_message(host, hello(host), test.clock).has_value();
  CHECK(accepted == kMaxHosts);
}

TEST_CASE("a session that breaks the order of messages is closed") {
  TestPlanner test;
  CHECK_FALSE(test.planner.on_message(1, Ping(), test.clock));
  test.join(2, hello(2));
  CHECK_FALSE(test.planner.on_message(2, Pong(), test.clock));
  CHECK(test.planner.overview().hosts == 0);
  test.send(3, Query());
  CHECK_FALSE(test.planner.on_message(3, Query(), test.clock));
}

TEST_CASE("a planner keeps to a holder's limit of replicas") {
  TestPlanner test;
  Hello limited = hello(1);
  limited.max_replicas = 3;
  std::vector<Report> copies(limited.max_replicas);
  for (std::size_t i = 0; i < copies.size(); ++i)
    copies[i] = {shared(content_request(i, 1, 0)), CopyState::kComplete};
  test.join(1, limited, copies);

  const RequestPtr next = shared(content_request(copies.size(), 1, 0));
  CHECK(test.place(next).empty());
  CHECK_THAT(test.tally(next->id)->reason, Catch::Contains("limit of 3 replicas"));
}

TEST_CASE("requests that lack only witnesses are planned again for a new host, not for new space") {
  TestPlanner test;
  test.join(1, hello(1));
  for (std::uint64_t i = 0; i < 100; ++i) test.place(shared(content_request(i, 1, 0)));
  test.run(1s);

  test.send(1, Health());
  test.clock.now += 1s;
  test.planner.on_timeout(test.clock);
  CHECK(test.planner.next_timeout() > test.clock.now);

  test.join(2, hello(2));
  CHECK(test.run(1s, Verdict::kNone) == Sessions{2});
}
