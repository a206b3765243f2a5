#include "copy/earlier_host.h"

#include <catch2/catch.hpp>

using namespace p2p::copy;

TEST_CASE("a host with 0.8.0 gets group permissions only for its own primary group") {
  const Seeding source{.groups = {{10, "team"}, {11, "other"}}, .favored_groups = {10}};
  CHECK(check_earlier_host({20, "team"}, source, false, {}));
  CHECK(check_earlier_host({10, ""}, source, false, {}));
  CHECK_FALSE(check_earlier_host({10, "users"}, source, false, {}));
  CHECK(check_earlier_host({10, "users"}, source, false, {.same_owner = true}));
  CHECK_FALSE(check_earlier_host({10, "team"}, {}, true, {}));
}

TEST_CASE("a host with 0.8.0 gets an open file only if it replaces no copy") {
  Seeding source{.round = {.open_files = {{"a"}}}};
  CHECK(check_earlier_host({}, source, false, {}));
  CHECK_FALSE(check_earlier_host({}, source, false, {.overwrite = true}));
  source.round.number = 1;
  CHECK_FALSE(check_earlier_host({}, source, false, {}));
}

TEST_CASE("a source with 0.8.0 is refused if it has open files that matter") {
  const Seeding text{.round = {.open_text = {{"a", 1}}}},
      binary{.round = {.half_saved = {{"a", 1}}}};
  CHECK(check_earlier_source(text, {}, {}));
  CHECK_FALSE(check_earlier_source(text, {}, {.overwrite = true}));
  CHECK(check_earlier_source(text, {.as_is = true}, {.overwrite = true}));
  CHECK_FALSE(check_earlier_source(binary, {}, {}));
}
