// Reads of a content whose chunks come one by one.
#include "engine/reader.h"

#include <atomic>
#include <catch2/catch.hpp>
#include <chrono>
#include <future>
#include <thread>

#include "net/log.h"

using namespace p2p;
using namespace std::chrono_literals;
using engine::Reader;

namespace {

constexpr std::uint32_t kChunk = 64 * 1024;
constexpr ChunkIndex kChunks = 10;
constexpr auto kLong = 20s;  // nothing here takes it, unless it hangs

std::uint8_t byte_at(std::uint64_t offset) {
  return static_cast<std::uint8_t>((offset * 2654435761u) >> 20);
}

// Fails a test that reads a chunk before it is there.
class Chunks : public ChunkReader {
 public:
  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override {
    if (!present[chunk]) return Error{ErrorCode::kCorrupt, "it is not there"};
    for (std::size_t i = 0; i < out.size(); ++i)
      out[i] = byte_at(std::uint64_t{chunk} * kChunk + offset + i);
    return {};
  }
  std::array<std::atomic<bool>, kChunks> present = {};
};

struct Fixture {
  explicit Fixture(std::vector<ChunkIndex> here = {}) {
    Bitfield have(kChunks);
    for (const ChunkIndex chunk : here) {
      have.set(chunk);
      store->present[chunk] = true;
    }
    reads->resume(store, have);
  }
  ~Fixture() { reads->close({ErrorCode::kInterrupted, "the test has ended"}); }

  // What comes of a read: the number of right bytes, or the error.
  using Outcome = Result<std::size_t>;
  std::future<Outcome> read(std::uint64_t offset, std::size_t bytes) {
    auto promise = std::make_shared<std::promise<Outcome>>();
    reads->read(++last, offset, bytes, [promise, offset](const Result<ByteView>& got) {
      if (!got) return promise->set_value(got.error());
      std::size_t right = 0;
      while (right < got->size() && (*got)[right] == byte_at(offset + right)) ++right;
      promise->set_value(right);
    });
    return promise->get_future();
  }
  void come(ChunkIndex chunk) {
    store->present[chunk] = true;
    reads->add(chunk);
  }

  std::shared_ptr<Chunks> store = std::make_shared<Chunks>();
  std::atomic<Time> now = Time{};
  std::atomic<int> needs = 0;
  ByteSource::Read last = 0;
  std::shared_ptr<Reader> reads = std::make_shared<Reader>(Reader::Config{
      Layout{kChunks * kChunk, kChunk}, [this] { return now.load(); }, [this] { ++needs; }});
};

bool is_answered(std::future<Fixture::Outcome>& read) {
  return read.wait_for(0s) == std::future_status::ready;
}

std::size_t right_bytes(std::future<Fixture::Outcome>& read) {
  REQUIRE(read.wait_for(kLong) == std::future_status::ready);
  return read.get().value();
}

std::string failure_of(std::future<Fixture::Outcome>& read) {
  REQUIRE(read.wait_for(kLong) == std::future_status::ready);
  const Fixture::Outcome outcome = read.get();
  REQUIRE_FALSE(outcome.has_value());
  return outcome.error().message;
}

}  // namespace

TEST_CASE("What is here is read at once, over the borders of chunks") {
  Fixture some({2, 3, 4});
  auto read = some.read(3 * kChunk - 100, kChunk + 200);
  REQUIRE(is_answered(read));
  CHECK(right_bytes(read) == kChunk + 200);
}

TEST_CASE("A read waits for all of its chunks, and no other waits for it") {
  Fixture some({0});
  auto waits = some.read(kChunk - 10, kChunk + 20);  // chunks 0, 1 and 2
  CHECK(some.needs == 1);
  CHECK(some.reads->need(true).chunks.front() == 1);
  CHECK(some.reads->need(true).is_pressing);
  auto other = some.read(0, 100);
  CHECK(right_bytes(other) == 100);
  some.come(1);
  CHECK_FALSE(is_answered(waits));
  CHECK(some.reads->need(true).chunks.front() == 2);
  some.come(2);
  CHECK(right_bytes(waits) == kChunk + 20);
  CHECK(some.reads->need(true).is_pressing);  // it may go on at once
  some.now = some.now.load() + 1s;
  CHECK_FALSE(some.reads->need(true).is_pressing);
}

TEST_CASE("Chunks that somebody waits for are needed first, the oldest read before the others") {
  Fixture some;
  auto first = some.read(7 * kChunk, 10), second = some.read(2 * kChunk, 10);
  const auto chunks = some.reads->need(true).chunks;
  REQUIRE(chunks.size() >= 2);
  CHECK(chunks[0] == 7);
  CHECK(chunks[1] == 2);
}

