#include <catch2/catch.hpp>

#include "net/terminal_text.h"

using namespace p2p::net;

TEST_CASE("a text is as wide as its characters are on a terminal") {
  CHECK(text_width("big.iso") == 7);
  CHECK(text_width("für") == 3);
  CHECK(text_width("fu\u0308r") == 3);  // the dots are a character of their own
  CHECK(text_width("照片.zip") == 8);
  CHECK(text_width("\xff!") == 2);
}

TEST_CASE("a name that is too long keeps its beginning and its end") {
  CHECK(shortened("big.iso", 7) == "big.iso");
  CHECK(shortened("debian-12.8.0-amd64-netinst.iso", 15) == "debian-…nst.iso");
  CHECK(shortened("假期照片二零二四年夏天.zip", 12) == "假期照….zip");
  for (std::size_t columns = 0; columns < 30; ++columns) {
    CHECK(text_width(shortened("假期照片 summer für alle.zip", columns)) <= columns);
    CHECK(text_width(cut_to_width("假期照片 summer für alle.zip", columns)) <= columns);
  }
}
