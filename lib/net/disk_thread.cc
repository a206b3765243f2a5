#include "net/disk_thread.h"

#include <unistd.h>

#include <atomic>
#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <iostream>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

namespace p2p::net {
namespace {

// A thread that had nothing to do for so long ends.
constexpr std::chrono::seconds kIdleTime{10};
// Where the system has no thread to give it often has one a moment later, when a process has ended.
constexpr int kThreadTries = 20;
constexpr std::chrono::milliseconds kBetweenThreadTries{10};

std::atomic<int> left_behind = 0;          // threads
std::atomic<bool> waited_in_vain = false;  // for a thread, since one could be started last

// What static destructors would take away may still be in use by a thread that was left behind: the
// process ends without them.
void end_without_destructors(int status, void*) {
  if (left_behind == 0) return;
  std::cout.flush();
  std::fflush(nullptr);
  _exit(status);
}

}  // namespace

struct DiskThread::State {
  struct Job {
    std::function<void()> run, then;
  };

  explicit State(unsigned most) : most_threads(most) {}
  static void run(const std::shared_ptr<State>& state);
  static bool start_thread(const std::shared_ptr<State>& state);
  bool wait_for_job(std::unique_lock<std::mutex>& lock);
  void do_next(std::unique_lock<std::mutex>& lock);
  bool is_done() const { return jobs.empty() && busy == 0; }

