// BlobSender: sends a layer or a model's file from the store, while the swarm fills it. If that
// fails or stalls, also in the middle of the body, the rest comes straight from the upstream. Calls
// block; thread-safe.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "base/recent.h"
#include "images/forwarder.h"
#include "images/output.h"
#include "images/upstream.h"
#include "images/waiting.h"
#include "net/disk_thread.h"

namespace p2p::images {

// A download without a new chunk for this long has stalled. Hosts need up to 1.5 s to agree on
// which of them reads the origin.
inline constexpr Duration kStallTime = std::chrono::milliseconds(2500);
// The same within kStallMemory of a stall.
inline constexpr Duration kKnownStallTime = std::chrono::milliseconds(400);
inline constexpr Duration kStallMemory = std::chrono::minutes(10);

// Remembers that downloads into the store stall, so that only the first request waits
// long for one. Thread-safe.
class SwarmHealth {
 public:
  explicit SwarmHealth(std::shared_ptr<Waiting> waiting) : waiting_(std::move(waiting)) {}

  Duration stall_time() const;
  // The blob has had `stored` bytes for `waited`. A wait shorter than kStallTime proves nothing, so
  // the blob is watched for the rest of it, and progress ends the fault.
  void on_stall(const engine::BlobSource& blob, std::uint64_t stored, Duration waited);

 private:
  const std::shared_ptr<Waiting> waiting_;
  std::atomic<Time> stalls_until_ = Time::min();
  std::atomic<bool> is_watching_ = false;
  net::DiskThread watcher_;
};

// A range up to this length, such as a file's footer, waits only kShortRangeTime for the swarm.
// Longer ranges wait kStallTime.
inline constexpr std::uint64_t kShortRangeBytes = std::uint64_t{8} * 1024 * 1024;
inline constexpr Duration kShortRangeTime = std::chrono::milliseconds(300);
// If the upstream is no way out, a response fails after this long without a new chunk: before its
// first byte, and after it.
inline constexpr Duration kPeersOnlyTime = std::chrono::seconds(8);
inline constexpr Duration kMidBodyTime = std::chrono::minutes(1);
// After this many wrong copies, a file is not forwarded for kWrongFilePause. That ends the retries
// of a client that would resume it for ever.
inline constexpr unsigned kMaxWrongCopies = 2;
inline constexpr Duration kWrongFilePause = std::chrono::seconds(5);
inline constexpr std::size_t kMaxDoubtedFiles = 10'000;

struct BlobOrder {
  engine::BlobSource blob;
  FileAnswer answer;
  Upstream* upstream = nullptr;          // of blob.origin
  Upstream::Options first_request = {};  // for a request to it before the response has begun
  // The longest wait for the next bytes of a whole file, even while other chunks arrive.
  Duration client_timeout = std::chrono::seconds(30);
  // The client does not check the digest, so it must not resume a prefix that may be wrong.
  bool guards_resume = false;
};

class BlobSender {
 public:
  BlobSender(std::shared_ptr<Waiting> waiting, Forwarder forwarder,
             std::shared_ptr<Counter> counter)
      : waiting_(waiting),
        forwarder_(std::move(forwarder)),
        counter_(std::move(counter)),
        health_(std::move(waiting)) {}

  // A result means that nothing was sent.
  std::optional<Refused> send(Call& call, BlobOrder order);
  // A small blob from the store or from peers; null if it does not come within `timeout`.
  SharedText read(const engine::BlobSource& blob, Duration timeout, const std::stop_token& stop);
  Duration stall_time() const { return health_.stall_time(); }

 private:
  class Delivery;
  // Why clients may hold a wrong prefix of a file.
  struct Doubts {
    bool has_untrusted_prefix = false;  // a response with unchecked bytes of peers broke off
    unsigned wrong_copies = 0;
    Time last_wrong_copy = Time::min();
  };
  Result<std::shared_ptr<engine::Reader>> open(const engine::BlobSource& blob, Duration timeout,
                                               const std::stop_token& stop);
  Doubts doubts(const Sha256& digest) const;
  void add_doubt(const Sha256& digest, bool is_wrong);

  const std::shared_ptr<Waiting> waiting_;
  const Forwarder forwarder_;
  const std::shared_ptr<Counter> counter_;
  SwarmHealth health_;
  std::atomic<Time> last_progress_ = Time::min();  // of any download that a client waits for
  mutable std::mutex mutex_;
  Recent<Sha256, Doubts> doubts_{kMaxDoubtedFiles};  // guarded by mutex_
};

}  // namespace p2p::images
