#include "tools/p2p/stream_fetch.h"

#include <condition_variable>
#include <cstdlib>
#include <mutex>
#include <system_error>
#include <thread>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "os/temp_folder.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

// Writes chunks to stdout in their order, on a thread of its own: whoever reads may be slow.
class Writer {
 public:
  // Both are called on that thread: `at` with the chunk that is waited for, `done` at the end.
  Writer(std::function<void(ChunkIndex)> at, std::function<void(Status)> done)
      : at_(std::move(at)), done_(std::move(done)) {}
  ~Writer() {
    {
      const std::lock_guard lock(mutex_);
      ended_ = true;
      changed_.notify_one();
    }
    if (thread_.joinable()) thread_.join();
  }

  // kIo where the system starts no more threads.
  // `from` and `bytes`: what of the content is written.
  Status open(std::shared_ptr<const Store> store, const Layout& layout, std::uint64_t from,
              std::uint64_t bytes, Bitfield have) {
    store_ = std::move(store);
    layout_ = layout;
    at_byte_ = from;
    end_ = from + bytes;
    have_ = std::move(have);
    try {
      thread_ = std::thread([this] { run(); });
    } catch (const std::system_error& failure) {
      return Error{ErrorCode::kIo, absl::StrCat("cannot start a thread: ", failure.what())};
    }
    return {};
  }
  void add(ChunkIndex chunk) {
    const std::lock_guard lock(mutex_);
    have_.set(chunk);
    changed_.notify_one();
  }

 private:
  void run() { done_(write_all_chunks()); }

  Status write_all_chunks() {
    Bytes block;
    while (at_byte_ < end_) {
      const auto chunk = static_cast<ChunkIndex>(at_byte_ / layout_.chunk_bytes);
      if (!wait_for(chunk)) return {};  // it ended otherwise
      const auto offset = static_cast<std::uint32_t>(at_byte_ - layout_.offset_of(chunk));
      block.resize(std::min<std::uint64_t>(layout_.length_of(chunk) - offset, end_ - at_byte_));
      P2P_TRY(store_->read(chunk, offset, block));
      P2P_TRY(write_to_stdout(text_of(block)));
      at_byte_ += block.size();
    }
    return {};
  }

  bool wait_for(ChunkIndex chunk) {
    std::unique_lock lock(mutex_);
    if (!have_.test(chunk)) at_(chunk);
    changed_.wait(lock, [&] { return have_.test(chunk) || ended_; });
    return have_.test(chunk);
  }

  std::function<void(ChunkIndex)> at_;
  std::function<void(Status)> done_;
  std::shared_ptr<const Store> store_;
  Layout layout_{};
  std::uint64_t at_byte_ = 0, end_ = 0;  // of the content
  std::mutex mutex_;
  std::condition_variable changed_;
  Bitfield have_;  // guarded by mutex_, as the next
  bool ended_ = false;
  std::thread thread_;
};

// Where in the content the one file is that goes to stdout.
Status find_file(const Manifest& manifest, const PartPatterns& patterns, std::uint64_t& from,
                 std::uint64_t& bytes) {
  if (patterns.empty() && manifest.root == Manifest::Root::kFolder)
    return Error{ErrorCode::kUsage,
                 absl::StrCat(manifest.name,
                              " is a folder, which has no one stream of bytes: fetch it to a path, "
                              "or choose one file of it by --only")};
  P2P_ASSIGN(const Part part, choose_part(manifest, patterns));
  std::size_t files = 0;
  std::uint64_t start = 0;
  for (std::size_t i = 0; i < part.chosen.size(); ++i) {
    const Entry& entry = manifest.entries[i];
    if (part.chosen[i] && entry.is_file() && ++files == 1) {
      from = start;
      bytes = entry.size_bytes;
    }
    start += entry.size_bytes;
  }
  if (files == 1) return {};
  return Error{ErrorCode::kUsage,
               absl::StrCat(files, " files of ", manifest.name,
                            " match, and stdout takes one: choose it by --only, or fetch them to "
                            "a path")};
}

}  // namespace

Status fetch_to_stdout(net::FetchConfig config, net::FetchHandlers handlers) {
  P2P_ASSIGN(auto folder, TemporaryFolder::make("fetch"));
  config.output = folder->path() / "content";
  config.is_passing = true;
  // Peers are served for as long as whoever reads takes.
  config.linger = std::chrono::hours(24 * 365);
  net::Loop loop;
  net::Fetch* running = nullptr;  // while its loop runs
  bool interrupted = false;
  Writer writer([&](ChunkIndex chunk) { loop.post([&, chunk] { running->read_from(chunk); }); },
                [&](Status outcome) { loop.post([&, outcome] { running->finish(outcome); }); });
  Layout layout;
  std::uint64_t from = 0, bytes = 0;
  const PartPatterns part = config.part.value_or(PartPatterns());
  handlers.on_manifest = [&](const std::shared_ptr<const Manifest>& manifest) {
    layout = manifest->layout();
    if (const Status found = find_file(*manifest, part, from, bytes); !found)
      running->finish(found);
  };
  handlers.on_open = [&](const std::shared_ptr<const Store>& store, const Bitfield& have) {
    const Status opened = writer.open(store, layout, from, bytes, have);
    if (!opened) running->finish(opened);
  };
  // Where it was put on its way tells nobody anything.
  handlers.on_done = [&, done = std::move(handlers.on_done)](const net::FetchProgress& progress) {
    net::FetchProgress shown = progress;
    shown.path = progress.name;
    if (done) done(shown);
  };
  handlers.on_chunk = [&](ChunkIndex chunk) { writer.add(chunk); };
  net::Fetch fetch(loop, std::move(config), std::move(handlers));
  running = &fetch;
  loop.on_termination([&](int) {
    if (std::exchange(interrupted, true)) std::_Exit(kInterrupted);
    fetch.finish(Error{ErrorCode::kInterrupted, "interrupted"});
  });
  const Status outcome = fetch.run();
  if (!interrupted) return outcome ? outcome : folder->without_path(outcome.error());
  // The writer may hang at who does not read; it is not waited for.
  folder.reset();
  tell("p2p: interrupted");
  std::_Exit(kInterrupted);
}

}  // namespace p2p::cli
