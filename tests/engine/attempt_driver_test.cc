#include <catch2/catch.hpp>
#include <deque>

#include "engine/attempts/driver.h"
#include "tests/engine/hosts.h"

using namespace p2p;
using namespace p2p::engine;
using namespace p2p::engine::test;

namespace {

const ContentId kContent{{1, 2, 3}};
const Error kLost{ErrorCode::kInterrupted, "the agent is stopping", Cause::kUnknown, Side::kAgent};
const Error kStoreIsFull = limit_error("no space").on(Side::kStore);

// One call of Engine::attempt(), whose events the test sends.
struct Opened {
  Request request;
  AttemptNotes notes;
  Events events;
  std::shared_ptr<HeldReads> reads = std::make_shared<HeldReads>();
  bool is_closed = false;
};

class FakeHandle : public Handle {
 public:
  explicit FakeHandle(Opened& opened) : opened_(opened) {}
  ~FakeHandle() override { opened_.is_closed = true; }
  ContentId content() const override { return kContent; }
  std::optional<SwarmId> swarm() const override { return std::nullopt; }
  std::shared_ptr<const Manifest> manifest() const override { return std::make_shared<Manifest>(); }
  std::shared_ptr<ByteSource> bytes() override { return opened_.reads; }
  void interrupt() override {}

 private:
  Opened& opened_;
};

struct FakeEngine : Engine {
  std::unique_ptr<Handle> attempt(Request request, AttemptNotes notes, Events events) override {
    return std::make_unique<FakeHandle>(
        opened.emplace_back(Opened{std::move(request), std::move(notes), std::move(events)}));
  }
  std::unique_ptr<SeedHandle> seed(SeedRequest, SeedEvents) override {
    FAIL("unexpected call");
    return nullptr;
  }
  void stop(Duration, std::function<void()>) override {}

  Opened& start(Demand demand, Duration timeout = Duration::zero()) {
    const auto find = [this]() -> Result<Engine*> {
      if (is_down) return Error{ErrorCode::kUnreachable, "no agent answers"};
      return this;
    };
    user.handle = std::make_unique<AttemptDriver>(
        loop, Routes{.agent = find, .fallbacks = {.reconnect = Reconnect::kHandle}},
        Request{
            .source = StoredSource{"model"}, .demand = demand, .reads = true, .timeout = timeout},
        user.events());
    return opened.at(0);
  }
  // Both routes lead to this engine.
  AttemptDriver& fetch_url(Routes routes) {
    routes.agent = routes.own = [this] { return Result<Engine*>(this); };
    auto driver = std::make_unique<AttemptDriver>(loop, std::move(routes),
                                                  Request{.source = UrlSource{"s3://lake/set/"},
                                                          .target = Target{"set"},
                                                          .timeout = std::chrono::milliseconds(1)},
                                                  user.events());
    AttemptDriver& result = *driver;
    user.handle = std::move(driver);
    return result;
  }
  void fail_attempt(const Error& why) { opened.back().events.on_failed(why); }
  Opened& reopened() {
    run_until(loop, [this] { return !opened.back().is_closed; });
    return opened.back();
  }
  StartedRead read() const { return {*user.handle->bytes(), 0, 4}; }

  net::Loop loop;
  bool is_down = false;
  std::deque<Opened> opened;
  Tracked user;
};

}  // namespace

TEST_CASE_METHOD(FakeEngine, "a durable handle repeats interrupted reads on the next engine") {
  Opened& first = start(Demand::kOnRead);
  first.events.on_open();
  const StartedRead before = read(), cancelled = read();
  first.reads->answer(before, kLost);
  first.events.on_failed(kLost);
  CHECK(first.is_closed);
  CHECK(user.handle->content() == kContent);
  const StartedRead meanwhile = read();
  user.handle->bytes()->cancel(cancelled.number());

  Opened& second = reopened();
  CHECK(std::get<StoredSource>(second.request.source).text == kContent.hex());
  second.events.on_open();
  second.reads->wait_for_count(2);
  second.reads->answer(before, bytes_of("data"));
  second.reads->answer(meanwhile, Error{ErrorCode::kIo, "bad disk"});
  CHECK(before.text() == "data");
  CHECK(meanwhile.error().message == "bad disk");
  CHECK_FALSE(user.has_ended());
}

TEST_CASE_METHOD(FakeEngine, "a durable handle outlasts an engine's lack of descriptors") {
  Opened& first = start(Demand::kOnRead);
  first.events.on_open();
  first.events.on_failed({ErrorCode::kIo, "too many open files", Cause::kOutOfResources});
  const StartedRead meanwhile = read();
  Opened& second = reopened();
  second.events.on_open();
  second.reads->answer(meanwhile, bytes_of("data"));
  CHECK(meanwhile.text() == "data");
  CHECK_FALSE(user.has_ended());
}

TEST_CASE_METHOD(FakeEngine, "a durable handle reports failures other than a lost engine") {
  Opened& first = start(Demand::kNow);
  Error why = kLost;
  ErrorCode expected = ErrorCode::kUnreachable;  // nobody has interrupted it
  SECTION("any failure before it is open") {}
  SECTION("corrupt data, or its own timeout") {
    first.events.on_open();
    expected = why.code = GENERATE(ErrorCode::kCorrupt, ErrorCode::kUnreachable);
  }
  first.events.on_failed(why);
  CHECK(user.require_failure(loop).code == expected);
  CHECK(opened.size() == 1);
  CHECK(read().error().code == ErrorCode::kInterrupted);
}

