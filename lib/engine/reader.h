// Reader: reads a content while its chunks still arrive. It is the only class that waits for
// missing chunks; mounts, stdout, HTTP and the mirrors all read through it.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "base/id.h"
#include "content/byte_source.h"
#include "content/chunk_reader.h"
#include "engine/read_ahead.h"

namespace p2p::engine {

// A read of a damaged chunk fails once this many repairs in a row have not helped.
inline constexpr unsigned kMaxRepairs = 3;
// After a failed read-ahead, the kernel repeats the read at once. A read that follows a failed one
// this soon continues its wait, so that a program waits for one timeout only.
inline constexpr Duration kRepeatedReadTime = std::chrono::milliseconds(500);

// The guarantees that a transfer gives its readers for the stored chunks.
struct Assurance {
  // A failed read leads to a repair and another resume(), so the read waits.
  bool is_repaired = false;
  // Set for a blob until its SHA-256 is checked, and its last chunk cannot be read meanwhile.
  // Tells whether a chunk came from the origin or from a trusted peer. Thread-safe.
  std::function<bool(ChunkIndex)> is_trusted = nullptr;
  // Earlier downloads of the blob that failed the check. Clients may have wrong parts of it.
  unsigned mismatches = 0;
  // The digest of a stored chunk. Thread-safe; may be null.
  std::function<std::optional<Digest>(ChunkIndex)> digest_of = nullptr;
};

// Thread-safe. Create it by make_shared, since the jobs of its worker thread share the ownership.
class Reader : public ByteSource, public std::enable_shared_from_this<Reader> {
 public:
  struct Config {
    Layout layout;
    std::function<Time()> now;
    // need() has changed. Called on any thread, never after close(); must not call the reader.
    std::function<void()> on_need = nullptr;
    // A read gets priority only after it has waited this long.
    Duration priority_delay{0};
    bool logs_failures = true;
    Bitfield selected = {};  // read-ahead stays within these chunks, unless its size is 0
    // Takes over a read() whose wait has failed with Cause::kSourceChanged. Blocks.
    std::function<Status(std::uint64_t offset, MutableBytes out)> read_directly = nullptr;
  };
  explicit Reader(Config config);

  // ---- for those who read ----

  std::uint64_t size() const { return config_.layout.total_bytes; }
  const Layout& layout() const { return config_.layout; }
  MountPoint mount() const;
  void read(Read read, std::uint64_t offset, std::size_t bytes, Done done) override;
  void read_in_background(Read read, std::uint64_t offset, std::size_t bytes, Done done) override;
  void cancel(Read read) override;
  // The two halves of read(), for callers with threads and buffers of their own. The first copies
  // up to the next missing chunk, and returns the number of bytes. The second calls `ready`, which
  // must not block, when the range is present or cannot come; perhaps within the call.
  Result<std::size_t> read_present(std::uint64_t offset, MutableBytes out);
  void wait(Read read, std::uint64_t offset, std::size_t bytes,
            std::function<void(const Status&)> ready);

  // How many of these bytes precede the next missing chunk.
  std::uint64_t present_bytes(std::uint64_t offset, std::uint64_t bytes) const;
  // Declares a range that will be read. From then on, read-ahead stays within such ranges.
  void will_read(std::uint64_t offset, std::uint64_t bytes);

  // Whether the range is checked, or came from trusted sources. If not, waiting for the content's
  // last byte waits for the check.
  bool is_trusted(std::uint64_t offset, std::uint64_t bytes) const;
  bool had_mismatch() const;
  // Known for the stored chunks of a blob, also before its check.
  std::optional<Digest> digest_of(ChunkIndex chunk) const;

  // ---- for the transfer ----

  // Reads wait while there is no store, as at first.
  void resume(std::shared_ptr<const ChunkReader> store, Bitfield have, Assurance assurance = {});
  void suspend();
  void add(ChunkIndex chunk);
  // The blob is whole and has passed its check.
  void set_checked();
  bool was_checked() const;
  // It has handed out bytes for which only the current download's check can vouch.
  bool has_unchecked_reads() const;
  // Fails all reads from now on.
  void close(const Error& why);
  bool was_read() const;

  struct Need {
    std::vector<ChunkIndex> chunks;  // missing ones, the most urgent first
    std::vector<ChunkIndex> used;    // read since the last call
    bool is_blocked = false;         // a read waits
    bool is_pressing = false;        // or did a moment ago, as between two small files
  };
  Need need(bool read_ahead);
  // Sets the chunks that waiting reads touch.
  void mark_awaited(Bitfield& chunks) const;
  // Asks for each waiting read, by its first missing chunk, whether it fails now. The verdict may
  // move `since`, the start of the wait.
  using Verdict = std::function<std::optional<Error>(ChunkIndex, Time& since)>;
  void review(const Verdict& verdict);

 private:
  struct Worker;
  struct Waiting {
    ChunkIndex first, last;
    std::function<void(const Status&)> ready;
    Time since;
    bool is_repeat;
  };
  struct FailedWait {
    ChunkIndex first, last;
    Time since, end;
  };
  ChunkIndex chunk_at(std::uint64_t offset) const;
  // These need mutex_.
  bool is_present(ChunkIndex first, ChunkIndex last) const;
  bool is_withheld(ChunkIndex chunk) const;
  std::shared_ptr<const ChunkReader> take_store();
  void note_read(std::uint64_t offset, std::size_t bytes);
  void notify();
  void wake(std::unique_lock<std::mutex> lock);

  // False: a chunk is damaged, and counts as missing until it is repaired.
  Result<bool> copy(const ChunkReader& store, std::uint64_t offset, MutableBytes out);
  bool await_repair(const ChunkReader& store, ChunkIndex chunk);
  Status begin_read(std::uint64_t offset, std::size_t bytes);
  void answer(Read read, std::uint64_t offset, std::size_t bytes, Done done);
  void answer_on_worker(Read read, std::uint64_t offset, std::size_t bytes, Done done);
  void log_failure(const Error& why);
  void run_on_worker(std::function<void()> job);

  const Config config_;
  const std::shared_ptr<Worker> worker_;
  mutable std::mutex mutex_;
  // All below is guarded by mutex_.
  std::shared_ptr<const ChunkReader> store_;
  MountPoint mount_;
  Bitfield have_;
  Assurance assurance_;
  bool was_checked_ = false, has_unchecked_reads_ = false;
  std::map<ChunkIndex, unsigned> repairs_;
  std::vector<FailedWait> failed_waits_;
  std::optional<Error> closed_;
  std::map<Read, Waiting> waiting_;  // the oldest first
  ReadAhead ahead_;
  Bitfield selected_;
  std::optional<ChunkIndex> position_;  // of the last read
  std::vector<ChunkIndex> used_;
  Time last_wake_ = Time::min();
  bool is_notified_ = false;  // since the last need()
  std::string last_failure_;
};

}  // namespace p2p::engine
