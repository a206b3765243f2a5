// ByteSource: asynchronous, cancellable reads from a content, whose files follow one another in the
// order of the manifest.
#pragma once

#include <cstdint>
#include <functional>

#include "base/bytes.h"
#include "base/result.h"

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
  // The caller no longer waits for the read. `done` may still be called.
  virtual void cancel(Read read) = 0;
};

// Unique in this process, and above all numbers that a caller counts from zero.
ByteSource::Read next_read_number();

// Fills `out`, and blocks until that is done or fails.
Status read_blocking(ByteSource& source, std::uint64_t offset, MutableBytes out);

}  // namespace p2p