TEST_CASE("A read that is given up gets the error, and the chunk may still come") {
  Fixture some;
  some.now = Time{5s};
  auto lost = some.read(3 * kChunk, 10), kept = some.read(4 * kChunk, 10);
  some.reads->review([](ChunkIndex chunk, Time& since) -> std::optional<Error> {
    CHECK(since == Time{5s});
    since = Time{6s};
    if (chunk == 3) return Error{ErrorCode::kUnreachable, "nobody"};
    return std::nullopt;
  });
  CHECK(failure_of(lost) == "nobody");
  CHECK_FALSE(is_answered(kept));
  some.reads->review([](ChunkIndex chunk, Time& since) -> std::optional<Error> {
    CHECK(chunk == 4);
    CHECK(since == Time{6s});
    return std::nullopt;
  });
  some.come(3);
  auto again = some.read(3 * kChunk, 10);
  CHECK(right_bytes(again) == 10);
}

TEST_CASE("Nobody asks for the chunk of a read that is cancelled") {
  Fixture some;
  auto read = some.read(3 * kChunk, 10);
  some.reads->cancel(some.last);
  some.now = some.now.load() + 10s;
  CHECK(some.reads->need(true).chunks.empty());
}

TEST_CASE("What has become unreadable is told, and to the reader too") {
  Fixture some({3});
  some.store->present[3] = false;
  static int log_lines = 0;
  net::set_log_level(net::LogLevel::kWarn);
  net::set_before_log_line([] { ++log_lines; });
  for (int i = 0; i < 2; ++i) {
    auto read = some.read(3 * kChunk, 10);
    REQUIRE(is_answered(read));
    CHECK_FALSE(read.get().has_value());
  }
  net::set_before_log_line(nullptr);
  CHECK(log_lines == 1);
}

TEST_CASE("A suspended reader releases its store, and reads wait for the next one") {
  Fixture some({1, 2});
  some.reads->suspend();
  CHECK(some.store.use_count() == 1);
  auto kept = some.read(kChunk, 10), evicted = some.read(2 * kChunk, 10);
  some.come(1);
  CHECK_FALSE(is_answered(kept));
  Bitfield have(kChunks);
  have.set(1);
  some.reads->resume(some.store, have);
  CHECK(right_bytes(kept) == 10);
  CHECK(some.reads->need(false).chunks == std::vector<ChunkIndex>{2});
  some.come(2);
  CHECK(right_bytes(evicted) == 10);
}

TEST_CASE("A closed reader fails waiting and later reads with the first reason") {
  Fixture some({1});
  auto waiting = some.read(0, 10);
  some.reads->need(true);
  const int needs = some.needs;
  some.reads->close({ErrorCode::kCorrupt, "first"});
  some.reads->close({ErrorCode::kIo, "second"});
  some.reads->resume(some.store, Bitfield(kChunks, true));
  auto later = some.read(kChunk, 10);
  CHECK(failure_of(waiting) == "first");
  CHECK(failure_of(later) == "first");
  CHECK(some.needs == needs);
  CHECK(some.store.use_count() == 1);
}

TEST_CASE("A read outside the content is refused") {
  Fixture some;
  const std::pair<std::uint64_t, std::size_t> ranges[] = {
      {0, 0}, {kChunks * kChunk, 1}, {1, kChunks * kChunk}, {UINT64_MAX, 2}, {2, SIZE_MAX}};
  for (const auto& [offset, bytes] : ranges) {
    auto read = some.read(offset, bytes);
    CHECK(failure_of(read) == "read past the end of the content");
  }
}

TEST_CASE("read_present() stops at the first missing chunk") {
  Fixture some({0, 2});
  Bytes out(2 * kChunk);
  CHECK(some.reads->read_present(kChunk - 5, out).value() == 5);
  CHECK(out[4] == byte_at(kChunk - 1));
  CHECK(some.reads->read_present(kChunk, out).value() == 0);
}

