#include "images/name.h"

#include <catch2/catch.hpp>

#include "base/random.h"
#include "crypto/sha256.h"

using namespace p2p;
using namespace p2p::images;

namespace {

const std::string kDigits(64, 'a');

std::string full(const std::string& text) {
  const auto name = parse_image_name(text);
  INFO(text << ": " << (name ? "" : name.error().message));
  REQUIRE(name.has_value());
  return name->to_string();
}

std::string random_of(Random& random, std::string_view signs, std::size_t most) {
  std::string text;
  for (std::size_t left = random.below(most + 1); left > 0; --left)
    text.push_back(signs[random.below(signs.size())]);
  return text;
}

}  // namespace

TEST_CASE("short names of images stand for long ones") {
  CHECK(full("debian") == "docker.io/library/debian:latest");
  CHECK(full("debian:12") == "docker.io/library/debian:12");
  CHECK(full("docker.io/debian") == "docker.io/library/debian:latest");
  CHECK(full("index.docker.io/team/app") == "docker.io/team/app:latest");
  CHECK(full("team/app:v1") == "docker.io/team/app:v1");
  CHECK(full("localhost/app") == "localhost/app:latest");
  CHECK(full("host:5000/app:v1") == "host:5000/app:v1");
  CHECK(full("[::1]:5000/a/b") == "[::1]:5000/a/b:latest");
  CHECK(full("quay.io/a/b__c/d.e-f--g:T_1.x-") == "quay.io/a/b__c/d.e-f--g:T_1.x-");
  CHECK(full("team/app@sha256:" + kDigits) == "docker.io/team/app@sha256:" + kDigits);
  CHECK(full("ghcr.io/app:v1@sha256:" + kDigits) == "ghcr.io/app:v1@sha256:" + kDigits);
}

TEST_CASE("what is no name of an image is refused") {
  for (const std::string text : {"",           "/",         "a/",     "/a",
                                 "Debian",     "a b",       "a..b",   "a___b",
                                 "-a",         "a-",        "a_",     "debian:",
                                 "a:-x",       "a:b:c",     "a@",     "a@sha256:12",
                                 "host:x/app", "host:/app", "a//b",   "https://quay.io/a",
                                 "quay.io",    "a\n",       "-x.y/a", "[zz]/a",
                                 "[::1/a"}) {
    INFO(text);
    if (text == "quay.io") {  // a name of one part is an image's
      CHECK(full(text) == "docker.io/library/quay.io:latest");
      continue;
    }
    const auto name = parse_image_name(text);
    REQUIRE(!name);
    CHECK(name.error().code == ErrorCode::kUsage);
  }
  CHECK(!parse_image_name(kDigits));                          // the id of an image
  CHECK(!parse_image_name("a@sha512:" + kDigits + kDigits));  // not here
  CHECK(!parse_image_name("a@" + kDigits));
}

TEST_CASE("names have limits") {
  const std::string library = "library/";
  CHECK(parse_image_name(std::string(kMaxRepositoryBytes - library.size(), 'a')).has_value());
  CHECK(!parse_image_name(std::string(kMaxRepositoryBytes - library.size() + 1, 'a')));
  CHECK(parse_image_name("a:" + std::string(kMaxTagBytes, 'x')).has_value());
  CHECK(!parse_image_name("a:" + std::string(kMaxTagBytes + 1, 'x')));
  const std::string host = std::string(kMaxRegistryBytes - 3, 'a') + ".io";
  CHECK(parse_image_name(host + "/a").has_value());
  CHECK(!parse_image_name("a" + host + "/a"));
}

TEST_CASE("a name in full is read as the same name, whatever came in") {
  Random random(20260101);
  int names = 0;
  for (int i = 0; i < 20'000; ++i) {
    const std::string text =
        random_of(random, "aaB1._-/:@[]\n", 12) + (random.chance(0.1) ? "@sha256:" + kDigits : "");
    const auto name = parse_image_name(text);
    if (!name) continue;
    ++names;
    INFO(text);
    CHECK(is_registry(name->registry));
    CHECK(is_repository(name->repository));
    CHECK((name->tag.empty() ? name->digest.has_value() : is_tag(name->tag)));
    REQUIRE(parse_image_name(name->to_string()).has_value());
    CHECK(*parse_image_name(name->to_string()) == *name);
  }
  CHECK(names > 300);
}

TEST_CASE("a registry is reached at its name, or where somebody says") {
  CHECK(*parse_registry_address("quay.io") == RegistryAddress{"quay.io", "https://quay.io"});
  CHECK(parse_registry_address("docker.io")->url == "https://registry-1.docker.io");
  CHECK(parse_registry_address("docker.io=http://10.0.0.5:5000/")->url == "http://10.0.0.5:5000");
  CHECK(parse_registry_address("h:5000")->url == "https://h:5000");
  for (const char* text :
       {"", "=", "a/b", "https://quay.io", "quay.io=", "quay.io=quay.io", "quay.io=ftp://a",
        "quay.io=http://", "quay.io=http://u:p@a", "quay.io=http://a?b"}) {
    INFO(text);
    CHECK(!parse_registry_address(text));
  }
  for (const RegistryAddress& address : public_registries()) CHECK(address.is_encrypted());
}
