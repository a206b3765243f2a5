#include <catch2/catch.hpp>

#include "absl/strings/str_cat.h"
#include "base/random.h"
#include "base/units.h"
#include "engine/cache/limits.h"

using p2p::engine::DiskReserve;

TEST_CASE("a disk reserve is a size or a percentage, and at most the disk") {
  p2p::Random random(30);
  for (int round = 0; round < 1000; ++round) {
    const std::uint64_t number = random.below(100), hundredth = random.below(2 * p2p::kGiB);
    const auto reserve = [&](const char* unit) {
      return DiskReserve::parse(absl::StrCat(number, unit)).value().bytes_on(100 * hundredth);
    };
    REQUIRE(reserve("%") == number * hundredth);
    REQUIRE(reserve("GiB") == std::min(number * p2p::kGiB, 100 * hundredth));
  }
  CHECK(DiskReserve::parse("0").value().bytes_on(1000) == 0);
  CHECK(DiskReserve::parse("2.5 %").value().bytes_on(1000) == 25);
  for (const char* text : {"", "%", "20", "100%", "-1%", "nan%", "inf%", "5GiB%", "some"}) {
    CAPTURE(text);
    CHECK_FALSE(DiskReserve::parse(text).has_value());
  }
}
