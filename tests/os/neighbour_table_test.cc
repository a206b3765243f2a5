#include "os/neighbour_table.h"

#include <catch2/catch.hpp>
#include <fstream>

#include "tests/support/temp_folder.h"

using namespace p2p;

TEST_CASE("a neighbour table is named while it is too small") {
  const test::TempFolder root;
  const auto overflow_with = [&](const std::filesystem::path& path, const std::string& text) {
    create_directories(root.path() / path.parent_path());
    std::ofstream(root.path() / path) << text;
    return find_neighbour_overflow(root.path());
  };
  const std::string limit = "proc/sys/net/ipv4/neigh/default/gc_thresh3";
  const std::string cpu = "000003ff 1 2 3 4 5 6 7 8 9 a b ";

  CHECK(!overflow_with(limit, "1024\n"));
  CHECK(!overflow_with("proc/net/stat/arp_cache", "entries\n" + cpu + "0\n" + cpu + "0\n"));
  const auto found =
      overflow_with("proc/net/stat/arp_cache", "entries\n" + cpu + "0\n" + cpu + "1f\n");
  REQUIRE(found);
  CHECK_THAT(found->advice, Catch::Contains("net.ipv4.neigh.default.gc_thresh3=4096"));
  CHECK(!overflow_with(limit, "4096\n"));
}
