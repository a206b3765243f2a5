// ReplayedReads: forwards reads to the current engine, and repeats those that its loss interrupted.
// Thread-safe.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <mutex>

#include "base/time.h"
#include "content/byte_source.h"

namespace p2p::engine {

class ReplayedReads : public ByteSource, public std::enable_shared_from_this<ReplayedReads> {
 public:
  void read(Read read, std::uint64_t offset, std::size_t bytes, Done done) override;
  void cancel(Read read) override;

  bool was_used() const { return was_used_; }
  // Null while there is no engine.
  void set_source(const std::shared_ptr<ByteSource>& source);
  void fail_older_than(Time time, const Error& why);
  // All reads fail with kInterrupted from now on.
  void close();

 private:
  struct Pending {
    std::uint64_t offset;
    std::size_t bytes;
    Done done;
    Time since;
  };

  void forward(ByteSource& source, Read read, std::uint64_t offset, std::size_t bytes);
  void finish(Read read, const Result<ByteView>& got);

  std::atomic<bool> was_used_ = false;
  std::mutex mutex_;
  std::shared_ptr<ByteSource> source_;
  std::map<Read, Pending> pending_;
  std::string last_failure_;
  Time timed_out_ = Time::min();
  bool is_closed_ = false;
};

}  // namespace p2p::engine
