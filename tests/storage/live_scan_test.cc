#include "storage/scan/live_scan.h"

#include <catch2/catch.hpp>
#include <fstream>

#include "content/hash_chunks.h"
#include "content/name_pattern.h"
#include "tests/storage/disk_support.h"
#include "tests/support/child.h"
#include "tests/support/skip.h"

using namespace p2p;
using namespace p2p::test;

namespace {

// Too large for an early snapshot.
constexpr std::size_t kLiveBytes = kMaxEarlySnapshotBytes + 1000;

struct LiveTree {
  LiveTree() {
    for (const char* name : {"a", "b", "c"})
      write_file(root / name, random_text(kLiveBytes, *name));
  }
  Scan hash(const std::function<void()>& during = [] {}) {
    live.emplace(walk_paths({root}, {.tree = {.archive = true}}).value(), FileSet::Mode::kRead);
    std::once_flag once;
    const HashJob job{1, [&](std::uint64_t, std::uint64_t) { std::call_once(once, during); }};
    return live->hash({.job = job}, space).value();
  }
  std::string dropped() const {
    std::string names;
    for (const LiveScan::File& file : live->files())
      if (file.is_dropped()) names += live->manifest().entries[file.entry].path;
    return names;
  }

  TempFolder temp;
  std::filesystem::path root = temp / "tree";
  SnapshotSpace space;
  std::optional<LiveScan> live;
};

bool serves_all(const Scan& scan) {
  const Bitfield all(scan.manifest->layout().chunk_count(), true);
  return validate_manifest(*scan.manifest) &&
         check_chunks(*scan.manifest, *scan.files, all, {})->all();
}

}  // namespace

TEST_CASE("a live scan of a quiet tree gives the content of a plain scan") {
  LiveTree tree;
  write_file(tree.root / "d/small", "text");
  std::filesystem::create_hard_link(tree.root / "a", tree.root / "d/twin");
  CHECK((*tree.hash().manifest == *scan_path(tree.root, {.tree = {.archive = true}})->manifest));
}

TEST_CASE("a live scan drops files that are rewritten or removed, or that grow after they ended") {
  LiveTree tree;
  const Scan scan = tree.hash([&] {
    write_file(tree.root / "a", random_text(kLiveBytes + 1, 9));
    std::ofstream(tree.root / "b", std::ios::app) << "more";
    std::filesystem::remove(tree.root / "c");
  });
  CHECK(tree.dropped() == "abc");
  CHECK_FALSE(tree.live->files()[0].is_log);
  CHECK(tree.live->files()[1].is_log);
  CHECK(serves_all(scan));
}

