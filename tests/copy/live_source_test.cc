// Each test changes the source between two calls, as a job does that writes during the copy.
#include "copy/live_source.h"

#include <catch2/catch.hpp>
#include <fstream>
#include <thread>

#include "crypto/digest.h"
#include "tests/support/file_tree.h"
#include "tests/support/temp_state.h"

namespace p2p::copy {
namespace {

namespace fs = std::filesystem;
using Kind = Round::Kind;
using Offer = LiveSource::Offer;

// Too large for an early snapshot, which would hide a change.
constexpr std::size_t kModelBytes = 2 * kMaxEarlySnapshotBytes;

// Nothing if a read fails, as it would for a host.
std::optional<std::string> bytes_served(const Offer& offer) {
  const Layout layout = offer.scan.manifest->layout();
  std::string all;
  for (ChunkIndex chunk = 0; chunk < layout.chunk_count(); ++chunk) {
    Bytes block(layout.length_of(chunk));
    if (!offer.scan.files->read(chunk, 0, block)) return std::nullopt;
    all.append(block.begin(), block.end());
  }
  return all;
}

struct ChangingFolder {
  ChangingFolder() {
    test::write_tree(folder, {{"config", "small"}, {"model", std::string(kModelBytes, '1')}});
    job.tree.archive = job.deletes = true;
  }

  Offer first() { return live.emplace(job, HashJob(), space).first().value(); }
  // Shorter, so that the change shows even within one tick of the file system's clock.
  void rewrite_model() const { test::write_tree(folder, {{"model", "2"}}); }

  test::TempState state;
  test::TempFolder temp;
  const fs::path folder = temp / "run";
  SeedJob job{folder};
  SnapshotSpace space;
  std::optional<LiveSource> live;
};

TEST_CASE_METHOD(ChangingFolder, "a source that does not change takes one round") {
  const Offer offer = first();
  CHECK(live->name() == "run");
  CHECK(offer.round.kind == Kind::kWhole);
  CHECK(offer.round.skipped.empty());
  CHECK((bytes_served(offer) == "small" + std::string(kModelBytes, '1')));
  CHECK_FALSE(live->is_stale());
}

TEST_CASE_METHOD(ChangingFolder,
                 "a rewritten file is skipped, then sent, and deletions come last") {
  const Offer whole = first();
  rewrite_model();
  CHECK_FALSE(bytes_served(whole).has_value());
  REQUIRE(live->is_stale());

  const Offer revised = live->revise({}).value();
  CHECK(revised.round.number == 0);
  CHECK(revised.round.kind == Kind::kPartial);
  CHECK(revised.round.skipped == EntryRanges{{1, 2}});
  CHECK_FALSE(live->is_stale());

  const Offer retry = live->next().value();
  CHECK(retry.round.number == 1);
  CHECK(retry.round.kind == Kind::kPartial);
  CHECK(bytes_served(retry) == "2");

  const Offer last = live->next().value();
  CHECK(last.round.kind == Kind::kDeletions);
  CHECK(last.round.skipped == EntryRanges{{0, 2}});
  CHECK(last.round.failure.empty());
  CHECK(last.scan.manifest->entries.size() == 2);
}

TEST_CASE_METHOD(ChangingFolder, "a file that vanishes before its retry withholds the deletions") {
  job.as_is = GENERATE(false, true);
  first();
  rewrite_model();
  REQUIRE(live->revise({}));
  fs::remove(folder / "model");

  const Round last = live->next().value().round;
  CHECK(last.kind == Kind::kWithheldDeletions);
  CHECK(last.vanished_bytes == kModelBytes);
  CHECK(last.failure.empty() == job.as_is);
}

TEST_CASE_METHOD(ChangingFolder,
                 "a file that is dropped in each try fails the copy, and withholds the deletions") {
  first();
  Round round;
  for (unsigned tries = 0; tries < kTriesPerFile; ++tries) {
    CHECK_FALSE((tries > 0 && round.is_last()));
    round = live->revise({{"model", kModelBytes}}).value().round;
    if (tries == 0) round = live->next().value().round;
  }

  CHECK(round.kind == Kind::kWithheldDeletions);
  CHECK(round.failure ==
        "all files arrived except " + (folder / "model").string() + ", which kept changing");
}

TEST_CASE_METHOD(ChangingFolder, "a single file that vanishes fails the copy") {
  job.path = folder / "model";
  job.is_one_of_several = GENERATE(false, true);
  first();
  rewrite_model();
  fs::remove(job.path);

  const Round last = live->revise({}).value().round;
  CHECK(last.kind == Kind::kWithheldDeletions);
  CHECK_THAT(last.failure, Catch::Contains(job.path) && Catch::EndsWith(" vanished"));
}

TEST_CASE_METHOD(ChangingFolder, "an open file keeps each copy with which it does not begin") {
  const std::ofstream writer(folder / "model", std::ios::in | std::ios::out);
  const Round round = first().round;
  REQUIRE(round.open_files.size() == 1);

  const auto is_kept = [&](const std::string& copy) {
    const OpenFile file{"model", round.open_files[0].entry, copy.size(),
                        chunk_digest(bytes_of(copy)).hex()};
    return !live->compare({.files = {file}}).value().files.empty();
  };
  CHECK_FALSE(is_kept("1"));
  CHECK_FALSE(is_kept(std::string(kModelBytes, '1')));
  CHECK(is_kept(std::string(kModelBytes - 1, '1') + '2'));
  CHECK(is_kept(std::string(kModelBytes + 1, '1')));

  const Round last = live->next().value().round;
  CHECK(last.kind == Kind::kWithheldDeletions);
  CHECK(last.deletions_stopped_by == (folder / "model").string());
  CHECK(last.empty_or_binary == last.deletions_stopped_by);
}

TEST_CASE_METHOD(ChangingFolder, "an open file is found among more files than get snapshots") {
  const std::ofstream writer(folder / "config", std::ios::in | std::ios::out);
  std::this_thread::sleep_for(kQuietTime + std::chrono::milliseconds(100));
  for (std::size_t i = 0; i < kMaxEarlySnapshots; ++i)
    test::write_tree(folder, {{std::to_string(i), "x"}});
  const Round round = first().round;
  REQUIRE(round.open_files.size() == 1);
  CHECK(round.open_files[0].path == "config");
}

TEST_CASE_METHOD(ChangingFolder, "an excluded file that is being saved spares its predecessors") {
  test::write_tree(folder, {{"step2.pt.tmp", "half"}});
  job.tree.excludes = {"*.tmp"};

  SECTION("by default") {
    CHECK(first().round.kind == Kind::kPartial);
    const Round last = live->next().value().round;
    CHECK(last.kind == Kind::kDeletions);
    CHECK(last.spared_extensions == std::vector<std::string>{".pt"});
  }
  SECTION("not with --as-is") {
    job.as_is = true;
    CHECK(first().round.kind == Kind::kWhole);
  }
  SECTION("not if the source has a whole one") {
    test::write_tree(folder, {{"step1.pt", "whole"}});
    CHECK(first().round.kind == Kind::kWhole);
  }
}

}  // namespace
}  // namespace p2p::copy
