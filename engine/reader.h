// Reader: reads a content while its chunks still arrive. It is the only class that waits for
// missing chunks; mounts, stdout, HTTP and the mirrors all read through it.
#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "content/byte_source.h"
#include "content/chunk_reader.h"
#include "engine/read_ahead.h"

namespace p2p::engine {

// Thread-safe. Create it by make_shared, since its worker thread shares the ownership.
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
  };
  explicit Reader(Config config);

  // ---- for those who read ----

  std::uint64_t size() const { return config_.layout.total_bytes; }
  MountPoint mount() const;
  void read(Read read, std::uint64_t offset, std::size_t bytes, Done done) override;
  void cancel(Read read) override;
  // The two halves of read(), for callers with threads and buffers of their own. The first copies
  // up to the next missing chunk, and returns the number of bytes. The second calls `ready`, which
  // must not block, when the range is present or cannot come; perhaps within the call.
  Result<std::size_t> read_present(std::uint64_t offset, MutableBytes out);
  void wait(Read read, std::uint64_t offset, std::size_t bytes,
            std::function<void(const Status&)> ready);

  // Declares a range that will be read. From then on, read-ahead stays within such ranges.
  void will_read(std::uint64_t offset, std::uint64_t bytes);

  // ---- for the transfer ----

  // Reads wait while there is no store, as at first.
  void resume(std::shared_ptr<const ChunkReader> store, Bitfield have);
  void suspend();
  void add(ChunkIndex chunk);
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
  struct Waiting {
    ChunkIndex first, last;
    std::function<void(const Status&)> ready;
    Time since;
  };
  ChunkIndex chunk_at(std::uint64_t offset) const;
  // These need mutex_.
  bool is_present(ChunkIndex first, ChunkIndex last) const;
  void note_read(std::uint64_t offset, std::size_t bytes);
  void notify();
  void wake(std::unique_lock<std::mutex> lock);

  Status copy(const ChunkReader& store, std::uint64_t offset, MutableBytes out);
  void answer(Read read, std::uint64_t offset, std::size_t bytes, Done done);
  void log_failure(const Error& why);
  void run_on_worker(std::function<void()> job);
  void work();

  const Config config_;
  mutable std::mutex mutex_;
  // All below is guarded by mutex_.
  std::shared_ptr<const ChunkReader> store_;
  MountPoint mount_;
  Bitfield have_;
  std::optional<Error> closed_;
  std::map<Read, Waiting> waiting_;  // the oldest first
  ReadAhead ahead_;
  Bitfield selected_;
  std::optional<ChunkIndex> position_;  // of the last read
  std::vector<ChunkIndex> used_;
  Time last_wake_ = Time::min();
  bool is_notified_ = false;  // since the last need()
  std::string last_failure_;
  std::deque<std::function<void()>> jobs_;
  std::condition_variable has_work_;
  bool has_worker_ = false;
};

}  // namespace p2p::engine