TEST_CASE("a live scan drops a file that is rewritten at a greater length before it is hashed") {
  LiveTree tree;
  const std::string head = random_text(GENERATE(0U, 20'000U), 7);
  write_file(tree.root / "c", head + random_text(kLiveBytes, 8));
  const Scan scan =
      tree.hash([&] { write_file(tree.root / "c", head + random_text(kLiveBytes + 1, 9)); });
  CHECK(tree.dropped() == "c");
  CHECK(serves_all(scan));
}

TEST_CASE("a file that grows without having been watched is tried again, as a possible log") {
  LiveTree tree;
  Walked walked = walk_paths({tree.root}, {.tree = {.archive = true}}).value();
  walked.began_ns += std::chrono::nanoseconds(kRecentChange + kQuietTime).count();
  tree.live.emplace(std::move(walked), FileSet::Mode::kRead);
  std::ofstream(tree.root / "b", std::ios::app) << "more";
  write_file(tree.root / "c", random_text(kLiveBytes + 1, 9));
  REQUIRE(tree.live->hash({}, tree.space));
  REQUIRE(tree.dropped() == "bc");
  CHECK(tree.live->files()[1].is_log);

  const auto retry = tree.live->retry({tree.live->files()[1], tree.live->files()[2]});
  const Scan scan = retry->hash({}, tree.space).value();
  CHECK(scan.manifest->layout().total_bytes == 2 * kLiveBytes + 5);
  CHECK(serves_all(scan));
}

TEST_CASE("a revision hashes only the chunks of the dropped file") {
  LiveTree tree;
  const Scan first = tree.hash();
  write_file(tree.root / "a", "short");
  CHECK_FALSE(serves_all(first));
  CHECK(tree.live->is_stale());

  std::uint64_t hashed = 0;
  const Scan second =
      tree.live
          ->revise(
              {1, [&](std::uint64_t, std::uint64_t total) { hashed = std::max(hashed, total); }})
          .value();
  CHECK(hashed <= kLiveBytes + second.manifest->chunk_bytes);
  CHECK((serves_all(second) && !tree.live->is_stale()));

  const Scan third = tree.live->retry({tree.live->files()[0]})->hash({}, tree.space).value();
  write_file(tree.root / "a", "again");
  CHECK((third.manifest->layout().total_bytes == 5 && serves_all(third)));
}

TEST_CASE("early snapshots are limited in number and bytes") {
  LiveTree tree;
  for (std::size_t i = 0; i <= kMaxEarlySnapshots; ++i)
    write_file(tree.root / std::to_string(i), "x");
  CHECK(serves_all(tree.hash()));
  CHECK(std::ranges::count(tree.live->files(), LiveScan::State::kSnapshot,
                           &LiveScan::File::state) == kMaxEarlySnapshots);

  std::filesystem::resize_file(tree.root / "a", kSnapshotMemoryBytes);
  const Fd large(open((tree.root / "a").c_str(), O_RDONLY));
  CHECK_FALSE(tree.space.add(large, kSnapshotMemoryBytes, SnapshotSpace::Medium::kMemory).value());
}

TEST_CASE("an open file is whole once it is quiet, or if it only grows") {
  using namespace std::chrono_literals;
  using enum WriteWatch::Verdict;
  // Returns the first verdict for a file that changes with each look, until it reaches its last
  // size.
  const auto watch = [](bool may_grow, Writers writers, std::vector<std::uint64_t> sizes) {
    WriteWatch watching(may_grow);
    for (std::size_t i = 0;; ++i) {
      const std::size_t step = std::min(i, sizes.size() - 1);
      const auto verdict =
          watching.on_look({i * 500ms, 0s, {sizes[step], std::int64_t(step), 1, 1}, writers});
      if (verdict != kUnfinished || watching.has_expired()) return std::pair(verdict, int(i));
    }
  };
  CHECK(watch(false, Writers::kNone, {9000}) == std::pair(kWhole, 0));
  CHECK(watch(false, Writers::kUnknown, {10}) == std::pair(kWhole, 1));
  CHECK(watch(false, Writers::kUnknown, {0}) == std::pair(kWhole, 2));
  CHECK(watch(false, Writers::kSome, {0, 9000}) == std::pair(kWhole, 3));
  CHECK(watch(true, Writers::kSome, {1, 2, 3, 4, 5}) == std::pair(kGrowing, 4));
  CHECK(watch(false, Writers::kSome, {1, 2, 3, 4, 5}).first == kUnfinished);
  CHECK(watch(true, Writers::kSome, {1, 2, 0, 4, 5}).first == kUnfinished);
  CHECK(watch(true, Writers::kSome, {5, 5, 5, 5, 5}).first == kUnfinished);
}

TEST_CASE("a coarse timestamp does not make a file look quiet") {
  using namespace std::chrono_literals;
  const auto wait_for_whole = [](std::chrono::nanoseconds ctime, std::uint64_t bytes) {
    WriteWatch watch(false);
    auto waited = 0ms;
    while (watch.on_look({waited, 900ms + waited, {bytes, 0, 1, ctime.count()}}) !=
           WriteWatch::Verdict::kWhole) {
      REQUIRE_FALSE(watch.has_expired());
      waited += 100ms;
    }
    return waited;
  };
  CHECK(wait_for_whole(7001ms, 9000) == 100ms);
  CHECK(wait_for_whole(7s, 9000) == 1100ms);
  CHECK(wait_for_whole(8s, 9000) == 2100ms);
  CHECK(wait_for_whole(7001ms, 10) == 0ms);
  CHECK(wait_for_whole(8s, 10) == kSingleWriteQuietTime);
}

TEST_CASE("files that are replaced by rename are kept open, up to a limit") {
  LiveTree tree;
  std::filesystem::resize_file(tree.root / "a", kSnapshotMemoryBytes);
  const Fd filler(open((tree.root / "a").c_str(), O_RDONLY));
  REQUIRE(tree.space.add(filler, kSnapshotMemoryBytes, SnapshotSpace::Medium::kMemory).value());
  std::filesystem::remove_all(tree.root);
  const auto replace_all = [&](const std::string& text) {
    for (std::size_t i = 0; i <= kMaxHeldFiles; ++i) {
      write_file(tree.root / "next", text);
      std::filesystem::rename(tree.root / "next", tree.root / std::to_string(i));
    }
  };

  replace_all("first");
  tree.hash([&] { replace_all("second"); });
  const auto retry = tree.live->retry(tree.live->files());
  const Scan scan = retry->hash({}, tree.space).value();
  replace_all("third");
  CHECK(serves_all(scan));
  CHECK(std::ranges::count(retry->files(), LiveScan::State::kInPlace, &LiveScan::File::state) ==
        kMaxHeldFiles);
}

TEST_CASE("a plain scan names every changed file, with its exclude") {
  LiveTree tree;
  const bool is_archive = GENERATE(false, true);
  const auto change = [&](std::uint64_t, std::uint64_t) {
    std::ofstream(tree.root / "a", std::ios::app) << "more";
    std::filesystem::remove(tree.root / "c");
  };
  const Error error =
      scan_path(tree.root, {.job = {1, change}, .tree = {.archive = is_archive}}).error();
  CHECK(error.code == ErrorCode::kCorrupt);
  CHECK_THAT(error.message, Catch::EndsWith("pass --exclude " + exclude_argument("a") +
                                            " --exclude " + exclude_argument("c")));
}
