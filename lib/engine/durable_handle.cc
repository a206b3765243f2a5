#include "engine/durable_handle.h"

#include <atomic>
#include <map>
#include <mutex>
#include <utility>

#include "engine/proxy_handle.h"
#include "engine/reader.h"
#include "net/log.h"

namespace p2p::engine {
namespace {

constexpr Duration kRetryInterval = std::chrono::milliseconds(200);

// Forwards reads to the current engine, and repeats those that its loss interrupted.
class RetriedReads : public ByteSource, public std::enable_shared_from_this<RetriedReads> {
 public:
  void read(Read read, std::uint64_t offset, std::size_t bytes, Done done) override {
    std::unique_lock lock(mutex_);
    if (is_closed_) {
      lock.unlock();
      return done(interrupted_error("interrupted"));
    }
    was_used_ = true;
    const Time now = net::Loop::now();
    const bool is_repeat = !source_ && now < timed_out_ + kRepeatedReadTime;
    pending_.emplace(read, Pending{offset, bytes, std::move(done), is_repeat ? Time::min() : now});
    const auto source = source_;
    lock.unlock();
    if (source) forward(*source, read, offset, bytes);
  }

  void cancel(Read read) override {
    std::unique_lock lock(mutex_);
    pending_.erase(read);
    const auto source = source_;
    lock.unlock();
    if (source) source->cancel(read);
  }

  bool was_used() const { return was_used_; }

  // Null while there is no engine.
  void set_source(const std::shared_ptr<ByteSource>& source) {
    std::unique_lock lock(mutex_);
    source_ = source;
    if (!source) return;
    const auto pending = pending_;
    lock.unlock();
    for (const auto& [read, one] : pending) forward(*source, read, one.offset, one.bytes);
  }

  void fail_older_than(Time time, const Error& why) {
    std::unique_lock lock(mutex_);
    const auto pending = pending_;
    for (const auto& [read, one] : pending)
      if (one.since < time && one.since != Time::min()) timed_out_ = net::Loop::now();
    lock.unlock();
    for (const auto& [read, one] : pending)
      if (one.since < time) finish(read, why);
  }

  void close() {
    std::unique_lock lock(mutex_);
    is_closed_ = true;
    source_.reset();
    lock.unlock();
    fail_older_than(kNever, {ErrorCode::kInterrupted, "interrupted"});
  }

 private:
  struct Pending {
    std::uint64_t offset;
    std::size_t bytes;
    Done done;
    Time since;
  };

  void forward(ByteSource& source, Read read, std::uint64_t offset, std::size_t bytes) {
    source.read(read, offset, bytes,
                [self = shared_from_this(), read](const Result<ByteView>& got) {
                  if (got || got.error().code != ErrorCode::kInterrupted) self->finish(read, got);
                });
  }

  void finish(Read read, const Result<ByteView>& got) {
    std::unique_lock lock(mutex_);
    const auto found = pending_.extract(read);
    if (found && !got && !is_closed_ &&
        std::exchange(last_failure_, got.error().message) != got.error().message)
      net::log_warn("read failed: " + last_failure_);
    lock.unlock();
    if (found) found.mapped().done(got);
  }

  std::atomic<bool> was_used_ = false;
  std::mutex mutex_;
  std::shared_ptr<ByteSource> source_;
  std::map<Read, Pending> pending_;
  std::string last_failure_;
  Time timed_out_ = Time::min();
  bool is_closed_ = false;
};

class DurableHandle final : public ProxyHandle {
 public:
  DurableHandle(net::Loop& loop, FindEngine find, Request request, Events events)
      : ProxyHandle(loop, std::move(request), std::move(events)), find_(std::move(find)) {
    open();
  }
  ~DurableHandle() override { reads_->close(); }

  std::shared_ptr<ByteSource> bytes() override { return reads_; }

