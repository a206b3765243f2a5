#include "copy/coordinator.h"

#include <catch2/catch.hpp>
#include <deque>
#include <map>

#include "absl/strings/escaping.h"
#include "base/random.h"

using namespace p2p;
using namespace p2p::copy;
using namespace std::chrono_literals;

namespace {

struct TestCopy {
  explicit TestCopy(std::size_t hosts, bool has_jump_host = false)
      : core({std::vector<std::string>(hosts + 1, "h"),
              {{}},
              {},
              30s,
              has_jump_host ? LoginRules{kHandshakesAtOnce, kLoginAttempts} : LoginRules()},
             {[this](std::size_t number) {
                ++started;
                waiting.push_back(number);
              },
              [](std::size_t) {}, [this](std::size_t to, const Frame& frame) { last[to] = frame; },
              nullptr,
              [this](std::size_t host, const auto& outcome) { is_ok[host] = bool(outcome); },
              nullptr, nullptr, [this] { return is_cut_off; }},
             now) {
    core.on_timeout(now);
    core.on_ready(0, now);
    core.on_frame(0, frame_of(Seeding{.name = "name", .bytes = 100}), now);
  }
  void run(Duration time, std::initializer_list<std::size_t> responding) {
    for (const Time until = now + time; now < until; core.on_timeout(now += kCoordinatorTick))
      for (const std::size_t each : responding) core.on_activity(each, now);
  }

  Time now;
  bool is_cut_off = false;
  std::size_t started = 0;
  std::deque<std::size_t> waiting;  // in the order of their starts
  std::map<std::size_t, Frame> last;
  std::map<std::size_t, bool> is_ok;
  Coordinator core;
};

}  // namespace

TEST_CASE("few shells start at once, and silent ones make way") {
  TestCopy test(1000);
  CHECK(test.started == 1 + kHandshakesAtOnce);
  test.core.on_ready(1, test.now);
  CHECK(test.started == 2 + kHandshakesAtOnce);
  test.run(kHandshakeSlotTime, {});
  CHECK(test.started == 2 + 2 * kHandshakesAtOnce);
}

TEST_CASE("silent logins stay within the limit, and each is tried once more") {
  TestCopy many(1000);
  many.run(29s, {0});
  CHECK(many.started == 1 + kMaxHandshakesAtOnce);

  TestCopy test(1, GENERATE(false, true));
  test.run(59s, {0});
  CHECK((test.started == 3 && test.is_ok.empty()));
  test.run(2s, {0});
  CHECK((test.started == 3 && !test.is_ok.at(1)));
}

TEST_CASE("logins that queue at a slow key neither fail nor start again") {
  constexpr std::size_t kHosts = 300;
  TestCopy test(kHosts);
  test.waiting.pop_front();
  for (; !test.waiting.empty(); test.waiting.pop_front()) {
    test.run(800ms, {0});
    const std::size_t host = test.waiting.front();
    test.core.on_activity(host, test.now);
    test.core.on_ready(host, test.now);
    test.core.on_frame(host, frame_of(Done{}), test.now);
  }
  CHECK(test.started == 1 + kHosts);
  CHECK(test.core.totals().done == kHosts);
}

TEST_CASE("hosts get the new address of a source that has left its agent") {
  TestCopy test(2);
  const Moved moved{{{"192.0.2.1", 4000}}};
  test.core.on_ready(1, test.now);
  test.core.on_frame(0, frame_of(moved), test.now);
  CHECK(test.last[1] == frame_of(moved));

  test.core.on_ready(2, test.now);
  CHECK_THAT(test.last[2].payload, Catch::Matchers::Contains("192.0.2.1:4000"));
}

TEST_CASE("behind a jump host, a login keeps its slot, and is tried again if it is dropped") {
  TestCopy many(100, true);
  many.run(10s, {0});
  CHECK(many.started == 1 + kHandshakesAtOnce);

  TestCopy test(1, true);
  for (int attempt = 1; attempt <= kLoginAttempts; ++attempt) {
    CHECK((test.started == 1u + attempt && test.is_ok.empty()));
    test.core.on_closed(1, {ErrorCode::kUnreachable, "", Cause::kConnectionLost},
                        LoginFailure::kDropped);
    test.run(5s, {0});
  }
  CHECK_FALSE(test.is_ok.at(1));
}

