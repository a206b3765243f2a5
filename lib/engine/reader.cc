#include "engine/reader.h"

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <deque>
#include <system_error>
#include <thread>
#include <utility>

#include "net/log.h"
#include "net/transport/descriptor_plan.h"

namespace p2p::engine {
namespace {

// Maximum number of awaited chunks that get priority at once.
constexpr std::size_t kMaxUrgent = 512;
// Bounds Need::used while nobody collects it.
constexpr std::size_t kMaxUsed = 4096;
constexpr Duration kPressingTime = std::chrono::milliseconds(50);
constexpr Duration kWorkerIdleTime = std::chrono::seconds(1);
// A hung disk keeps the workers of abandoned reads. With this many, background reads fail.
constexpr unsigned kMaxBusyWorkers = 2 * net::kMostHttp;
std::atomic<unsigned> busy_workers = 0;

}  // namespace

// Only its jobs own the reader, which counts as in use while it has other owners than the engine.
struct Reader::Worker {
  void run() {
    std::unique_lock lock(mutex);
    while (has_work.wait_for(lock, kWorkerIdleTime, [this] { return !jobs.empty(); })) {
      auto taken = std::exchange(jobs, {});
      lock.unlock();
      ++busy_workers;
      for (; !taken.empty(); taken.pop_front()) taken.front()();
      --busy_workers;
      lock.lock();
    }
    is_running = false;
  }

