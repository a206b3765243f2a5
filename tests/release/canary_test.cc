#include "release/canary.h"

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;
using namespace std::chrono_literals;
using State = HostReport::State;

namespace {

SignerId host(std::uint8_t number) { return SignerId{{number}}; }

HostReport report(std::uint8_t number, State state, std::int64_t since = 10) {
  return {host(number), "web-" + std::to_string(number), 7, state, since, "exit code 1"};
}

}  // namespace

TEST_CASE("about as many hosts are canaries as were asked for, others each time") {
  const CanaryStage stage{50, "", 60};
  std::size_t first = 0, again = 0;
  for (std::uint64_t i = 0; i < 20'000; ++i) {
    SignerId id;
    put_u64(id.bytes.data(), i);
    const bool now = stage.includes(id, ContentId{{1}}, "");
    first += now;
    again += now && stage.includes(id, ContentId{{2}}, "");
  }
  CHECK(first > 850);
  CHECK(first < 1150);
  CHECK(again < 100);
  const CanaryStage zone{0, "rack-7", 60};
  CHECK(zone.includes(host(1), {}, "rack-7"));
  CHECK_FALSE(zone.includes(host(1), {}, "rack-8"));
}

TEST_CASE("others follow when the canaries have been healthy for the bake time") {
  CanaryJudge judge(7, CanaryStage{50, "", 60});
  Time now{};
  CHECK_FALSE(judge.has_passed(now));
  for (std::uint8_t i = 0; i < 10; ++i) judge.add(report(i, State::kFetching), now);
  now += 100s;
  CHECK_FALSE(judge.has_passed(now));
  for (std::uint8_t i = 0; i < 10; ++i) judge.add(report(i, State::kCurrent, 20), now);
  CHECK_FALSE(judge.has_passed(now + 59s));
  CHECK(judge.has_passed(now + 60s));
  // One of ten may fail.
  judge.add(report(3, State::kFailed, 30), now + 60s);
  CHECK(judge.has_passed(now + 60s));
  judge.add(report(4, State::kFailed, 30), now + 60s);
  CHECK(judge.has_failed());
  CHECK_FALSE(judge.has_passed(now + 600s));
  CHECK(judge.text() == "of 10 canaries 8 run it and 2 have failed, like web-3: exit code 1");
}

TEST_CASE("an older report, and one on another release, change nothing") {
  CanaryJudge judge(7, CanaryStage{50, "", 0});
  judge.add(report(1, State::kFailed, 20), Time{});
  judge.add(report(1, State::kCurrent, 10), Time{});
  HostReport other = report(2, State::kCurrent, 30);
  other.number = 6;
  judge.add(other, Time{});
  CHECK(judge.has_failed());
}

TEST_CASE("a host's report is read by holders of the name's link, and is its own") {
  const Secret secret = Secret::random();
  const Signer key = Signer::random();
  HostReport given = report(1, State::kFailed);
  given.host = key.id();
  Bytes sealed = given.seal(key, secret);
  const auto read = HostReport::open(sealed, secret);
  REQUIRE(read);
  CHECK(*read == given);
  CHECK_FALSE(HostReport::open(sealed, Secret::random()));
  // Whoever has the link can seal, but not sign for another host.
  HostReport forged = given;
  CHECK(HostReport::open(forged.seal(Signer::random(), secret), secret)->host != key.id());
  given.name = std::string(500, 'n');
  given.why = std::string(500, 'w');
  CHECK(HostReport::open(given.seal(key, secret), secret)->why.size() == kMaxWhyBytes);
  CHECK(given.seal(key, secret).size() <= 400);
}

TEST_CASE("a judge remembers a limited number of canaries, and keeps updating those") {
  CanaryJudge judge(7, {50, "", 60});
  for (const State state : {State::kFetching, State::kFailed})
    for (std::uint64_t i = 0; i <= kMaxKnownCanaries; ++i) {
      HostReport invented = report(0, state);
      put_u64(invented.host.bytes.data(), i);
      judge.add(invented, Time());
    }
  CHECK(judge.text().starts_with("of " + std::to_string(kMaxKnownCanaries) + " canaries"));
  CHECK(judge.has_failed());
}