  const unsigned most_threads;
  std::mutex mutex;
  std::condition_variable changed;
  // Guarded by mutex.
  std::deque<Job> jobs;
  // Of each thread that sleeps, the last to fall asleep at the end. Where several threads wait for
  // one condition glibc may lose a wake-up (its bug 25847), and a job would lie there until the
  // next is posted.
  std::vector<std::shared_ptr<std::condition_variable>> asleep;
  unsigned threads = 0;
  unsigned busy = 0;  // with a job or what follows it
  unsigned held = 0;  // of those, with what uses something of the owner's
  bool stopping = false;
  bool left = false;     // by the owner, which is gone or about to be
  bool counted = false;  // its threads, among those left behind
};

// False: the thread is to end.
bool DiskThread::State::wait_for_job(std::unique_lock<std::mutex>& lock) {
  thread_local const auto posted = std::make_shared<std::condition_variable>();
  const auto until = std::chrono::steady_clock::now() + kIdleTime;
  for (bool waits = true; waits && jobs.empty() && !stopping;) {
    asleep.push_back(posted);
    waits = posted->wait_until(lock, until) == std::cv_status::no_timeout;
    std::erase(asleep, posted);
  }
  return !jobs.empty();
}

void DiskThread::State::do_next(std::unique_lock<std::mutex>& lock) {
  Job job = std::move(jobs.front());
  jobs.pop_front();
  ++busy;
  if (!job.then) ++held;
  lock.unlock();
  job.run();
  if (!job.then) job.run = nullptr;  // what it holds may use something of the owner's, too
  lock.lock();
  if (!job.then) {
    --held;
  } else if (!left) {
    ++held;
    lock.unlock();
    job.then();
    lock.lock();
    --held;
  }
  if (left) changed.notify_all();
  lock.unlock();
  job = {};  // may wait for the disk once more, as when a file is closed: nobody waits for that
  lock.lock();
  --busy;
  if (is_done() || stopping) changed.notify_all();
}

void DiskThread::State::run(const std::shared_ptr<State>& state) {
  std::unique_lock lock(state->mutex);
  while (state->wait_for_job(lock)) state->do_next(lock);
  --state->threads;
  if (state->counted) --left_behind;
  state->changed.notify_all();
}

// False: the system has none to give.
bool DiskThread::State::start_thread(const std::shared_ptr<State>& state) {
  try {
    std::thread([state] { run(state); }).detach();
  } catch (const std::system_error&) {
    return false;
  }
  ++state->threads;
  waited_in_vain = false;
  return true;
}

DiskThread::DiskThread(unsigned threads) : state_(std::make_shared<State>(threads)) {}

DiskThread::~DiskThread() {
  stop();
  end(std::chrono::steady_clock::now() + kDiskEndTime);
}

void DiskThread::stop() {
  std::deque<State::Job> dropped;
  const std::lock_guard lock(state_->mutex);
  state_->stopping = true;
  dropped.swap(state_->jobs);
  for (const auto& thread : state_->asleep) thread->notify_one();
}

void DiskThread::end(Until until) {
  std::unique_lock lock(state_->mutex);
  if (state_->left) return;
  state_->changed.wait_until(lock, until, [this] { return state_->threads == 0; });
  state_->left = true;
  state_->changed.wait(lock, [this] { return state_->held == 0; });
  if (state_->threads == 0) return;
  state_->counted = true;
  left_behind += static_cast<int>(state_->threads);
  [[maybe_unused]] static const int once = on_exit(end_without_destructors, nullptr);
}

bool DiskThread::finish(Until until) {
  std::unique_lock lock(state_->mutex);
  return state_->changed.wait_until(lock, until, [this] { return state_->is_done(); });
}

void DiskThread::post(std::function<void()> job) { post(std::move(job), nullptr); }

bool DiskThread::is_unused() const {
  const std::lock_guard lock(state_->mutex);
  return state_->threads == 0 && state_->is_done();
}

void DiskThread::post(std::function<void()> job, std::function<void()> then) {
  std::unique_lock lock(state_->mutex);
  if (state_->stopping) return;
  state_->jobs.push_back({std::move(job), std::move(then)});
  if (!state_->asleep.empty()) {
    const auto thread = std::move(state_->asleep.back());
    state_->asleep.pop_back();  // or the next job would wake it, too, and no other
    lock.unlock();              // or the thread would wake up only to wait for the mutex
    thread->notify_one();
  } else if (state_->threads < state_->most_threads) {
    bool started = State::start_thread(state_);
    if (started || state_->threads > 0) return;
    for (int i = 1; i < kThreadTries && !started && !waited_in_vain; ++i) {
      std::this_thread::sleep_for(kBetweenThreadTries);
      started = State::start_thread(state_);
    }
    if (started) return;
    waited_in_vain = true;
    state_->do_next(lock);  // the last resort: who posts waits for the disk
  }
}

DiskThreads::~DiskThreads() {
  stop();
  for (DiskThread* thread : all()) thread->end(*stopped_);
}

void DiskThreads::stop() {
  {
    const std::lock_guard lock(mutex_);
    if (stopped_) return;
    stopped_ = std::chrono::steady_clock::now() + kDiskEndTime;
  }
  for (DiskThread* thread : all()) thread->stop();
}

std::vector<DiskThread*> DiskThreads::all() {
  const std::lock_guard lock(mutex_);
  std::vector<DiskThread*> threads{&own_, &more_};
  for (const auto& [mount, disk] : disks_) threads.push_back(disk.thread.get());
  return threads;
}

std::uint64_t DiskThreads::uses() {
  const std::lock_guard lock(mutex_);
  return uses_;
}

DiskThread& DiskThreads::on(const MountPoint& mount) {
  const std::lock_guard lock(mutex_);
  ++uses_;
  return mount.empty() ? own_ : find(mount);
}

DiskThread& DiskThreads::find(const MountPoint& mount) {
  auto found = disks_.find(mount);
  if (found == disks_.end() && disks_.size() < kMaxDisks) {
    found = disks_.emplace(mount, Disk{std::make_unique<DiskThread>(each_)}).first;
    if (stopped_) found->second.thread->stop();
  } else if (found == disks_.end()) {
    // Of those whose threads have ended, the one that has not been used for longest.
    for (auto disk = disks_.begin(); disk != disks_.end(); ++disk)
      if (disk->second.thread->is_unused() &&
          (found == disks_.end() || disk->second.last_use < found->second.last_use))
        found = disk;
    if (found == disks_.end()) return more_;
    auto disk = disks_.extract(found);
    disk.key() = mount;
    found = disks_.insert(std::move(disk)).position;
  }
  found->second.last_use = uses_;
  return *found->second.thread;
}

struct DiskThreads::Task {
  PathWalk way;
  std::function<void()> job, then;
  bool is_there = false;
};

void DiskThreads::post(const std::filesystem::path& path, std::function<void()> job,
                       std::function<void()> then) {
  post(std::make_shared<Task>(Task{PathWalk(path), std::move(job), std::move(then)}));
}

// Each step on the threads of the file system that it has to wait for.
void DiskThreads::post(const std::shared_ptr<Task>& task) {
  on(task->way.mount())
      .post(
          [task] {
            task->is_there = task->way.go_on();
            if (task->is_there) task->job();
          },
          [this, task] {
            if (!task->is_there) return post(task);
            task->then();
          });
}

void DiskThreads::finish(DiskThread::Until until) {
  // A job may have been handed from one to another meanwhile.
  std::uint64_t before;
  do {
    before = uses();
    for (DiskThread* thread : all()) thread->finish(until);
  } while (before != uses() && std::chrono::steady_clock::now() < until);
}

}  // namespace p2p::net
