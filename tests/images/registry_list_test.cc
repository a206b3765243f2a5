#include "images/registry_list.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::images;

TEST_CASE("a pattern has two fixed labels of a name, and no URL") {
  for (const char* valid : {"*.pkg.dev", "*.dkr.ecr.us-east-1.amazonaws.com", "*.a.test:5000"})
    CHECK(parse_registry_address(valid).value().name == valid);
  for (const char* invalid : {"*", "*.", "*.com", "*.com.", "*..com", "*pkg.dev", "*.*.dev",
                              "a.*.pkg.dev", "*.0.1", "*.0.0x1", "*.a.test=https://b.test"})
    CHECK_FALSE(parse_registry_address(invalid));
}

TEST_CASE("patterns match a bounded number of registries, and forget those that never served") {
  RegistryList list({*parse_registry_address("*.a.test"),
                     *parse_registry_address("own.a.test=http://cache.test")},
                    nullptr);
  const Time start{}, later = start + 2 * kUnprovenRegistryTime;
  for (const char* other : {"a.test", "xa.test", "x.a.test:1", "x.a.test.b.test", "*.a.test"})
    CHECK(list.find(other, start) == nullptr);
  const auto in_use = list.find("x.y.a.test", start);
  CHECK(in_use->address().url == "https://x.y.a.test");

  for (std::size_t i = 1; i < kMaxMatchedRegistries; ++i)
    REQUIRE(list.find(std::to_string(i) + ".a.test", start) != nullptr);
  CHECK(list.find("new.a.test", start) == nullptr);
  CHECK(list.find("own.a.test", start)->address().url == "http://cache.test");

  CHECK(list.all(later).size() == 2);
  CHECK(list.find("new.a.test", later) != nullptr);
  CHECK(list.find("x.y.a.test", later) == in_use);
}
