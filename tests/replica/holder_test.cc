#include "replica/holder.h"

#include <catch2/catch.hpp>

#include "tests/replica/samples.h"

using namespace p2p;
using namespace p2p::replica;
using namespace p2p::replica::test;
using namespace std::chrono_literals;

namespace {

struct TestHolder {
  explicit TestHolder(std::uint64_t space = 1000) : holder(hello(1, "", space), {}, {}) {
    holder.on_connected(1, {});
    reports();
  }

  void order(const Request& request, Verdict verdict, SessionId session = 1,
             std::uint32_t complete = 1) {
    holder.on_message(session, Order{shared(request), verdict, false, complete}, {});
  }
  // Carries out the actions. Returns the names of the copies that start.
  std::vector<std::string> act() {
    std::vector<std::string> started;
    while (const auto action = holder.poll_action()) {
      if (const auto* start = std::get_if<StartCopy>(&*action))
        started.push_back(start->request->name);
      if (std::holds_alternative<Save>(*action)) holder.on_saved(disk, {});
    }
    return started;
  }
  std::vector<CopyState> reports() {
    std::vector<CopyState> states;
    while (const auto message = holder.poll(1))
      if (const auto* report = std::get_if<Report>(&*message)) states.push_back(report->state);
    return states;
  }

  Holder holder;
  Status disk;
};

}  // namespace

TEST_CASE("a holder reports nothing before it is on disk") {
  TestHolder test;
  test.order(content_request(1, 1), Verdict::kKeep);
  CHECK(test.reports().empty());
  SECTION("the disk works") {
    test.act();
    CHECK(test.reports() == std::vector{CopyState::kFetching});
  }
  SECTION("the disk fails") {
    test.disk = Error{ErrorCode::kDiskFull, "full"};
    test.act();
    CHECK(test.reports() == std::vector{CopyState::kFailed});
    test.holder.on_timeout(Time() + kFirstCopyRetry);
    test.act();
    CHECK(test.reports() == std::vector{CopyState::kNone});
  }
  SECTION("the disk hangs") {
    while (test.holder.poll_action()) {
    }
    test.holder.on_timeout(Time() + 1min);
    CHECK_FALSE(test.holder.poll(1));
  }
}

TEST_CASE("a holder keeps a copy until every planner has released it") {
  TestHolder test;
  const Request request = content_request(1, 1);
  test.holder.on_connected(2, {});
  test.order(request, Verdict::kKeep);
  test.holder.on_complete(request.id);
  test.order(request, Verdict::kRelease);
  SECTION("the other planner does not") {
    test.holder.on_timeout(Time() + 1h);
    CHECK(test.holder.footprint().requests() == 1);
    return;
  }
  SECTION("the other planner agrees") { test.order(request, Verdict::kRelease, 2); }
  SECTION("the other planner is gone") { test.holder.on_closed(2, {}); }
  test.holder.on_timeout(Time() + kMissedPings * ping_interval(kDefaultGrace));
  CHECK(test.holder.footprint().requests() == 1);
  test.holder.on_timeout(Time() + 1min);
  CHECK(test.holder.footprint().requests() == 0);
}

TEST_CASE("no failure makes a holder drop a copy that was complete") {
  TestHolder test;
  const Request request = content_request(1, 1);
  test.order(request, Verdict::kKeep);
  test.act();
  test.holder.on_complete(request.id);
  SECTION("a newer version cannot be saved") {
    test.disk = Error{ErrorCode::kDiskFull, "full"};
    test.order(content_request(1, 2, 100, 2), Verdict::kKeep);
    test.act();
    test.holder.on_complete(request.id);
    CHECK(test.reports() == std::vector{CopyState::kComplete});
  }
  SECTION("its repair finds no source") {
    test.holder.on_damaged(request.id);
    test.holder.on_failed(request.id, {ErrorCode::kUnreachable, "no peer"}, {});
    CHECK(test.act().empty());
    CHECK(test.reports() == std::vector{CopyState::kNoSource});
    test.holder.on_timeout(Time() + kFirstCopyRetry);
    CHECK(test.act().size() == 1);
  }
  CHECK(test.holder.stored().requests.at(0).is_held);
}

TEST_CASE("a holder rehashes a few copies at a time") {
  TestHolder test;
  for (std::size_t i = 0; i <= kChecksAtOnce; ++i) {
    test.order(content_request(i, 1), Verdict::kKeep);
    test.act();
    test.holder.on_complete(content_request(i, 1).id);
  }
  for (std::size_t i = 0; i <= kChecksAtOnce; ++i)
    test.holder.on_message(1, Order{shared(content_request(i, 1)), Verdict::kKeep, false, 1, true},
                           {});
  CHECK(test.act().size() == kChecksAtOnce);
}

