// A file is replaced as a whole or not at all, and no temporary file stays.
#include "os/atomic_file.h"

#include <catch2/catch.hpp>
#include <climits>

#include "os/private_file.h"
#include "tests/storage/disk_support.h"
#include "tests/support/child.h"
#include "tests/support/failing_syncs.h"

using namespace p2p;
using namespace p2p::test;

TEST_CASE("an atomic write replaces a file as a whole or not at all") {
  const TempFolder temp;
  const fs::path path = temp / "file";
  const auto text = [&] { return read_whole_file(path, 100).value(); };
  succeed(write_file_atomically(path, "old"));
  SECTION("only a commit changes the target") {
    auto first = StagedFile::write(path, "first", {.mode = 0666});
    const auto abandoned = StagedFile::write(path, "second");
    CHECK(text() == "old");
    succeed(first->commit());
    CHECK(text() == "first");
    CHECK(mode_of(path) == 0666);
  }
  SECTION("a failed sync is reported, before and after the rename") {
    auto staged = StagedFile::write(path, "staged");
    const FailingSyncs failing;
    CHECK_FALSE(write_file_atomically(path, "new"));
    CHECK(text() == "old");
    CHECK_FALSE(staged->commit());
    CHECK(staged->is_committed());
    succeed(write_file_atomically(path, "new", {.sync = false}));
    CHECK(text() == "new");
  }
  SECTION("an existing file is kept without RENAME_NOREPLACE too") {
    fs::remove(path);
    CHECK(in_child([&] {
            forbid_newer_calls();
            expect(write_file_atomically(path, "one", {.replace = false}).has_value(),
                   "not written");
            const Status again = write_file_atomically(path, "two", {.replace = false});
            expect(!again && again.error().code == ErrorCode::kExists, "not refused");
          }) == "");
    CHECK(text() == "one");
  }
  SECTION("a single writer removes the leftover of a crash") {
    write_file(temp / "file.new", "leftover");
    succeed(write_file_atomically(path, "new", {.single_writer = true}));
    CHECK(text() == "new");
  }
  SECTION("the longest name can be written") {
    fs::remove(path);
    succeed(write_file_atomically(temp / std::string(NAME_MAX, 'x'), "new"));
  }
  CHECK(std::distance(fs::directory_iterator(temp.path()), {}) == 1);
}
