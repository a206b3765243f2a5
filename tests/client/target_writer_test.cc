// Each test plays the agent: it sends the events of the cache's handle in an order of its choice.
#include "client/target_writer.h"

#include <atomic>
#include <catch2/catch.hpp>
#include <future>

#include "client/client.h"
#include "crypto/digest.h"
#include "storage/scan/scan.h"
#include "tests/support/file_tree.h"
#include "tests/support/run_until.h"
#include "tests/support/temp_state.h"

namespace p2p::client {
namespace {

namespace fs = std::filesystem;
using test::FileTree;
using test::read_tree;
using test::write_tree;
using Events = std::vector<std::string>;
using ChunkRanges = std::vector<std::pair<ChunkIndex, ChunkIndex>>;

constexpr std::uint32_t kFileBytes = 64 * 1024;  // one chunk

FileTree model() {
  return {{"a", std::string(kFileBytes, 'a')},
          {"b", std::string(kFileBytes, 'b')},
          {"c", std::string(kFileBytes, 'c')}};
}

FileTree older_model() {
  FileTree files = model();
  files["b"] = std::string(kFileBytes, 'x');
  files["surplus"] = "old";
  return files;
}

// Holds a worker thread until the test releases it.
class Gate {
 public:
  void wait() {
    is_reached_ = true;
    opened_.wait();
  }
  bool is_reached() const { return is_reached_; }
  void open() {
    if (!std::exchange(is_open_, true)) opening_.set_value();
  }

 private:
  std::promise<void> opening_;
  const std::shared_future<void> opened_ = opening_.get_future();
  std::atomic<bool> is_reached_ = false;
  bool is_open_ = false;
};

struct ModelBytes : ByteSource {
  void read(Read, std::uint64_t offset, std::size_t count, Done done) override {
    const std::string text(count, static_cast<char>('a' + offset / kFileBytes));
    done(bytes_of(text));
  }
  void cancel(Read) override {}
};

class Fetch {
 public:
  class Handle : public CachedHandle {
   public:
    Handle(Fetch& fetch, engine::Request request, engine::AttemptNotes notes, engine::Events events)
        : CachedHandle(fetch.loop, std::move(request), std::move(events)),
          fetch_(fetch),
          notes_(std::move(notes)) {
      content_ = fetch.content;
      manifest_ = fetch.manifest;
      fetch.cached = this;
    }
    ~Handle() override {
      if (fetch_.cached == this) fetch_.cached = nullptr;
    }

    bool wants_only_manifest() const { return request_.demand == engine::Demand::kManifest; }
    ChunkRanges wanted_chunks() const { return notes_.chunk_ranges; }

    void open() { emit(events_.on_open); }
    void complete() {
      engine::FetchProgress done{"model", true};
      done.path = fetch_.stored;
      emit(events_.on_complete, done);
    }
    void fail(const Error& why) { check(why); }

    Status locate(CopyOut& job) const override {
      if (!fetch_.agent_bytes) return {};
      job.data.clear();
      job.open_bytes = [gate = fetch_.gate, bytes = *fetch_.agent_bytes] {
        gate->wait();
        return bytes;
      };
      return {};
    }
    ConnectTarget target_channel() const override {
      return [gate = fetch_.gate]() -> Result<Fd> {
        gate->wait();
        return io_error("no channel");
      };
    }
    std::shared_ptr<ByteSource> bytes() override { return nullptr; }

   private:
    void close() override {}

    Fetch& fetch_;
    const engine::AttemptNotes notes_;
  };

  Fetch() {
    write_tree(stored, model());
    fs::create_directory(place.parent_path());
    ScanOptions options;
    options.chunk_bytes = kFileBytes;
    manifest = scan_path(stored, options).value().manifest;
    content = content_id_of(encode_manifest(*manifest));
  }
  ~Fetch() { gate->open(); }

