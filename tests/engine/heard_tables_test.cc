#include "engine/siblings/heard_tables.h"

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p;
using namespace p2p::engine;

namespace {

Digest heard_key(std::uint64_t number) { return Digest{{static_cast<std::uint8_t>(number)}}; }

ObjectTable heard_table(std::uint8_t blob, std::int64_t started = 0) {
  return {.digest = Sha256{{blob}}, .started = started, .offsets = {{heard_key(1), 0}}};
}

}  // namespace

TEST_CASE("heard tables give the offset of each wanted object that they list") {
  for (std::uint64_t seed = 0; seed < 100; ++seed) {
    CAPTURE(seed);
    Random random(seed);
    ObjectTable table;
    for (std::uint64_t key = 50; key-- > 0;)
      if (random.below(100) < seed) table.offsets.emplace_back(heard_key(key), 10 * key);

    WantedObjects wanted;
    std::map<std::size_t, std::uint64_t> expected;
    for (std::size_t object = random.below(80); object-- > 0;) {
      const Digest key = wanted.emplace(heard_key(random.below(50)), object)->first;
      for (const auto& [listed, offset] : table.offsets)
        if (listed == key) expected[object] = offset;
    }

    HeardTables heard;
    heard.add(table, {}, Time());
    const auto matches = heard.find(wanted, Time());
    REQUIRE(matches.size() == (expected.empty() ? 0 : 1));
    if (!matches.empty()) CHECK(matches[0].offsets == expected);
  }
}

TEST_CASE("heard tables prefer a complete blob, and are forgotten by age and at their limit") {
  const WantedObjects wanted{{heard_key(1), 0}};
  const Time early, late = early + std::chrono::seconds(1);
  HeardTables heard;
  for (const int started : {5, 0, 7}) heard.add(heard_table(1, started), {}, early);
  CHECK(heard.find(wanted, early).at(0).heard.table->started == 0);

  heard.add(heard_table(2), {}, late);
  CHECK(heard.find(wanted, early).size() == 2);
  CHECK(heard.find(wanted, late).size() == 1);
  heard.forget_before(late);
  CHECK(heard.find(wanted, early).size() == 1);

  ObjectTable large = heard_table(3);
  large.offsets.resize(kMaxHeardObjects - 1);
  heard.add(large, {}, late);
  CHECK(heard.find(wanted, early).size() == 2);
  heard.add(heard_table(4), {}, late);
  CHECK(heard.find(wanted, early).size() == 1);
}