  std::mutex mutex;
  std::condition_variable has_work;
  std::deque<std::function<void()>> jobs;
  bool is_running = false;
};

Reader::Reader(Config config)
    : config_(std::move(config)),
      worker_(std::make_shared<Worker>()),
      have_(config_.layout.chunk_count()),
      ahead_(config_.layout),
      selected_(config_.selected) {}

MountPoint Reader::mount() const {
  const std::lock_guard lock(mutex_);
  return mount_;
}

ChunkIndex Reader::chunk_at(std::uint64_t offset) const { return config_.layout.chunk_at(offset); }

bool Reader::is_present(ChunkIndex first, ChunkIndex last) const {
  for (ChunkIndex chunk = first; chunk <= last; ++chunk)
    if (!have_.test(chunk)) return false;
  return true;
}

// A reader that has seen the checked blob, such as a mount, sees no unchecked repair.
bool Reader::is_withheld(ChunkIndex chunk) const {
  return assurance_.is_trusted && (was_checked_ || chunk + 1 == have_.size());
}

std::shared_ptr<const ChunkReader> Reader::take_store() {
  has_unchecked_reads_ |= assurance_.is_trusted != nullptr;
  return store_;
}

void Reader::notify() {
  if (!closed_ && config_.on_need && !std::exchange(is_notified_, true)) config_.on_need();
}

void Reader::note_read(std::uint64_t offset, std::size_t bytes) {
  const bool has_moved = std::exchange(position_, chunk_at(offset)) != chunk_at(offset);
  if (have_.all()) return;
  ahead_.on_read(offset, bytes, config_.now());
  if (!has_moved) return;
  const ChunkIndex last = chunk_at(offset + bytes - 1);
  for (ChunkIndex chunk = *position_; chunk <= last && used_.size() < kMaxUsed; ++chunk)
    used_.push_back(chunk);
  notify();
}

Status Reader::begin_read(std::uint64_t offset, std::size_t bytes) {
  if (bytes == 0 || offset > size() || bytes > size() - offset)
    return usage_error("read past the end of the content");
  const std::lock_guard lock(mutex_);
  note_read(offset, bytes);
  return {};
}

void Reader::read(Read read, std::uint64_t offset, std::size_t bytes, Done done) {
  const Status begun = begin_read(offset, bytes);
  begun ? answer(read, offset, bytes, std::move(done)) : done(begun.error());
}

void Reader::read_in_background(Read read, std::uint64_t offset, std::size_t bytes, Done done) {
  const Status begun = busy_workers < kMaxBusyWorkers
                           ? begin_read(offset, bytes)
                           : io_error("the store's disk is not responding");
  begun ? answer_on_worker(read, offset, bytes, std::move(done)) : done(begun.error());
}

void Reader::answer_on_worker(Read read, std::uint64_t offset, std::size_t bytes, Done done) {
  wait(read, offset, bytes, [=, this, done = std::move(done)](const Status& ready) {
    run_on_worker([=, this] {
      if (ready) return answer(read, offset, bytes, done);
      if (ready.error().cause != Cause::kSourceChanged || !config_.read_directly)
        return done(ready.error());

      Bytes block(bytes);
      const Status got = config_.read_directly(offset, block);
      got ? done(ByteView(block)) : done(got.error());
    });
  });
}

void Reader::answer(Read read, std::uint64_t offset, std::size_t bytes, Done done) {
  std::shared_ptr<const ChunkReader> store;
  {
    const std::lock_guard lock(mutex_);
    if (is_present(chunk_at(offset), chunk_at(offset + bytes - 1))) store = take_store();
  }
  if (!store) return answer_on_worker(read, offset, bytes, std::move(done));
  thread_local Bytes block;
  if (block.size() < bytes) block.resize(bytes);
  const MutableBytes out = MutableBytes(block).first(bytes);
  const Result<bool> copied = copy(*store, offset, out);
  store.reset();  // `done` may block, and the next download needs the store's lock
  if (copied && !*copied) return answer(read, offset, bytes, std::move(done));
  copied ? done(ByteView(out)) : done(copied.error());
}

Result<std::size_t> Reader::read_present(std::uint64_t offset, MutableBytes out) {
  std::unique_lock lock(mutex_);
  if (closed_) return *closed_;
  const ChunkIndex first = chunk_at(offset), last = chunk_at(offset + out.size() - 1);
  ChunkIndex end = first;
  while (end <= last && have_.test(end)) ++end;
  if (end == first) return std::size_t{0};
  if (end <= last) out = out.first(config_.layout.offset_of(end) - offset);
  note_read(offset, out.size());
  const std::shared_ptr<const ChunkReader> store = take_store();
  lock.unlock();
  P2P_ASSIGN(const bool is_intact, copy(*store, offset, out));
  return is_intact ? out.size() : std::size_t{0};
}

Result<bool> Reader::copy(const ChunkReader& store, std::uint64_t offset, MutableBytes out) {
  while (!out.empty()) {
    const ChunkIndex chunk = chunk_at(offset);
    const auto within = static_cast<std::uint32_t>(offset - config_.layout.offset_of(chunk));
    const auto count = std::min<std::size_t>(out.size(), config_.layout.length_of(chunk) - within);
    if (Status got = store.read(chunk, within, out.first(count)); !got) {
      if (await_repair(store, chunk)) return false;
      log_failure(got.error());
      return got.error();
    }
    out = out.subspan(count);
    offset += count;
    const std::lock_guard lock(mutex_);
    repairs_.erase(chunk);
  }
  return true;
}

bool Reader::await_repair(const ChunkReader& store, ChunkIndex chunk) {
  const std::lock_guard lock(mutex_);
  if (&store != store_.get() || !have_.test(chunk)) return true;  // it has begun
  if (!assurance_.is_repaired || ++repairs_[chunk] > kMaxRepairs) return false;
  have_.reset(chunk);
  return true;
}

void Reader::log_failure(const Error& why) {
  const std::lock_guard lock(mutex_);
  if (config_.logs_failures && std::exchange(last_failure_, why.message) != why.message)
    net::log_warn("read failed: " + why.message);
}

void Reader::wait(Read read, std::uint64_t offset, std::size_t bytes,
                  std::function<void(const Status&)> ready) {
  const ChunkIndex first = chunk_at(offset), last = chunk_at(offset + bytes - 1);
  std::unique_lock lock(mutex_);
  if (!closed_ && !is_present(first, last)) {
    const Time now = config_.now();
    Waiting one{first, last, std::move(ready), now, false};
    for (const FailedWait& failed : failed_waits_) {
      if (first < failed.first || first > failed.last || now - failed.end > kRepeatedReadTime)
        continue;
      one.since = failed.since;
      one.is_repeat = true;
    }
    if (const auto same = waiting_.find(read); same != waiting_.end())  // a caller may poll
      one.since = same->second.since;
    waiting_.insert_or_assign(read, std::move(one));
    return notify();
  }
  const Status outcome = closed_ ? *closed_ : Status();
  lock.unlock();
  ready(outcome);
}

std::uint64_t Reader::present_bytes(std::uint64_t offset, std::uint64_t bytes) const {
  const std::lock_guard lock(mutex_);
  const std::uint64_t end = config_.layout.offset_of(have_.next_clear(chunk_at(offset)));
  return std::clamp(end, offset, offset + bytes) - offset;
}

void Reader::will_read(std::uint64_t offset, std::uint64_t bytes) {
  const std::lock_guard lock(mutex_);
  if (bytes == 0 || have_.all()) return;
  if (selected_.size() == 0) selected_ = Bitfield(have_.size());
  const ChunkIndex end = std::min(chunk_at(offset + bytes - 1) + 1, have_.size());
  for (ChunkIndex chunk = chunk_at(offset); chunk < end; ++chunk) selected_.set(chunk);
}

bool Reader::is_trusted(std::uint64_t offset, std::uint64_t bytes) const {
  const std::lock_guard lock(mutex_);
  if (was_checked_ || bytes == 0) return true;
  for (ChunkIndex chunk = chunk_at(offset); chunk <= chunk_at(offset + bytes - 1); ++chunk)
    if (!assurance_.is_trusted || !assurance_.is_trusted(chunk)) return false;
  return true;
}

std::optional<Digest> Reader::digest_of(ChunkIndex chunk) const {
  const std::lock_guard lock(mutex_);
  return assurance_.digest_of ? assurance_.digest_of(chunk) : std::nullopt;
}

bool Reader::had_mismatch() const {
  const std::lock_guard lock(mutex_);
  return assurance_.mismatches > 0;
}

void Reader::cancel(Read read) {
  const std::lock_guard lock(mutex_);
  waiting_.erase(read);
}

void Reader::resume(std::shared_ptr<const ChunkReader> store, Bitfield have, Assurance assurance) {
  std::unique_lock lock(mutex_);
  if (closed_) return;
  mount_ = store->mount();
  store_ = std::move(store);
  have_ = std::move(have);
  assurance_ = std::move(assurance);
  was_checked_ |= !assurance_.is_trusted;
  for (ChunkIndex end = have_.size(); end > 0 && is_withheld(end - 1); --end) have_.reset(end - 1);
  wake(std::move(lock));
}

void Reader::suspend() {
  const std::lock_guard lock(mutex_);
  store_.reset();
  have_ = Bitfield(have_.size());
}

void Reader::add(ChunkIndex chunk) {
  std::unique_lock lock(mutex_);
  if (!store_ || is_withheld(chunk)) return;
  have_.set(chunk);
  wake(std::move(lock));
}

void Reader::set_checked() {
  std::unique_lock lock(mutex_);
  if (!store_) return;
  assurance_.is_trusted = nullptr;
  was_checked_ = true;
  has_unchecked_reads_ = false;
  have_ = Bitfield(have_.size(), true);
  wake(std::move(lock));
}

bool Reader::was_checked() const {
  const std::lock_guard lock(mutex_);
  return was_checked_;
}

bool Reader::has_unchecked_reads() const {
  const std::lock_guard lock(mutex_);
  return has_unchecked_reads_;
}

void Reader::close(const Error& why) {
  suspend();
  std::unique_lock lock(mutex_);
  if (!closed_) closed_ = why;
  wake(std::move(lock));
}

void Reader::wake(std::unique_lock<std::mutex> lock) {
  std::vector<std::function<void(const Status&)>> woken;
  for (auto one = waiting_.begin(); one != waiting_.end();) {
    if (closed_ || is_present(one->second.first, one->second.last))
      woken.push_back(std::move(waiting_.extract(one++).mapped().ready));
    else
      ++one;
  }
  if (woken.empty()) return;
  last_wake_ = config_.now();
  const Status outcome = closed_ ? *closed_ : Status();
  lock.unlock();
  for (const auto& ready : woken) ready(outcome);
}

bool Reader::was_read() const {
  const std::lock_guard lock(mutex_);
  return position_ || !waiting_.empty();
}

Reader::Need Reader::need(bool read_ahead) {
  const std::lock_guard lock(mutex_);
  is_notified_ = false;
  const Time now = config_.now();
  Need need{{},
            std::exchange(used_, {}),
            !waiting_.empty(),
            !waiting_.empty() || now < last_wake_ + kPressingTime};
  Bitfield added(have_.size());
  const auto add = [&](ChunkIndex chunk) {
    if (chunk < have_.size() && added.set(chunk)) need.chunks.push_back(chunk);
  };
  for (const auto& [read, one] : waiting_) {
    if (now - one.since < config_.priority_delay) continue;
    for (ChunkIndex chunk = one.first; chunk <= one.last && need.chunks.size() < kMaxUrgent;
         ++chunk)
      if (!have_.test(chunk)) add(chunk);
  }
  if (read_ahead) {
    for (const ChunkIndex chunk : ahead_.next(have_, now))
      if (selected_.size() == 0 || selected_.test(chunk)) add(chunk);
  } else if (position_ && config_.priority_delay == Duration::zero()) {
    add(have_.next_clear(*position_));
  }
  return need;
}

void Reader::mark_awaited(Bitfield& chunks) const {
  const std::lock_guard lock(mutex_);
  for (const auto& [read, one] : waiting_)
    for (ChunkIndex chunk = one.first; chunk <= one.last; ++chunk) chunks.set(chunk);
}

void Reader::review(const Verdict& verdict) {
  std::vector<std::pair<Waiting, Error>> failed;
  {
    const std::lock_guard lock(mutex_);
    for (auto one = waiting_.begin(); one != waiting_.end();) {
      if (auto why = verdict(have_.next_clear(one->second.first), one->second.since))
        failed.emplace_back(std::move(waiting_.extract(one++).mapped()), *std::move(why));
      else
        ++one;
    }
    const Time now = config_.now();
    std::erase_if(failed_waits_,
                  [now](const auto& each) { return now - each.end > kRepeatedReadTime; });
    for (const auto& [read, why] : failed)
      if (!read.is_repeat) failed_waits_.push_back({read.first, read.last, read.since, now});
  }
  for (const auto& [read, why] : failed) {
    log_failure(why);
    read.ready(why);
  }
}

// The worker is detached, since neither a hung disk nor a stalled client may block the loop.
void Reader::run_on_worker(std::function<void()> job) {
  std::unique_lock lock(worker_->mutex);
  try {
    if (!worker_->is_running) std::thread([worker = worker_] { worker->run(); }).detach();
  } catch (const std::system_error&) {
    lock.unlock();
    return job();
  }
  worker_->is_running = true;
  worker_->jobs.emplace_back([self = shared_from_this(), job = std::move(job)] { job(); });
  worker_->has_work.notify_one();
}

}  // namespace p2p::engine
