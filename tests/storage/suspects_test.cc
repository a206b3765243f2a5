#include "storage/records/suspects.h"

#include <catch2/catch.hpp>

#include "storage/reuse/shared_files.h"
#include "tests/storage/disk_support.h"

using namespace p2p;

namespace {

constexpr FileStamp kSuspect{.size_bytes = 10, .mtime_ns = 20, .inode = 30, .ctime_ns = 40};

}  // namespace

TEST_CASE("a suspect is found under any hard link, and only until it is rewritten") {
  Suspects suspects;
  suspects.add({kSuspect});
  FileStamp linked = kSuspect, rewritten = kSuspect;
  ++linked.ctime_ns;
  ++rewritten.mtime_ns;
  HashRecord record{0, evidence_of_own_writes({linked, rewritten}), {}};
  CHECK(suspects.mark_in(record));
  CHECK(record.files[0].is_suspect());
  CHECK(record.files[1].holds(rewritten, FileEvidence::Purpose::kSkipHash));
  CHECK_FALSE(suspects.mark_in(record));

  FileIndex index{{stamp_hash(kSuspect)}, {stamp_hash(kSuspect) ^ 2}, {stamp_hash(rewritten)}};
  CHECK(suspects.erase_from(index));
  CHECK(index == FileIndex{{stamp_hash(rewritten)}});
}

TEST_CASE("each report of a suspect is new to another list exactly once") {
  Suspects command, agent;
  CHECK(command.tag() == agent.tag());
  for (int report = 0; report < 2; ++report) {
    CHECK(command.add({kSuspect}).contains(kSuspect));
    CHECK(command.tag() != agent.tag());
    CHECK(agent.merge(Suspects::from_hex(command.hex()).value()).contains(kSuspect));
    CHECK(agent.merge(command).empty());
    CHECK(command.tag() == agent.tag());
  }
}

TEST_CASE("a full list of suspects drops its oldest reports, but applies all") {
  std::vector<FileStamp> many;
  for (std::uint64_t inode = 1; inode <= kMaxSuspects + 1; ++inode) many.push_back({1, 1, inode});
  Suspects suspects;
  suspects.add({kSuspect});
  const Suspects added = suspects.add(many);
  CHECK(std::ranges::all_of(many, std::bind_front(&Suspects::contains, &added)));
  CHECK_FALSE(suspects.contains(kSuspect));
  CHECK(suspects.encode().size() <= kMaxSuspectsBytes);
  CHECK(Suspects::decode(suspects.encode()).has_value());
  CHECK_FALSE(Suspects::decode(added.encode()).has_value());
}

TEST_CASE("intact files are shared even if the report of a suspect removes their source at once") {
  const test::TempFolder temp;
  const std::filesystem::path old = temp / "old";
  const auto ids = std::make_shared<std::vector<FileId>>();
  const auto index = std::make_shared<FileIndex>();
  for (const char* const name : {"a", "b", "c"}) {
    test::write_file(old / name, test::random_text(kMinChunkBytes, ids->size()));
    ids->push_back({FileId::key_of_version(name)});
    index->push_back({.key = ids->back().key});
  }
  const test::Sample sample = test::sample_of(old);
  REQUIRE(sample.count() == 3);
  test::write_file(old / "b", std::string(kMinChunkBytes, 'x'));
  SharingJob job{
      sample.id, temp / "new", sample.manifest, ids, {{old, sample.manifest, index, true}}};
  job.on_suspects = [&](const auto&) { std::filesystem::remove_all(old); };

  const auto shared = share_files(job, {});
  CHECK_FALSE(test::is_there(old));
  REQUIRE(shared);
  CHECK(shared->has_exactly(0));
  CHECK_FALSE(shared->has_exactly(1));
  CHECK(shared->has_exactly(2));
}

TEST_CASE("a damaged list of suspects is refused") {
  Suspects suspects;
  suspects.add({kSuspect});
  const std::string hex = suspects.hex();
  for (const std::string& text : {std::string(), hex.substr(1), hex + "00", "zz" + hex.substr(2)})
    CHECK(Suspects::from_hex(text).error().code == ErrorCode::kMalformed);
}