TEST_CASE(
    "a blocking read keeps its place after a timeout, and is cancelled when it is destroyed") {
  Fixture test;
  Bytes out(10), abandoned(10, 7);
  BlockingRead read(*test.reads, kChunk, out);
  CHECK_FALSE(BlockingRead(*test.reads, 2 * kChunk, abandoned).wait(1ms, {}).has_value());
  CHECK_FALSE(read.wait(1ms, {}).has_value());
  CHECK_FALSE(read.ended().stop_requested());
  Bitfield awaited(kChunks);
  test.reads->mark_awaited(awaited);
  CHECK(awaited.test(1));
  CHECK_FALSE(awaited.test(2));
  test.come(2);
  test.come(1);
  CHECK(read.wait(kLong, {}).value().has_value());
  CHECK(read.ended().stop_requested());
  CHECK(out[9] == byte_at(kChunk + 9));
  CHECK(abandoned == Bytes(10, 7));
}

TEST_CASE("a blocking read can be stopped while the disk hangs") {
  struct Hung : ChunkReader {
    Status read(ChunkIndex, std::uint32_t, MutableBytes) const override {
      stop.request_stop();
      released.wait();
      return {};
    }
    mutable std::stop_source stop;
    std::future<void> released;
  };
  Fixture test;
  std::promise<void> release;
  const auto disk = std::make_shared<Hung>();
  disk->released = release.get_future();
  test.reads->resume(disk, Bitfield(kChunks, true));
  Bytes out(10);
  CHECK(read_blocking(*test.reads, 0, out, disk->stop.get_token()).error().code ==
        ErrorCode::kInterrupted);
  release.set_value();
}

TEST_CASE("A delayed read gets priority by the time of its first poll") {
  Time now;
  const auto reader = std::make_shared<Reader>(
      Reader::Config{Layout{kChunks * kChunk, kChunk}, [&] { return now; }, nullptr, 3s});
  for (int i = 0; i < 3; ++i, now += 1s) {
    reader->wait(1, 4 * kChunk, 1, [](const Status&) {});
    CHECK(reader->need(false).chunks.empty());
  }
  CHECK(reader->need(false).chunks == std::vector<ChunkIndex>{4});
}

TEST_CASE("All missing chunks of a waiting read are needed at once") {
  Fixture some({2});
  auto large = some.read(kChunk, 4 * kChunk), later = some.read(8 * kChunk, 10);
  CHECK(some.reads->need(false).chunks == std::vector<ChunkIndex>{1, 3, 4, 8});
}

TEST_CASE("a read of a damaged chunk waits for up to kMaxRepairs repairs") {
  Fixture test;
  const auto offer = [&] { test.reads->resume(test.store, Bitfield(kChunks, true), {true}); };
  Bytes out(10);
  for (unsigned repair = 0; repair < engine::kMaxRepairs; ++repair) {
    offer();
    CHECK(*test.reads->read_present(0, out) == 0);
  }
  auto read = test.read(0, 10);
  CHECK_FALSE(is_answered(read));
  const bool helps = GENERATE(true, false);
  test.store->present[0] = helps;
  offer();
  CHECK(static_cast<bool>(read.get()) == helps);
}

TEST_CASE("the end of a blob is withheld until its check, and all of a repair") {
  Fixture test;
  test.reads = std::make_shared<Reader>(
      Reader::Config{Layout{std::uint64_t{kChunks} * kChunk, kChunk}, [] { return Time(); }});
  const engine::Assurance unchecked{true, [](ChunkIndex chunk) { return chunk == 0; }};
  test.reads->resume(test.store, Bitfield(kChunks), unchecked);
  for (ChunkIndex chunk = 0; chunk < kChunks; ++chunk) test.come(chunk);
  CHECK(*test.read(0, 10).get() == 10);
  CHECK(test.reads->has_unchecked_reads());
  CHECK(test.reads->is_trusted(0, kChunk));
  CHECK_FALSE(test.reads->is_trusted(1, kChunk));

  for (const std::uint64_t offset : {test.reads->size() - 1, std::uint64_t{0}}) {
    auto read = test.read(offset, 1);
    CHECK_FALSE(is_answered(read));
    test.reads->set_checked();
    CHECK(*read.get() == 1);
    test.reads->resume(test.store, Bitfield(kChunks, true), unchecked);
  }
}

TEST_CASE("a read that the kernel repeats does not wait for a second timeout") {
  Fixture test;
  const auto waited = [&](Duration time) {
    auto read = test.read(0, 10);
    test.now = test.now.load() + time;
    Duration total{};
    test.reads->review([&](ChunkIndex, Time& since) {
      total = test.now.load() - since;
      return Error{ErrorCode::kUnreachable, "timeout"};
    });
    CHECK_FALSE(read.get());
    return total;
  };
  CHECK(waited(30s) == 30s);
  CHECK(waited(1s) == 31s);
  CHECK(waited(1s) == 1s);
}