TEST_CASE("a silent host fails, and so does one that responds without progress") {
  TestCopy test(3);
  for (const std::size_t host : {1, 2, 3}) test.core.on_ready(host, test.now);
  test.core.on_frame(1, frame_of(Done{}), test.now);
  test.run(31s, {0, 2});
  CHECK(test.is_ok == std::map<std::size_t, bool>{{1, true}, {3, false}});
  test.core.on_frame(2, frame_of(Progress{1, 100}), test.now);
  test.run(kStuckTimeouts * 30s, {0, 2});
  CHECK_FALSE(test.core.is_finished());
  test.run(1s, {0, 2});
  CHECK((test.core.is_finished() && !test.is_ok.at(2)));
}

TEST_CASE("a source that is cut off soon gives up on the hosts that have received nothing") {
  TestCopy test(2);
  for (const std::size_t host : {1, 2}) test.core.on_ready(host, test.now);
  test.core.on_frame(2, frame_of(Progress{1, 100}), test.now);
  test.is_cut_off = true;
  test.run(29s, {0, 1, 2});
  CHECK(test.is_ok.empty());
  test.run(3s, {0, 1, 2});
  CHECK(test.is_ok == std::map<std::size_t, bool>{{1, false}});
}

TEST_CASE("the streams of a host that fails are closed at the source") {
  TestCopy test(2);
  test.core.on_ready(2, test.now);
  test.core.on_frame(2, {Frame::Type::kOpen, 7}, test.now);
  const std::uint64_t stream = test.last[0].stream;
  test.core.on_frame(0, {Frame::Type::kData, stream, "x"}, test.now);
  CHECK(test.last[2] == Frame{Frame::Type::kData, 7, "x"});
  test.core.on_frame(2, {Frame::Type::kMessage, 0, "{"}, test.now);
  CHECK(test.last[0] == Frame{Frame::Type::kClose, stream});
  CHECK_FALSE(test.is_ok.at(2));
}

TEST_CASE("frames are read as written, however they are cut") {
  Random random(2);
  std::vector<Frame> written, read;
  std::string bytes;
  while (written.size() < 200)
    bytes += written
                 .emplace_back(Frame{Frame::Type(random.below(6)), random.below(1000),
                                     std::string(random.below(40), 'x')})
                 .encode();
  FrameReader reader;
  for (std::size_t at = 0, size = 0; at < bytes.size(); at += size) {
    reader.add(bytes.substr(at, size = random.below(70)));
    while (const auto frame = reader.next().value()) read.push_back(*frame);
  }
  CHECK((read == written));
  reader.add(
      Frame{Frame::Type::kData, 0, std::string(kMaxFramePayloadBytes + 1, 'x')}.encode().substr(
          0, 20));
  CHECK_FALSE(reader.next());
}

TEST_CASE("a host gets the whole list of objects before its job") {
  Random random(3);
  Bytes objects(kMaxFramePayloadBytes / 4 + 1);
  for (std::size_t at = 0; at < objects.size(); at += 999)
    objects[at] = static_cast<std::uint8_t>(random.next());

  std::string received;
  std::size_t received_before_job = 0;
  const auto send = [&](std::size_t to, const Frame& frame) {
    CHECK(frame.payload.size() <= kMaxFramePayloadBytes);
    CHECK(dispatch<Objects>(frame, [&](const Objects& message) {
      std::string bytes;
      CHECK((to == 1 && absl::Base64Unescape(message.data, &bytes)));
      received += bytes;
    }));
    CHECK(
        dispatch<FetchJob>(frame, [&](const FetchJob&) { received_before_job = received.size(); }));
  };
  const auto ignore = [](const auto&...) {};
  Coordinator core({{"", "h"}, {{}}, {}, 30s, {}, std::make_shared<Bytes>(objects)},
                   {ignore, ignore, send, ignore, ignore, ignore}, {});
  core.on_timeout({});
  core.on_ready(0, {});
  core.on_frame(0, frame_of(Seeding{.name = "name"}), {});
  core.on_timeout({});
  core.on_ready(1, {});

  CHECK((received == text_of(objects)));
  CHECK(received_before_job == objects.size());
}

TEST_CASE("no host gets a job from a source that has ignored --gitignore") {
  const bool has_obeyed = GENERATE(false, true);
  bool has_job = false;
  const auto send = [&](std::size_t to, const Frame&) { has_job |= to == 1; };
  const auto ignore = [](const auto&...) {};
  Coordinator core({{"s", "h"}, {SeedJob{.gitignore = true}}, {}, 30s},
                   {ignore, ignore, send, ignore, ignore, ignore}, {});
  core.on_timeout({});
  core.on_ready(0, {});
  core.on_ready(1, {});
  core.on_frame(0, frame_of(Seeding{.name = "name", .gitignore = has_obeyed}), {});

  CHECK(has_job == has_obeyed);
  CHECK(core.is_finished() == !has_obeyed);
}
