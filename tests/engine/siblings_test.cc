#include "engine/siblings/siblings.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::engine;

TEST_CASE("the topics of a URL are its folders, or its repository") {
  using Topics = std::vector<std::string>;
  for (const char* name : {"s3://b/m/", "s3://b/m/1.bin", "s3://b/m/ (changed files)"})
    CHECK(topics_of(name) == Topics{"s3://b/m", "s3://b"});
  for (const char* name : {"s3://b", "s3://b/", "s3://b/key"})
    CHECK(topics_of(name) == Topics{"s3://b"});
  for (const char* name : {"hf://o/m", "hf://o/m@v1/sub/", "hf://o/m/config.json"})
    CHECK(topics_of(name) == Topics{"hf://o/m"});
  CHECK(topics_of("hf://datasets/o/d@refs/pr/1") == Topics{"hf://datasets/o/d"});
  CHECK(topics_of("s3://b/1/2/3/4/5/6/7/8/9/").size() == kMaxAskedTopics);
  for (const char* name : {"", "https://h/a/b", "docker.io/library/debian:12"})
    CHECK(topics_of(name).empty());
}