TEST_CASE_METHOD(FakeEngine, "reads time out while the engine is down, and the handle recovers") {
  Opened& first = start(Demand::kOnRead, std::chrono::milliseconds(1));
  first.events.on_open();
  is_down = true;
  first.events.on_failed(kLost);
  const StartedRead early = read();
  run_until(loop, [&] { return early.has_ended(); });
  CHECK(early.error().code == ErrorCode::kUnreachable);
  is_down = false;
  Opened& second = reopened();
  second.events.on_open();
  const StartedRead late = read();
  second.reads->answer(late, bytes_of("data"));
  CHECK(late.text() == "data");
}

TEST_CASE_METHOD(FakeEngine,
                 "a complete durable handle reads again only when the new one is complete") {
  Opened& first = start(Demand::kNow);
  first.events.on_open();
  first.events.on_complete({});
  first.events.on_failed(kLost);
  const StartedRead waiting = read();
  Opened& second = reopened();
  second.events.on_open();
  second.reads->wait_for_count(0);
  second.events.on_complete({});
  second.reads->answer(waiting, bytes_of("data"));
  CHECK(waiting.text() == "data");
}

TEST_CASE_METHOD(FakeEngine, "ending a durable handle fails its waiting reads") {
  Opened& first = start(Demand::kOnRead);
  first.events.on_open();
  const StartedRead waiting = read();
  if (GENERATE(false, true)) first.events.on_failed(kLost);
  SECTION("by an interrupt") {
    user.handle->interrupt();
    CHECK(user.require_failure(loop).code == ErrorCode::kInterrupted);
  }
  SECTION("by its destruction") { user.handle.reset(); }
  CHECK(waiting.error().code == ErrorCode::kInterrupted);
  CHECK(first.is_closed);
}

TEST_CASE_METHOD(FakeEngine,
                 "the driver frees space, then skips the store, then bypasses the agent") {
  int pins = 2;
  const AttemptDriver& driver = fetch_url(
      {.fallbacks = {.bypass = Bypass::kAtLimits, .frees_space = true, .skips_store = true},
       .free_space = [&](const Error&, const auto& done) { done(pins-- > 0); }});
  for (int i = 0; i < 3; ++i) {
    CHECK(driver.route() == Route::kStore);
    CHECK(opened.back().notes.expects_full_store);
    fail_attempt(kStoreIsFull);
  }

  CHECK(opened.back().request.target->copy == CopyMode::kNone);
  CHECK_FALSE(opened.back().notes.expects_full_store);
  fail_attempt(kStoreIsFull);

  CHECK(driver.route() == Route::kOwnProcess);
  CHECK(opened.back().request.target->copy == CopyMode::kAuto);
  fail_attempt(kStoreIsFull);
  CHECK(user.require_failure(loop).code == ErrorCode::kLimit);
  CHECK(opened.size() == 5);
}

TEST_CASE_METHOD(
    FakeEngine,
    "a download that has skipped the store waits for its agent, and then goes on alone") {
  const bool comes_back = GENERATE(true, false);
  const AttemptDriver& driver =
      fetch_url({.fallbacks = {.bypass = Bypass::kAlways, .skips_store = true}, .reconnect = [&] {
                   return comes_back ? Status() : unreachable_error("no agent");
                 }});
  fail_attempt(kStoreIsFull);
  opened.back().events.on_open();
  fail_attempt(kLost);

  reopened();
  CHECK(driver.route() == (comes_back ? Route::kSkippedStore : Route::kOwnProcess));
  CHECK_FALSE(user.has_ended());
}

TEST_CASE_METHOD(FakeEngine, "the driver stops at kMaxRepeats") {
  fetch_url({.fallbacks = {.skips_store = true}});
  fail_attempt(kStoreIsFull);
  const Error why = corrupt_error("deleted").on(Side::kStore);

  for (unsigned i = 0; i < kMaxRepeats + 1; ++i) {
    REQUIRE_FALSE(opened.back().is_closed);
    fail_attempt(why);
  }
  CHECK(user.require_failure(loop).message == why.message);
}

TEST_CASE_METHOD(FakeEngine, "no attempt follows an interrupt") {
  fetch_url({.fallbacks = {.bypass = Bypass::kAlways, .skips_store = true}}).interrupt();
  fail_attempt(kStoreIsFull);
  CHECK(user.require_failure(loop).code == ErrorCode::kLimit);
  CHECK(opened.size() == 1);
}

TEST_CASE_METHOD(FakeEngine, "a URL's mount names its content, and a complete one only that") {
  const Request request{.source = UrlSource{"s3://lake/set/"},
                        .part = {{"*.csv"}, {}},
                        .demand = Demand::kBackground,
                        .reads = true};
  user.handle =
      std::make_unique<AttemptDriver>(loop,
                                      Routes{.agent = [this] { return Result<Engine*>(this); },
                                             .fallbacks = {.reconnect = Reconnect::kHandle}},
                                      request, user.events());
  CHECK_FALSE(opened.back().notes.mounted);
  opened.back().events.on_open();
  fail_attempt(kLost);

  CHECK(reopened().notes.mounted == kContent);
  CHECK(opened.back().request.part == request.part);
  opened.back().events.on_open();
  opened.back().events.on_complete({});
  fail_attempt(kLost);

  CHECK(std::get<StoredSource>(reopened().request.source).text == kContent.hex());
  CHECK(opened.back().request.part.empty());
}