 private:
  void open() {
    const Result<Engine*> engine = find_();
    if (!engine) return on_failed(engine.error());
    if (*engine == nullptr) return retry_.arm(net::Loop::now() + kRetryInterval);
    Events events = is_complete_ ? Events() : events_;
    events.on_open = [this] { on_open(); };
    events.on_failed = [this](const Error& why) { on_failed(why); };
    events.on_complete = [this, then = events_.on_complete](const FetchProgress& done) {
      resume_reads();
      // By the time of a retry, the server may have another file.
      if (const auto* const url = std::get_if<UrlSource>(&request_.source);
          url != nullptr && !url->sha256) {
        request_.source = StoredSource{inner_->content().hex()};
        request_.part = {};  // the content has only the selected objects
      }
      if (!std::exchange(is_complete_, true) && then) then(done);
    };
    inner_ = (*engine)->open(request_, std::move(events));
  }

  void on_open() {
    if (manifest_ && content_ != inner_->content())
      return check(corrupt_error("the file may have changed on its server; run the command again"));
    // Readers that have seen checked data must not see a new download before its check.
    if (!is_complete_ || request_.demand != Demand::kNow) resume_reads();
    if (manifest_) return;
    describe_as(*inner_);
    if (auto* const stored = std::get_if<StoredSource>(&request_.source))
      stored->text = content_.hex();
    request_.older = nullptr;
    if (const auto then = events_.on_open) then();
  }

  void resume_reads() {
    if (std::exchange(is_connected_, true)) return;
    if (std::exchange(lost_, std::nullopt)) net::log_info("reconnected");
    if (request_.reads) reads_->set_source(inner_->bytes());
  }

  bool must_give_up(const Error& why) const {
    if (request_.demand != Demand::kNow || is_complete_) return false;

    // Bytes read from an unfinished blob must be checked by the download that delivered them.
    if (reads_->was_used()) return true;
    if (is_connected_ && why.code == ErrorCode::kUnreachable) return true;
    return request_.timeout > Duration::zero() && net::Loop::now() - lost_at_ >= request_.timeout;
  }

  void on_failed(const Error& why) {
    const bool is_lost = why.code == ErrorCode::kInterrupted || why.code == ErrorCode::kUnreachable;
    const bool is_exhausted = request_.reads && why.cause == Cause::kOutOfResources;
    if (!lost_) lost_at_ = net::Loop::now();
    const bool can_reconnect = manifest_ && (is_lost || is_exhausted);
    if (must_give_up(why) || !can_reconnect) return check(why);

    if (!std::exchange(lost_, why))
      net::log_warn(is_lost
                        ? "lost the connection to the process that serves the content; reconnecting"
                        : why.message + "; retrying");
    is_connected_ = false;
    reads_->set_source(nullptr);
    inner_.reset();
    retry_.arm(net::Loop::now() + kRetryInterval);
  }

  void retry() {
    if (!lost_) return inner_ ? void() : open();
    const Time now = net::Loop::now();
    if (request_.timeout > Duration::zero())
      reads_->fail_older_than(now - request_.timeout,
                              {ErrorCode::kUnreachable, lost_->message, lost_->cause});
    retry_.arm(now + kRetryInterval);
    if (!inner_) open();
  }

  void close() override {
    retry_.arm(kNever);
    reads_->close();
    inner_.reset();
  }

  const FindEngine find_;
  std::unique_ptr<Handle> inner_;
  const std::shared_ptr<RetriedReads> reads_ = std::make_shared<RetriedReads>();
  bool is_connected_ = false, is_complete_ = false;
  std::optional<Error> lost_;
  Time lost_at_;
  net::Timer retry_{loop_, [this] { retry(); }};
};

}  // namespace

std::unique_ptr<Handle> open_durable(net::Loop& loop, FindEngine find, Request request,
                                     Events events) {
  return std::make_unique<DurableHandle>(loop, std::move(find), std::move(request),
                                         std::move(events));
}

}  // namespace p2p::engine
