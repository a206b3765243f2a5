#include "content/small_reads.h"

#include <algorithm>
#include <catch2/catch.hpp>
#include <random>

using namespace p2p;

TEST_CASE("small reads return the content's bytes, and load none from another chunk") {
  const Layout layout{1'100'001, 512 * 1024};
  std::mt19937 random(7);
  Bytes content(layout.total_bytes);
  for (auto& byte : content) byte = static_cast<std::uint8_t>(random());

  SmallReads small(layout);
  std::size_t loaded = 0;
  for (std::size_t at = 0; at < content.size();) {
    Bytes out(std::min<std::size_t>(1 + random() % 300, content.size() - at));
    REQUIRE(small.read(at, out, [&](std::uint64_t offset, MutableBytes into) {
      REQUIRE(layout.chunk_at(offset) == layout.chunk_at(at));
      REQUIRE(layout.chunk_at(offset + into.size() - 1) == layout.chunk_at(at + out.size() - 1));
      std::copy_n(content.data() + offset, into.size(), into.data());
      loaded += into.size();
      return Status();
    }));
    REQUIRE(std::ranges::equal(out, ByteView(content).subspan(at, out.size())));
    at += out.size();
  }
  CHECK(loaded < content.size() + 2000);
}

TEST_CASE("small reads try a failed load again only if it was stopped") {
  SmallReads small(Layout{1000, 512 * 1024});
  int loads = 0;
  const auto fail = [&](std::uint64_t, MutableBytes) -> Status {
    ++loads;
    return corrupt_error("changed");
  };
  std::stop_source stopped;
  stopped.request_stop();
  Bytes out(10);
  CHECK_FALSE(small.read(0, out, fail, stopped.get_token()));
  CHECK_FALSE(small.read(10, out, fail));
  CHECK_FALSE(small.read(20, out, fail));
  CHECK(loads == 2);
}
