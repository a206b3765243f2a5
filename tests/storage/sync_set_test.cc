#include "storage/files/sync_set.h"

#include <catch2/catch.hpp>

#include "storage/files/folders.h"
#include "tests/support/temp_folder.h"

using namespace p2p;

TEST_CASE("up to kMaxSingleSyncs paths are synced singly, folders included") {
  const test::TempFolder root;
  create_directories(root.path() / "a/b");
  SyncSet paths;
  for (std::size_t i = 3; i < kMaxSingleSyncs; ++i)
    paths.add_with_parents("a/b/gone-" + std::to_string(i));
  CHECK_FALSE(paths.needs_file_system());
  CHECK(paths.sync(open_folder(root.path()).get(), root.path()).has_value());
  CHECK_FALSE(paths.sync(-1, root.path()).has_value());

  paths.add("more");
  CHECK(paths.needs_file_system());
}
