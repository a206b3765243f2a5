// The small files that a program keeps for itself.
#include "os/private_file.h"

#include <catch2/catch.hpp>

#include "tests/storage/disk_support.h"
#include "tests/support/failing_syncs.h"

using namespace p2p;
using namespace p2p::test;

TEST_CASE("a small file is said to be written when it and its name are on the disk") {
  const TempFolder temp;
  succeed(write_private_file(temp / "state", "one", Replace::kYes));
  CHECK(mode_of(temp / "state") == 0600);
  CHECK(error_of(write_private_file(temp / "state", "two", Replace::kNo)).code ==
        ErrorCode::kExists);
  const FailingSyncs failing;
  CHECK(error_of(write_private_file(temp / "state", "two", Replace::kYes)).code == ErrorCode::kIo);
  CHECK(error_of(make_folder(temp / "folder", 0700)).code == ErrorCode::kIo);
  CHECK(*read_whole_file(temp / "state", 100) == "one");
  CHECK(std::distance(fs::directory_iterator(temp.path()), fs::directory_iterator()) == 2);
}

TEST_CASE("all of a small file is read, or it is said why not") {
  const TempFolder temp;
  write_file(temp / "state", random_text(100'000, 1));
  CHECK(*read_whole_file(temp / "state", 100'000) == random_text(100'000, 1));
  CHECK(error_of(read_whole_file(temp / "state", 99'999)).code == ErrorCode::kMalformed);
  CHECK(error_of(read_whole_file(temp.path(), 100)).code == ErrorCode::kIo);
  CHECK(contains(error_of(read_whole_file(temp / "none", 100)).message, "none"));
  CHECK(contains(*read_whole_file("/proc/self/status", 100'000), "Pid:"));
}
