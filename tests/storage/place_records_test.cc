#include "storage/records/place_records.h"

#include <catch2/catch.hpp>

#include "crypto/digest.h"
#include "os/file_system.h"
#include "tests/storage/disk_support.h"
#include "tests/support/skip.h"

using namespace p2p;
using namespace p2p::test;

namespace {

constexpr std::uint64_t kFileBytes = kMinChunkBytes;

Digest hash_of_file(std::uint64_t inode) { return chunk_digest(bytes_of(std::to_string(inode))); }

// Each file is one chunk.
HashRecord record_of_files(const std::vector<std::uint64_t>& inodes) {
  HashRecord record{kMinChunkBytes};
  for (const std::uint64_t inode : inodes) {
    record.files.push_back(FileEvidence::of_own_write({kFileBytes, 1, inode, 2}));
    record.chunk_hashes.push_back(hash_of_file(inode));
  }
  return record;
}

struct Home {
  TempFolder temp;
  HashCache cache{temp / "hashes"};
  Digest path = chunk_digest({});

  PlaceRecords at(const Place& place, const std::string& selection = "") const {
    return {cache, path, place, selection};
  }
};

}  // namespace

TEST_CASE("each of 500 hosts with one home keeps its record of one path") {
  const Home home;
  const bool are_clones = GENERATE(false, true);
  const auto place = [&](std::uint64_t host) {
    return are_clones ? Place{"disk", std::to_string(host)} : Place{std::to_string(host), ""};
  };
  for (std::uint64_t host = 1; host <= 500; ++host)
    succeed(home.at(place(host)).save(record_of_files({host})));
  for (std::uint64_t host = 1; host <= 500; ++host)
    REQUIRE(home.at(place(host)).load() == record_of_files({host}));
}

TEST_CASE("a record is found after a new host name, and under the key of a released version") {
  const Home home;
  CHECK_FALSE(home.at({"disk", "old"}).load());
  succeed(home.cache.save(home.path, record_of_files({1})));
  CHECK(home.at({"disk", "old"}).load() == record_of_files({1}));

  succeed(home.at({"disk", "old"}).save(record_of_files({2})));
  CHECK(home.at({"disk", "new"}).load() == record_of_files({2}));
  CHECK(home.at({"other disk", "old"}).load() == record_of_files({1}));
}

TEST_CASE("a run keeps the hashes of other selections, and may use them") {
  const Home home;
  succeed(home.at({}).save(record_of_files({1, 2, 3})));
  succeed(home.at({}, "only 4").save(record_of_files({4})));
  succeed(home.at({}).save({kMinChunkBytes, {FileEvidence::none(kFileBytes)}, {Digest()}}));

  PlaceRecords whole = home.at({});
  const HashRecord now = record_of_files({1, 2, 4, 5});
  std::vector<Digest> hashes = recorded_hashes(whole.load().value(), now.layout(), {now.files});
  whole.fill_in(hashes, Bitfield(4, true), now.layout(), {now.files});
  CHECK(hashes == std::vector{hash_of_file(1), hash_of_file(2), hash_of_file(4), Digest()});
}

TEST_CASE("a place keeps a bounded number of selections") {
  const Home home;
  for (std::size_t i = 0; i < kMaxSelections + 3; ++i)
    succeed(home.at({}, std::to_string(i)).save(record_of_files({1})));
  CHECK(home.cache.list({}, HashCache::Kind::kHashes).size() == kMaxSelections);
}

TEST_CASE("a rehash removes the records that it contradicts") {
  const Home home;
  succeed(home.at({}, "wrong").save(record_of_files({1})));
  succeed(home.at({}, "right").save(record_of_files({2})));
  HashRecord rehashed = record_of_files({1, 2});
  rehashed.chunk_hashes.front() = hash_of_file(9);

  home.at({}).remove_contradicted(rehashed);
  CHECK(home.at({}, "wrong").load() == record_of_files({2}));
}

TEST_CASE("a place outlasts its file, and differs from that of another folder") {
  const TempFolder temp;
  if (const FileSystem disk = FileSystem::at(temp.path());
      disk.is_unknown() || disk.has_lower_layers)
    return skip("the temporary folder has no lasting inode numbers");
  write_file(temp / "a/file", "1");
  const std::string before = Place::of(temp / "a/file", temp / "hashes").folder;
  write_file(temp / "b/file", "2");
  CHECK(Place::of(temp / "b/file", temp / "hashes").folder != before);
  fs::rename(temp / "b/file", temp / "a/file");
  CHECK(Place::of(temp / "a/file", temp / "hashes").folder == before);
}

TEST_CASE("records in use have a larger limit than the others") {
  const TempFolder temp;
  const HashRecord record = record_of_files({1});
  const std::uint64_t each = encode_hash_record(record, {}).size();
  const HashCache cache(temp / "hashes",
                        {.bytes = each, .recent_records = 0, .in_use_bytes = 3 * each});
  for (std::uint64_t i = 0; i < 5; ++i) succeed(cache.save(hash_of_file(i), record));
  CHECK(cache.list({}, HashCache::Kind::kHashes).size() == 3);

  for (const auto& file : fs::directory_iterator(temp / "hashes"))
    fs::last_write_time(file, fs::file_time_type::clock::now() - 2 * HashCacheLimits().in_use_time);
  succeed(cache.save(hash_of_file(5), record));
  CHECK(cache.list({}, HashCache::Kind::kHashes).size() == 2);
}
