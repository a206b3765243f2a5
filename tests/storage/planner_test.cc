#include "storage/reuse/planner.h"

#include <catch2/catch.hpp>

#include "storage/reuse/shared_files.h"
#include "tests/storage/update_support.h"

using namespace p2p;
using namespace p2p::test;

namespace {

constexpr std::uint64_t kShardBytes = 2'000'000, kTwoChunks = std::uint64_t{2} * kMinChunkBytes;

struct TwoVersions {
  explicit TwoVersions(bool cuts_at_files) : tree{.cuts_at_files = cuts_at_files} {
    write_file(source / "config", "1");
    for (const char* name : {"x", "y", "z"})
      write_file(source / "data" / name, random_text(kShardBytes, *name));
    fs::copy(source, older, fs::copy_options::recursive);
  }

  PlannedReuse plan(bool is_requested = false) const {
    const Sample sample = sample_of(source, tree);
    const auto store = open_store(sample, target);
    const OldContents old({OldContents::source_at(older).value()});
    PlannedReuse planned =
        plan_reuse({*sample.manifest, old, store->resumed(), is_requested}, *store).value();
    succeed(store->discard());
    return planned;
  }

  TreeOptions tree;
  TempFolder temp;
  fs::path source = temp / "source", older = temp / "older", target = temp / "target";
};

}  // namespace

TEST_CASE("with cuts, a scan hashes only the chunks of changed files") {
  const TwoVersions test(true);
  ScanOptions options{.wall_clock_ns = [] { return INT64_MAX; }, .tree = test.tree};
  const Bytes saved = encode_hash_record(scan_path(test.source, options)->record, {});
  options.known = std::make_shared<HashRecord>(decode_hash_record(saved, {}).value());

  write_file(test.source / "config", "22");
  write_file(test.source / "data/xx", "333");
  fs::remove(test.source / "data/y");
  const Scan scan = scan_path(test.source, options).value();
  CHECK(scan.hashed_bytes == 5);
  CHECK((*scan.manifest == *sample_of(test.source, test.tree).manifest));
}

TEST_CASE("moved and renamed files are confirmed without a search") {
  const TwoVersions test(GENERATE(false, true));
  write_file(test.source / "config", "22");
  fs::rename(test.source / "data/x", test.source / "zz");
  fs::rename(test.source / "data", test.source / "moved");
  const PlannedReuse plan = test.plan();
  CHECK(plan.composed.count() + 1 == plan.composed.size());
}

TEST_CASE("the search covers only the missing bytes, and the old bytes that were not kept") {
  const TwoVersions test(GENERATE(false, true));
  write_file(test.source / "data/y",
             read_file(test.older / "data/y").insert(kShardBytes / 2, "more"));
  const PlannedReuse plan = test.plan();
  for (const ByteRuns& runs : {plan.missing, plan.unkept[0]}) {
    CHECK(bytes_of_runs(runs) >= kShardBytes / 2);
    CHECK(bytes_of_runs(runs) <= kShardBytes / 2 + kTwoChunks);
  }
}

TEST_CASE("a search must be able to find a fair share of what it reads") {
  const TwoVersions test(true);
  write_file(test.source / "new", random_text(kShardBytes, 1));
  write_file(test.older / "gone", random_text(kShardBytes / kMaxSearchRatio - 1, 2));
  CHECK(test.plan().missing.empty());

  fs::remove_all(test.source);
  write_file(test.source / "new", random_text(kMinMissingBytes, 1));
  CHECK(test.plan().missing.empty());
  CHECK_FALSE(test.plan(true).missing.empty());
  fs::resize_file(test.source / "new", kMinMissingBytes - 1);
  CHECK(test.plan(true).missing.empty());
}

