// ByteSource: asynchronous, cancellable reads from a content, whose files follow one another in the
// order of the manifest.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"
#include "content/layout.h"

namespace p2p {

// Thread-safe.
class ByteSource {
 public:
  using Read = std::uint64_t;  // chosen by the caller; no number is used twice
  // The bytes are valid during the call.
  using Done = std::function<void(const Result<ByteView>&)>;

  virtual ~ByteSource() = default;

  // Reads at least one byte. `done` is called once, within the call or later on any thread. A read
  // that waits does not delay other reads.
  virtual void read(Read read, std::uint64_t offset, std::size_t bytes, Done done) = 0;
  // As read(), but this thread does not wait for a disk either.
  virtual void read_in_background(Read number, std::uint64_t offset, std::size_t bytes, Done done) {
    read(number, offset, bytes, std::move(done));
  }
  // The caller no longer waits for the read. `done` may still be called.
  virtual void cancel(Read read) = 0;
};

// Unique in this process, and above all numbers that a caller counts from zero.
ByteSource::Read next_read_number();

// A read into `out` that a thread can wait for, and give up on, even if the disk hangs. Destroying
// it cancels the read, and `out` is not written after that.
class BlockingRead {
 public:
  BlockingRead(ByteSource& source, std::uint64_t offset, MutableBytes out);
  BlockingRead(const BlockingRead&) = delete;
  ~BlockingRead();

  // Nothing if the read still runs after `timeout`, or on `stop`. It may be called again.
  std::optional<Status> wait(Duration timeout, const std::stop_token& stop);
  // Stops when the read has ended, for a caller that races it against other work.
  std::stop_token ended() const;

 private:
  struct State;
  ByteSource& source_;
  const ByteSource::Read number_ = next_read_number();
  const std::shared_ptr<State> state_;
};

// Fills `out`, and blocks until that is done or fails. kInterrupted on `stop`.
Status read_blocking(ByteSource& source, std::uint64_t offset, MutableBytes out,
                     const std::stop_token& stop = {});

// Passes the bytes from `first` up to `end` to `sink`, each chunk as soon as it is there.
Status read_range(ByteSource& source, std::uint64_t first, std::uint64_t end, const Layout& layout,
                  const std::function<Status(ByteView)>& sink, const std::stop_token& stop = {});

}  // namespace p2p
