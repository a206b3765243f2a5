#include "engine/attempts/replayed_reads.h"

#include <utility>

#include "engine/reader.h"
#include "net/log.h"
#include "net/loop.h"

namespace p2p::engine {

void ReplayedReads::read(Read read, std::uint64_t offset, std::size_t bytes, Done done) {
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

void ReplayedReads::cancel(Read read) {
  std::unique_lock lock(mutex_);
  pending_.erase(read);
  const auto source = source_;
  lock.unlock();
  if (source) source->cancel(read);
}

void ReplayedReads::set_source(const std::shared_ptr<ByteSource>& source) {
  std::unique_lock lock(mutex_);
  source_ = source;
  if (!source) return;
  const auto pending = pending_;
  lock.unlock();
  for (const auto& [read, one] : pending) forward(*source, read, one.offset, one.bytes);
}

void ReplayedReads::fail_older_than(Time time, const Error& why) {
  std::unique_lock lock(mutex_);
  const auto pending = pending_;
  for (const auto& [read, one] : pending)
    if (one.since < time && one.since != Time::min()) timed_out_ = net::Loop::now();
  lock.unlock();
  for (const auto& [read, one] : pending)
    if (one.since < time) finish(read, why);
}

void ReplayedReads::close() {
  std::unique_lock lock(mutex_);
  is_closed_ = true;
  source_.reset();
  lock.unlock();
  fail_older_than(kNever, {ErrorCode::kInterrupted, "interrupted"});
}

void ReplayedReads::forward(ByteSource& source, Read read, std::uint64_t offset,
                            std::size_t bytes) {
  source.read(read, offset, bytes, [self = shared_from_this(), read](const Result<ByteView>& got) {
    if (got || got.error().code != ErrorCode::kInterrupted) self->finish(read, got);
  });
}

void ReplayedReads::finish(Read read, const Result<ByteView>& got) {
  std::unique_lock lock(mutex_);
  const auto found = pending_.extract(read);
  if (found && !got && !is_closed_ &&
      std::exchange(last_failure_, got.error().message) != got.error().message)
    net::log_warn("read failed: " + last_failure_);
  lock.unlock();
  if (found) found.mapped().done(got);
}

}  // namespace p2p::engine
