#include "net/disk_thread.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <catch2/catch.hpp>
#include <csignal>
#include <future>
#include <thread>

#include "os/rooted.h"
#include "tests/support/temp_folder.h"

using p2p::net::DiskThread;
using p2p::net::DiskThreads;
using p2p::net::kMaxDisks;

namespace {

// A disk that hangs, until the test has seen enough.
class HangingDisk {
 public:
  ~HangingDisk() { answer_.set_value(); }
  std::function<void()> job() {
    return [answers = answers_] { answers.wait(); };
  }

 private:
  std::promise<void> answer_;
  std::shared_future<void> answers_ = answer_.get_future().share();
};

constexpr uid_t kSomeUser = 42421;  // has no other process

void set_thread_limit(rlim_t most) {
  rlimit limit{};
  getrlimit(RLIMIT_NPROC, &limit);
  limit.rlim_cur = std::min(most, limit.rlim_max);
  setrlimit(RLIMIT_NPROC, &limit);
}

}  // namespace

TEST_CASE("jobs of a disk thread run one after another, in order, on another thread") {
  DiskThread thread;
  std::vector<int> order;
  std::promise<std::thread::id> last;
  for (int i = 0; i < 100; ++i) thread.post([&order, i] { order.push_back(i); });
  thread.post([&] { last.set_value(std::this_thread::get_id()); });
  CHECK(last.get_future().get() != std::this_thread::get_id());
  CHECK(order.size() == 100);
  CHECK(std::is_sorted(order.begin(), order.end()));
}

TEST_CASE("the end of a disk thread waits for the job that runs") {
  std::promise<void> began, go_on;
  bool done = false;
  std::thread releaser;
  {
    DiskThread thread;
    thread.post([&] {
      began.set_value();
      go_on.get_future().wait();
      done = true;
    });
    thread.post([] {});  // dropped, unless the first ends before the thread is told to
    began.get_future().wait();
    releaser = std::thread([&] { go_on.set_value(); });
  }
  releaser.join();
  CHECK(done);
}

TEST_CASE("a disk thread that was never used has no thread") { DiskThread thread; }

TEST_CASE("a job waits a moment for a thread where the system has none to give") {
  const pid_t child = fork();
  if (child == 0) {
    // The limit does not hold for root.
    [[maybe_unused]] const int common = setuid(kSomeUser);
    set_thread_limit(1);
    signal(SIGALRM, [](int) { set_thread_limit(RLIM_INFINITY); });
    ualarm(30'000, 0);
    std::atomic<std::thread::id> ran_on;
    DiskThread thread;
    thread.post([&] { ran_on = std::this_thread::get_id(); });
    thread.finish(std::chrono::steady_clock::now() + std::chrono::seconds(20));
    const auto where = ran_on.load();
    _exit(where != std::thread::id() && where != std::this_thread::get_id() ? 0 : 1);
  }
  int status = -1;
  REQUIRE(waitpid(child, &status, 0) == child);
  CHECK(status == 0);
}

TEST_CASE("a job that hangs is left behind at the end, and what was to follow it never runs") {
  std::atomic<bool> followed = false;
  {
    HangingDisk disk;
    DiskThread thread;
    thread.post(disk.job(), [&] { followed = true; });
    thread.stop();
    thread.end(std::chrono::steady_clock::now());
  }
  CHECK_FALSE(followed);
}

TEST_CASE("a file system that hangs holds up no job for another") {
  HangingDisk disk;
  DiskThreads threads;
  for (int i = 0; i < 10; ++i) threads.on("/proc").post(disk.job(), [] {});
  std::promise<void> done;
  threads.post(
      "/dev/null", [] {}, [&] { done.set_value(); });
  CHECK(done.get_future().wait_for(std::chrono::seconds(30)) == std::future_status::ready);
}

TEST_CASE("several threads of a disk run as many jobs at once, and all are waited for") {
  DiskThread threads(3);
  std::atomic<int> running = 0, done = 0;
  std::promise<void> all_there;
  const std::shared_future<void> there = all_there.get_future().share();
  for (int i = 0; i < 3; ++i)
    threads.post(
        [&] {
          if (++running == 3) all_there.set_value();
          there.wait();
        },
        [&] { ++done; });
  CHECK(threads.finish(std::chrono::steady_clock::now() + std::chrono::seconds(30)));
  CHECK(done == 3);
}

TEST_CASE("a path that leads around in a circle over file systems holds up no job") {
  const p2p::test::TempFolder folder;
  const p2p::Fd self(::open(folder.path().c_str(), O_RDONLY | O_DIRECTORY));
  std::filesystem::create_symlink("/proc/self/fd/" + std::to_string(self.get()) + "/around",
                                  folder / "around");
  std::promise<void> done;
  DiskThreads threads;
  threads.post(
      folder / "around", [] {}, [&] { done.set_value(); });
  CHECK(done.get_future().wait_for(std::chrono::seconds(10)) == std::future_status::ready);
}

TEST_CASE("the end of a disk thread does not wait for what a job lets go of, as a file is closed") {
  std::promise<void> began, go_on;
  DiskThread thread;
  std::future<void> ended;
  HangingDisk disk;
  std::shared_ptr<void> file(nullptr, [closes = disk.job()](void*) { closes(); });
  thread.post([file = std::move(file)] {},
              [&] {
                began.set_value();
                go_on.get_future().wait();
              });
  began.get_future().wait();
  thread.stop();
  ended = std::async(std::launch::async, [&] { thread.end(std::chrono::steady_clock::now()); });
  std::this_thread::sleep_for(std::chrono::milliseconds(50));  // so that it waits for what follows
  go_on.set_value();
  CHECK(ended.wait_for(std::chrono::seconds(10)) == std::future_status::ready);
}

TEST_CASE("file systems beyond those with threads of their own hold up each other alone") {
  HangingDisk disk;
  DiskThreads threads;
  for (std::size_t i = 0; i < kMaxDisks + 2; ++i)
    threads.on("/disk-" + std::to_string(i)).post(disk.job(), [] {});
  std::promise<void> done;
  threads.on({}).post([] {}, [&] { done.set_value(); });
  CHECK(done.get_future().wait_for(std::chrono::seconds(10)) == std::future_status::ready);
}

TEST_CASE("a file system that nobody uses any more makes room for another") {
  HangingDisk disk;
  DiskThreads threads;
  for (std::size_t i = 0; i < kMaxDisks; ++i) threads.on("/old-" + std::to_string(i));
  threads.on("/hangs").post(disk.job(), [] {});
  std::promise<void> done;
  threads.on("/new").post([] {}, [&] { done.set_value(); });
  CHECK(done.get_future().wait_for(std::chrono::seconds(10)) == std::future_status::ready);
}

TEST_CASE("a job never waits for the next one, however its thread was just falling asleep") {
  DiskThread threads(4);
  for (int i = 0; i < 20'000; ++i) {
    std::promise<void> done;
    threads.post([] {}, [] {});
    threads.post([] {}, [&] { done.set_value(); });
    REQUIRE(done.get_future().wait_for(std::chrono::seconds(5)) == std::future_status::ready);
  }
}
