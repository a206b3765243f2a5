#include "net/loop.h"

#include <sys/eventfd.h>

#include <atomic>
#include <catch2/catch.hpp>
#include <future>
#include <thread>

#include "net/waker.h"

using namespace p2p;
using net::Loop;
using net::Timer;

TEST_CASE("tasks run in the order of posting, from any thread") {
  Loop loop;
  std::vector<int> seen;
  std::thread other([&] {
    for (int i = 0; i < 100; ++i) loop.post([&, i] { seen.push_back(i); });
    loop.post([&] { loop.stop(); });
  });
  loop.run();
  other.join();
  REQUIRE(seen.size() == 100);
  CHECK(std::is_sorted(seen.begin(), seen.end()));
}

TEST_CASE("a timer fires once, not before its deadline, and a new deadline replaces the old") {
  Loop loop;
  int fired = 0;
  const Time start = Loop::now();
  Timer timer(loop, [&] {
    ++fired;
    loop.stop();
  });
  timer.arm(start + std::chrono::hours(1));
  timer.arm(start + std::chrono::milliseconds(20));
  loop.run();
  CHECK(fired == 1);
  CHECK(Loop::now() - start >= std::chrono::milliseconds(20));
}

TEST_CASE("a SIGTERM that a stopped loop has caught reaches the next loop") {
  {
    Loop stopped;
    stopped.on_termination([](int) { FAIL("the loop does not run"); });
    REQUIRE(raise(SIGTERM) == 0);
  }
  Loop loop;
  int caught = 0;
  loop.on_termination([&](int signal) { caught = signal; });
  loop.post([&] { loop.stop(); });
  loop.run();
  CHECK(caught == SIGTERM);
}

TEST_CASE("a job runs elsewhere and ends on the loop") {
  Loop loop;
  std::thread::id job_thread, done_thread;
  loop.work([&] { job_thread = std::this_thread::get_id(); },
            [&] {
              done_thread = std::this_thread::get_id();
              loop.stop();
            });
  loop.run();
  CHECK(job_thread != std::this_thread::get_id());
  CHECK(done_thread == std::this_thread::get_id());
}

TEST_CASE("jobs that wait for a disk hold up neither those for another nor the loop's end") {
  std::promise<void> answer;
  const std::shared_future<void> answers = answer.get_future().share();
  bool done = false;
  {
    Loop loop;
    for (int i = 0; i < 10; ++i)
      loop.work(
          "/proc/self/status", Loop::Job::kLong, [answers] { answers.wait(); }, [] {});
    loop.work(
        "/dev/null", Loop::Job::kLong, [] {},
        [&] {
          done = true;
          loop.stop();
        });
    loop.run();
  }
  CHECK(done);
  answer.set_value();
}

TEST_CASE("short jobs are done before a loop ends, also those that have not begun") {
  std::atomic<int> done = 0;
  {
    Loop loop;
    for (int i = 0; i < 10; ++i)
      loop.work(
          [&] {
            std::this_thread::sleep_for(std::chrono::milliseconds(5));
            ++done;
          },
          [] {});
  }
  CHECK(done == 10);
}

TEST_CASE("tasks that never ran are let go of while their handles can still be closed") {
  auto token = std::make_shared<int>();
  const std::weak_ptr<int> held = token;
  {
    Loop loop;
    auto timer = std::make_shared<Timer>(loop, [token = std::move(token)] {});
    // As what holds it ends it posts another, as many do.
    std::shared_ptr<void> last(nullptr, [&loop, timer](void*) { loop.post([timer] {}); });
    loop.post([last = std::move(last)] {});
  }
  CHECK(held.expired());
}

TEST_CASE("a disk that hangs is waited for once, whatever kinds of jobs wait for it") {
  std::promise<void> answer;
  const std::shared_future<void> answers = answer.get_future().share();
  const auto hang = [answers] { answers.wait(); };
  Time began;
  {
    Loop loop;
    for (const auto kind : {Loop::Job::kOpen, Loop::Job::kSearch, Loop::Job::kLong})
      loop.work("/proc/uptime", kind, hang, [] {});
    std::this_thread::sleep_for(std::chrono::milliseconds(50));  // until they have begun
    began = Loop::now();
  }
  CHECK(Loop::now() - began < 2 * net::kDiskEndTime);
  answer.set_value();
}

TEST_CASE("addresses resolve to themselves, and a name that does not exist is an error") {
  Loop loop;
  Result<std::vector<Endpoint>> address = Error{};
  Result<std::vector<Endpoint>> nonsense = std::vector<Endpoint>{};
  loop.resolve({"::1", 5}, [&](auto found) {
    address = std::move(found);
    loop.resolve({"no-such-host.invalid", 5}, [&](auto missing) {
      nonsense = std::move(missing);
      loop.stop();
    });
  });
  loop.run();
  CHECK(address->front() == *Endpoint::parse("[::1]:5"));
  CHECK_FALSE(nonsense.has_value());
}

TEST_CASE("no wake-up is lost between two loops, even in the last turn of one") {
  Loop first, second;
  int rounds = 0;
  const std::function<void()> serve = [&] {
    if (++rounds < 5000) return second.post_batched([&] { first.post_batched(serve); });
    second.post_batched([&] { second.stop(); });
    first.stop();
  };
  first.post_batched(serve);
  std::thread other([&] { second.run(); });
  first.run();
  other.join();
  CHECK(rounds == 5000);
}

TEST_CASE("a plain post wakes a loop at once, and runs after earlier batched tasks") {
  Loop first, second;
  std::vector<int> seen;
  std::thread other([&] { second.run(); });
  first.post([&] {
    second.post_batched([&] { seen.push_back(1); });
    second.post([&] {
      seen.push_back(2);
      second.stop();
    });
    other.join();
    first.stop();
  });
  first.run();
  CHECK(seen == std::vector{1, 2});
}

TEST_CASE("a waker signals once for each wait, and never while its loop is awake") {
  net::Waker waker;
  eventfd_t signals = 0;
  waker.after_wait();
  waker.wake();
  CHECK(eventfd_read(waker.fd(), &signals) != 0);
  waker.before_wait();
  waker.wake();
  waker.wake();
  REQUIRE(eventfd_read(waker.fd(), &signals) == 0);
  CHECK(signals == 1);
}