TEST_CASE("an unfinished download of another version gives its chunks, and their fragments") {
  const TwoVersions test(GENERATE(false, true));
  const StoreOptions options = GENERATE(false, true) ? updating() : StoreOptions();
  if (options.placement.updates) fs::create_directory(test.target);
  const Sample first = sample_of(test.source, {.cuts_at_files = GENERATE(false, true)});
  std::uint64_t written = 0;
  {
    const auto store = Store::open(first.manifest, first.id, test.target, options).value();
    for (ChunkIndex i = 0; i < first.count(); ++i) {
      if (i % 3 == 0) continue;
      succeed(store->write_chunk(i, first.chunks[i]));
      written += first.chunks[i].size();
    }
  }

  write_file(test.source / "added", random_text(20'000, 1));
  const Sample second = sample_of(test.source, test.tree);
  const auto store = Store::open(second.manifest, second.id, test.target, options).value();
  const OldContents old(store->earlier_version()().value());
  const PlannedReuse plan = plan_reuse({*second.manifest, old, store->resumed()}, *store).value();
  std::uint64_t reused = bytes_of_chunks(second.manifest->layout(), store->resumed());
  for (const ReusePlan::Known& fragment : plan.fragments) reused += fragment.bytes;
  CHECK((reused <= written && reused + 100 > written));

  write_missing(*store, second);
  succeed(store->commit());
  CHECK(snapshot(test.target) == snapshot(test.source));
  CHECK_FALSE(is_there(partial_of(test.target)));
}

TEST_CASE("an earlier version passes on no mode, link or stale bytes") {
  const TwoVersions test(true);
  const Sample first = sample_of(test.source, test.tree);
  write_missing(*open_store(first, test.target), first);
  const fs::path data = partial_of(test.target) / "data/data";
  fs::permissions(data / "x", fs::perms::all);
  fs::create_hard_link(data / "y", test.temp / "twin");

  write_file(test.source / "data/y", random_text(kShardBytes, 1));
  write_file(test.source / "data/z", std::string(kShardBytes - 1, '\0') + "z");
  fs::remove(test.source / "config");
  write_file(test.source / "config/inside", "1");
  fetch_to(sample_of(test.source, test.tree), test.target);
  CHECK(snapshot(test.target) == snapshot(test.source));
  CHECK(mode_of(test.target / "data/x") == mode_of(test.target / "data/z"));
  CHECK((read_file(test.temp / "twin") == read_file(test.older / "data/y")));
}

TEST_CASE("a stored file is linked unread only by a verified stamp") {
  const TwoVersions test(true);
  const Scan stored = scan_path(test.older, {.tree = test.tree}).value();
  write_file(test.older / "data/x", random_text(kShardBytes, 1));  // shows whether it is read
  for (const Entry& entry : stored.manifest->entries)
    fs::permissions(test.older / entry.path, fs::perms(0444));
  std::vector<FileEvidence> stamps = evidence_of_own_writes(stored.files->take_stamps().value());
  const auto index = std::make_shared<FileIndex>(index_of_stored(*stored.manifest, stamps));
  FileSource source{test.older, stored.manifest, index, false, false, true};
  source.evidence = [&] { return stamps; };
  source.verified_at = 77;

  write_file(test.source / "config", "22");
  const Sample sample = sample_of(test.source, test.tree);
  const auto share = [&](const char* name, bool trusts_records) {
    SharingJob job{sample.id, test.temp / name, sample.manifest, nullptr, {source}};
    job.trusts_records = trusts_records;
    const auto shared = share_files(job, {});
    return std::pair(shared->index[1].stamp.has_value(), shared->verified_at.value_or(0));
  };
  CHECK(share("trusting", true) == std::pair(true, 77L));
  CHECK(share("verifying", false) == std::pair(false, 0L));
  stamps[1].mark_suspect();
  CHECK(share("suspecting", true) == std::pair(false, 77L));
}

TEST_CASE("a claimed range counts only where its bytes come from the same place") {
  const auto common = common_ranges({{10, 0, 100}, {200, 200, 50}},
                                    {{0, 0, 20}, {30, 20, 200}, {240, 240, UINT64_MAX}});
  REQUIRE(common.size() == 1);
  CHECK((common[0].offset == 30 && common[0].earlier_offset == 20 && common[0].bytes == 80));
}

TEST_CASE("only brief work on many files goes without a second look") {
  const std::int64_t now = file_clock_ns(),
                     earlier = now - 2 * std::chrono::nanoseconds(kSettleTime).count();
  CHECK(is_look_recent(kMinEntriesForOneLook, 0, earlier));
  CHECK_FALSE(is_look_recent(kMinEntriesForOneLook, earlier, earlier));
  CHECK_FALSE(is_look_recent(kMinEntriesForOneLook - 1, 0, now));
}
