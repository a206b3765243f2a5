#include "net/loop.h"

#include <algorithm>
#include <csignal>
#include <utility>

#include "base/check.h"
#include "net/waker.h"
#include "os/resources.h"

namespace p2p::net {
namespace {

// A signal that a loop caught after it had stopped. A command's next attempt must not ignore it.
std::atomic<int> missed_termination = 0;

// An event often posts a command, which posts a write. So many rounds of tasks run before the loop
// polls again.
constexpr int kTaskRounds = 3;

thread_local Loop* running_loop = nullptr;

}  // namespace

std::string uv_text(int status) { return uv_strerror(status); }

Loop::Loop() : waker_(std::make_shared<Waker>()) {
  lookups_.emplace([this](std::function<void()> task) { post(std::move(task)); });
  for (auto& threads : jobs_) threads.emplace(pool_sizes().disk_jobs());
  P2P_CHECK(uv_loop_init(&loop_) == 0);
  wake_.data = this;
  P2P_CHECK(uv_poll_init(&loop_, &wake_, waker_->fd()) == 0);
  uv_poll_start(&wake_, UV_READABLE, [](uv_poll_t* handle, int, int) {
    auto* self = static_cast<Loop*>(handle->data);
    self->waker_->on_readable();
    self->run_posted();
  });
  before_wait_.data = after_wait_.data = this;
  uv_prepare_init(&loop_, &before_wait_);
  uv_prepare_start(&before_wait_,
                   [](uv_prepare_t* handle) { static_cast<Loop*>(handle->data)->end_turn(); });
  uv_check_init(&loop_, &after_wait_);
  uv_check_start(&after_wait_, [](uv_check_t* handle) {
    auto* self = static_cast<Loop*>(handle->data);
    self->waker_->after_wait();
    self->run_posted();
  });
}

Loop::~Loop() {
  lookups_.reset();
  // All others are told first, so that a disk that hangs is waited for once.
  for (auto& threads : jobs_)
    if (&threads != &threads_for(Job::kShort)) threads->stop();
  threads_for(Job::kShort)->finish(std::chrono::steady_clock::now() + kLastJobsTime);
  for (auto& threads : jobs_) threads.reset();
  // What tasks hold may have handles on the loop, and may post as it is let go of.
  drop_posted();
  for (auto& signal : signals_) {
    const int number = signal->handle.signum;
    uv_close(reinterpret_cast<uv_handle_t*>(&signal->handle), nullptr);
    if ((number == SIGINT || number == SIGTERM) &&
        signal->handle.caught_signals > signal->handle.dispatched_signals)
      missed_termination = number;
  }
  uv_close(reinterpret_cast<uv_handle_t*>(&wake_), nullptr);
  uv_close(reinterpret_cast<uv_handle_t*>(&before_wait_), nullptr);
  uv_close(reinterpret_cast<uv_handle_t*>(&after_wait_), nullptr);
  do {
    uv_run(&loop_, UV_RUN_DEFAULT);
  } while (drop_posted());
  P2P_CHECK(uv_loop_close(&loop_) == 0);
}

std::vector<std::function<void()>> Loop::take_posted() {
  const std::lock_guard lock(mutex_);
  return std::exchange(posted_, {});
}

// False: there was none.
bool Loop::drop_posted() {
  bool any = false;
  while (!take_posted().empty()) any = true;
  return any;
}

void Loop::run() {
  Loop* const outer = std::exchange(running_loop, this);
  uv_run(&loop_, UV_RUN_DEFAULT);
  running_loop = outer;
  wake_others();
}

void Loop::stop() { uv_stop(&loop_); }

void Loop::enqueue(std::function<void()> task) {
  const std::lock_guard lock(mutex_);
  posted_.push_back(std::move(task));
}

void Loop::post(std::function<void()> task) {
  if (running_loop == this) return enqueue(std::move(task));
  const std::shared_ptr<Waker> waker = waker_;  // the task may end this loop at once
  enqueue(std::move(task));
  waker->wake();
}

void Loop::post_batched(std::function<void()> task) {
  if (running_loop == nullptr || running_loop == this) return post(std::move(task));
  auto& wakers = running_loop->to_wake_;
  if (std::ranges::find(wakers, waker_) == wakers.end()) wakers.push_back(waker_);
  enqueue(std::move(task));
}

void Loop::wake_others() {
  for (const auto& waker : to_wake_) waker->wake();
  to_wake_.clear();
}

void Loop::end_turn() {
  for (int round = 0; round < kTaskRounds; ++round) run_posted();
  wake_others();
  waker_->before_wait();
  const std::lock_guard lock(mutex_);
  if (!posted_.empty()) waker_->wake();
}

void Loop::run_posted() {
  for (auto& task : take_posted()) task();
}

Time Loop::now() { return Time(Duration(static_cast<Duration::rep>(uv_hrtime()))); }

struct Loop::Work {
  std::function<void()> job, done;
};

// What either holds is let go of on the loop, as soon as `done` has run.
void Loop::finish(const std::shared_ptr<Work>& work) {
  post([work] {
    const Work own = std::move(*work);
    own.done();
  });
}

void Loop::work(const std::filesystem::path& where, Job kind, std::function<void()> job,
                std::function<void()> done) {
  const auto work = std::make_shared<Work>(Work{std::move(job), std::move(done)});
  threads_for(kind)->post(
      where, [work] { work->job(); }, [this, work] { finish(work); });
}

void Loop::work(std::function<void()> job, std::function<void()> done) {
  const auto work = std::make_shared<Work>(Work{std::move(job), std::move(done)});
  threads_for(Job::kShort)->on({}).post([work] { work->job(); }, [this, work] { finish(work); });
}

void Loop::resolve(const HostPort& target,
                   std::function<void(Result<std::vector<Endpoint>>)> done) {
  if (auto address = IpAddress::parse(target.host)) {
    post([done = std::move(done), endpoint = Endpoint{*address, target.port}] {
      done(std::vector{endpoint});
    });
    return;
  }
  lookups_->start(target, std::move(done));
}

void Loop::on_termination(std::function<void(int)> handler) {
  if (const int missed = missed_termination.exchange(0))
    post([handler, missed] { handler(missed); });
  on_signal(SIGINT, handler);
  // Of a terminal that has hung up; not where nohup has it ignored, or a daemon gave it a meaning.
  struct sigaction hangup {};
  if (sigaction(SIGHUP, nullptr, &hangup) == 0 && hangup.sa_handler == SIG_DFL)
    on_signal(SIGHUP, handler);
  on_signal(SIGTERM, std::move(handler));
}

void Loop::on_signal(int number, std::function<void(int)> handler) {
  auto& signal = signals_.emplace_back(std::make_unique<Signal>());
  signal->handler = std::move(handler);
  P2P_CHECK(uv_signal_init(&loop_, &signal->handle) == 0);
  signal->handle.data = signal.get();
  uv_signal_start(
      &signal->handle,
      [](uv_signal_t* handle, int caught) { static_cast<Signal*>(handle->data)->handler(caught); },
      number);
}

struct Timer::State {
  uv_timer_t timer;
  std::function<void()> on_due;
  Time deadline = kNever;
};

Timer::Timer(Loop& loop, std::function<void()> on_due) : state_(new State{{}, std::move(on_due)}) {
  P2P_CHECK(uv_timer_init(loop.raw(), &state_->timer) == 0);
  state_->timer.data = state_;
}

Timer::~Timer() { close_and_delete(state_->timer, state_); }

void Timer::arm(Time deadline) {
  // Shells arm after every message, mostly for the same time.
  if (std::exchange(state_->deadline, deadline) == deadline) return;
  if (deadline == kNever) {
    uv_timer_stop(&state_->timer);
    return;
  }
  const Duration left = deadline - Loop::now();
  // Up to the next millisecond, or the timer would fire before the deadline and be armed again.
  const auto milliseconds =
      left <= Duration::zero() ? 0 : std::chrono::ceil<std::chrono::milliseconds>(left).count();
  // The loop's own time may be old by now.
  uv_update_time(state_->timer.loop);
  uv_timer_start(
      &state_->timer,
      [](uv_timer_t* timer) {
        auto* state = static_cast<State*>(timer->data);
        state->deadline = kNever;
        state->on_due();
      },
      static_cast<std::uint64_t>(milliseconds), 0);
}

}  // namespace p2p::net