  void start() {
    CopySource source{
        [this](engine::Request request, engine::AttemptNotes notes, engine::Events handlers) {
          ++requests;
          return std::make_unique<Handle>(*this, std::move(request), std::move(notes),
                                          std::move(handlers));
        }};
    engine::Events handlers;
    handlers.on_open = [this] { events.emplace_back("open"); };
    handlers.on_complete = [this](const auto&) { events.emplace_back("complete"); };
    handlers.on_failed = [this](const Error& why) {
      events.emplace_back("failed");
      failure = why;
    };
    writer =
        open_target_writer(loop, std::move(source), {.source = Link{content}, .target = target}, {},
                           std::move(handlers));
  }

  // Responds to the request for the manifest, and waits for that of the data.
  void start_update() {
    target.placement.updates = target.placement.deletes = true;
    start();
    REQUIRE(cached->wants_only_manifest());
    cached->open();
    test::run_loop_until(loop, [&] { return requests == 2 || has_ended(); });
  }

  void open() {
    cached->open();
    test::run_loop_until(loop, [&] { return !events.empty(); });
  }

  // Starts a copy whose first read waits at the gate, and then gets `bytes`.
  void start_held_copy(Result<std::shared_ptr<ByteSource>> bytes) {
    agent_bytes = std::move(bytes);
    start();
    open();
    cached->complete();
    test::run_loop_until(loop, [&] { return gate->is_reached(); });
  }

  // Delivers the events that have been sent, and those that their handlers post.
  void deliver() {
    test::run_loop_until(loop, [polls = 0]() mutable { return ++polls > 3; });
  }

  bool has_ended() const { return !events.empty() && events.back() != "open"; }
  void wait_for_end() {
    test::run_loop_until(loop, [&] { return has_ended(); });
  }
  bool has_left_nothing() const { return fs::is_empty(place.parent_path()); }

  test::TempState state;
  test::TempFolder temp;
  const fs::path stored = temp / "store/model", place = temp / "out/model";
  std::shared_ptr<const Manifest> manifest;
  ContentId content;
  engine::Target target{.output = place, .copy = CopyMode::kCopy};
  const std::shared_ptr<Gate> gate = std::make_shared<Gate>();
  std::optional<Result<std::shared_ptr<ByteSource>>> agent_bytes;  // in place of `stored`