TEST_CASE("a holder reports an expiry only when its clock and its uptime agree") {
  TestHolder test;
  Request request = content_request(1, 1, 100, 1'000'000);
  request.expires = 2000;
  const auto has_expired = [&](HostClock clock) {
    test.holder.set_clock(clock);
    test.order(request, Verdict::kNone);
    test.act();
    return std::get<Report>(test.holder.poll(1).value()).has_expired;
  };
  SECTION("it has heard of the request in time") {
    CHECK_FALSE(has_expired({1900, 0}));
    CHECK_FALSE(has_expired({9999, 99}));
    CHECK_FALSE(has_expired({1999, 100}));
    CHECK(has_expired({2000, 100}));
  }
  SECTION("its clock was ahead from the start") {
    CHECK_FALSE(has_expired({9999, 0}));
    CHECK_FALSE(has_expired({9999, 999}));
    CHECK(has_expired({9999, 1000}));
  }
}

TEST_CASE("a late order does not revive a withdrawn request") {
  TestHolder test;
  const Request request = content_request(1, 1);
  test.order(request.withdrawn(), Verdict::kNone);
  test.order(request, Verdict::kKeep);
  CHECK(test.act().empty());
}

TEST_CASE("repairs start a few at a time, those with the fewest copies first") {
  TestHolder test;
  for (std::uint32_t complete = 0; complete < kRepairsAtOnce + 2; ++complete)
    test.order(content_request(complete, 9), Verdict::kKeep, 1, complete);
  CHECK(test.act() == std::vector<std::string>{"content1", "content2", "content3", "content4"});
  test.holder.on_complete(content_request(2, 9).id);
  CHECK(test.act() == std::vector<std::string>{"content5"});
  for (std::size_t i = 0; i <= kUrgentCopiesAtOnce; ++i)
    test.holder.on_message(1, Order{shared(content_request(100 + i, 1, 1)), Verdict::kKeep, true},
                           {});
  CHECK(test.act().size() == kUrgentCopiesAtOnce);
}

TEST_CASE("a holder enforces its own limits, and counts a shared layer once") {
  TestHolder test;
  for (const std::uint64_t own : {1, 2, 3})
    test.order({.id = request_id(std::to_string(own)),
                .copies = 1,
                .items = {layer(0, 800), layer(own, 100)}},
               Verdict::kKeep);
  CHECK(test.holder.footprint().bytes() == 1000);
  CHECK(test.holder.count(CopyState::kFailed) == 1);
  for (std::size_t i = 0; i < kMaxReplicasOfHost; ++i)
    test.order(content_request(i, 1, 0), Verdict::kKeep);
  CHECK(test.holder.footprint().requests() == kMaxReplicasOfHost);
}

TEST_CASE("a holder remembers only the latest withdrawals") {
  TestHolder test;
  for (std::uint64_t i = 0; i <= kMaxWithdrawals; ++i)
    test.order(content_request(i, 1, 0, i).withdrawn(), Verdict::kNone);
  test.act();
  const auto stored = test.holder.stored().requests;
  CHECK(stored.size() == kMaxWithdrawals);
  CHECK(std::ranges::none_of(stored,
                             [](const auto& each) { return each.request->name == "content0"; }));
  CHECK(test.reports().size() == kMaxWithdrawals);
}

TEST_CASE("a drained holder asks at once why a released copy is needed again") {
  TestHolder test;
  const Request request = content_request(1, 1);
  test.order(request, Verdict::kKeep);
  test.holder.on_complete(request.id);
  test.holder.set_draining(true);
  test.order(request, Verdict::kRelease);
  test.holder.on_timeout({});
  REQUIRE(test.holder.next_timeout() > Time());
  test.order(request, Verdict::kKeep);
  CHECK(test.holder.next_timeout() == Time());
}

TEST_CASE("a waiting repair moves up when it has fewer copies, or becomes urgent") {
  TestHolder test;
  for (std::uint32_t i = 1; i <= kRepairsAtOnce + 3; ++i)
    test.order(content_request(i, 9), Verdict::kKeep, 1, i);
  REQUIRE(test.act().size() == kRepairsAtOnce);

  test.order(content_request(7, 9), Verdict::kKeep, 1, 1);
  test.holder.on_message(1, Order{shared(content_request(1, 9)), Verdict::kKeep, true}, {});
  CHECK(test.act() == std::vector<std::string>{"content1", "content7"});

  for (const int i : {5, 7}) test.order(content_request(i, 9).withdrawn(), Verdict::kNone);
  CHECK(test.act() == std::vector<std::string>{"content6"});
  CHECK(test.holder.count(CopyState::kFetching) == kRepairsAtOnce + 1);
}

TEST_CASE("a rehash counts only if it begins after the latest order for it") {
  TestHolder test;
  const Request request = content_request(1, 1);
  test.order(request, Verdict::kKeep);
  test.act();
  test.holder.on_complete(request.id);

  for (const Time now : {Time() + 1s, Time() + 2s})
    test.holder.on_message(1, Order{.request = shared(request), .verifies = true}, now);
  CHECK(std::get<StartCopy>(test.holder.poll_action().value()).verifies_after == Time() + 2s);
}
