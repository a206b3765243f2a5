#include "content/byte_source.h"

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <mutex>
#include <optional>

namespace p2p {

ByteSource::Read next_read_number() {
  static std::atomic<ByteSource::Read> next = ByteSource::Read{1} << 63;
  return next++;
}

Status read_blocking(ByteSource& source, std::uint64_t offset, MutableBytes out) {
  std::mutex mutex;
  std::condition_variable answered;
  std::optional<Status> outcome;
  source.read(next_read_number(), offset, out.size(), [&](const Result<ByteView>& bytes) {
    if (bytes) std::copy(bytes->begin(), bytes->end(), out.begin());
    const std::lock_guard lock(mutex);
    outcome = bytes ? Status() : bytes.error();
    answered.notify_one();
  });
  std::unique_lock lock(mutex);
  answered.wait(lock, [&] { return outcome.has_value(); });
  return *outcome;
}

}  // namespace p2p