  net::Loop loop;
  Handle* cached = nullptr;  // the open handle of the cache, if any
  int requests = 0;
  Events events;
  Error failure;
  std::unique_ptr<engine::Handle> writer;
};

TEST_CASE_METHOD(Fetch, "a target appears only once the cache has the content") {
  start();
  open();
  CHECK(has_left_nothing());

  cached->complete();
  wait_for_end();
  CHECK(events == Events{"open", "complete"});
  CHECK(read_tree(place) == model());
}

TEST_CASE_METHOD(Fetch, "a file in the way is refused before the cache gets a request") {
  write_tree(place.parent_path(), {{"model", "mine"}});
  start();
  wait_for_end();

  CHECK(failure.code == ErrorCode::kExists);
  CHECK(failure.side == Side::kTarget);
  CHECK(requests == 0);
  CHECK(test::file_text(place) == "mine");
}

TEST_CASE_METHOD(Fetch, "a folder in the way is refused before any data is downloaded") {
  write_tree(place, {{"mine", "1"}});
  start();
  REQUIRE(cached->wants_only_manifest());
  cached->open();
  wait_for_end();

  CHECK(failure.code == ErrorCode::kExists);
  CHECK(requests == 1);
}

TEST_CASE_METHOD(Fetch, "a target that appears during the download is not replaced") {
  start();
  open();
  write_tree(place, {{"mine", "1"}});
  cached->complete();
  wait_for_end();

  CHECK(failure.code == ErrorCode::kExists);
  CHECK(read_tree(place.parent_path()) == FileTree{{"model/mine", "1"}});
}

TEST_CASE_METHOD(Fetch, "a damaged copy in the cache does not reach the target") {
  start();
  open();
  write_tree(stored, {{"b", std::string(kFileBytes, 'x')}});
  cached->complete();
  wait_for_end();

  CHECK(failure.code == ErrorCode::kCorrupt);
  CHECK(failure.side == Side::kStore);
  CHECK(has_left_nothing());
}

TEST_CASE_METHOD(Fetch, "an update requests the missing chunks, and deletes only at its end") {
  write_tree(place, older_model());
  start_update();
  CHECK(cached->wanted_chunks() == ChunkRanges{{1, 2}});
  open();
  CHECK(test::file_text(place / "surplus") == "old");

  SECTION("the download completes") {
    cached->complete();
    wait_for_end();
    CHECK(events == Events{"open", "complete"});
    CHECK(read_tree(place) == model());
  }
  SECTION("the download fails") {
    cached->fail(unreachable_error("no peer has it"));
    wait_for_end();
    CHECK(failure.code == ErrorCode::kUnreachable);
    CHECK(read_tree(place) == older_model());
  }
}

TEST_CASE_METHOD(Fetch, "an update that only deletes requests no data") {
  write_tree(place, model());
  write_tree(place, {{"surplus", "old"}});
  start_update();

  CHECK(events == Events{"open", "complete"});
  CHECK(requests == 1);
  CHECK(read_tree(place) == model());
}

TEST_CASE_METHOD(Fetch, "an update deletes nothing in a target that appears during the download") {
  start_update();
  open();
  write_tree(place, {{"mine", "1"}});
  cached->complete();
  wait_for_end();

  FileTree expected = model();
  expected["mine"] = "1";
  CHECK(read_tree(place) == expected);
}

TEST_CASE_METHOD(Fetch, "an interrupted download leaves nothing at the target") {
  start();
  open();
  writer->interrupt();
  wait_for_end();

  CHECK(failure.code == ErrorCode::kInterrupted);
  CHECK(cached == nullptr);
  CHECK(has_left_nothing());
}

TEST_CASE_METHOD(Fetch, "an interrupted copy fails only after it has removed its files") {
  start_held_copy({std::make_shared<ModelBytes>()});
  writer->interrupt();
  deliver();
  CHECK_FALSE(has_ended());

  gate->open();
  wait_for_end();
  CHECK(failure.code == ErrorCode::kInterrupted);
  CHECK(has_left_nothing());
}

TEST_CASE_METHOD(Fetch, "a copy that can still read finishes after the loss of the agent") {
  start_held_copy({std::make_shared<ModelBytes>()});
  cached->fail(agent_gone());
  deliver();
  CHECK_FALSE(has_ended());

  gate->open();
  test::run_loop_until(loop, [&] { return events.back() == "failed"; });
  CHECK(events == Events{"open", "complete", "failed"});
  CHECK(read_tree(place) == model());
}

TEST_CASE_METHOD(Fetch, "a copy whose read is cut off reports the reason of the agent") {
  start_held_copy(interrupted_error("cut off"));

  SECTION("the agent has given one") {
    cached->fail(corrupt_error("removed"));
    deliver();
    gate->open();
    wait_for_end();
    CHECK(failure.code == ErrorCode::kCorrupt);
  }
  SECTION("the agent stays silent") {
    gate->open();
    wait_for_end();
    CHECK(failure.cause == Cause::kConnectionLost);
  }
  CHECK(has_left_nothing());
}

TEST_CASE_METHOD(Fetch, "an only copy that fails on both sides reports the cause") {
  target.copy = CopyMode::kNone;
  start();
  cached->on_needs_target();
  test::run_loop_until(loop, [&] { return gate->is_reached(); });

  // The agent repeats an error of the target with the same code.
  const bool is_agent_lost = GENERATE(false, true);
  cached->fail(is_agent_lost ? agent_gone() : io_error("repeated").on(Side::kTarget));
  deliver();
  CHECK_FALSE(has_ended());

  gate->open();
  wait_for_end();
  CHECK(failure.message == (is_agent_lost ? agent_gone().message : "no channel"));
}

}  // namespace
}  // namespace p2p::client
