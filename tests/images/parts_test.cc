// What the mirror reads of others' texts: addresses, challenges, manifests of images.
#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include "base/limits.h"
#include "base/random.h"
#include "base/recent.h"
#include "images/image_manifest.h"
#include "images/route.h"
#include "images/tokens.h"
#include "tests/images/scripted_registry.h"

using namespace p2p;
using namespace p2p::images;

namespace {

std::string random_text(Random& random, const std::vector<std::string>& parts, std::size_t most) {
  std::string text;
  for (std::size_t left = random.below(most + 1); left > 0; --left)
    text += random.chance(0.05) ? std::string(1, static_cast<char>(random.below(256)))
                                : parts[random.below(parts.size())];
  return text;
}

const std::string kDigest = "sha256:" + std::string(64, 'b');

std::string entry(const std::string& more, const std::string& digest = kDigest) {
  return R"({"digest":")" + digest + R"(","size":5)" + more + "}";
}

std::string index_of(const std::string& entries) { return R"({"manifests":[)" + entries + "]}"; }

}  // namespace

TEST_CASE("the registry of a request is in its query, in its path, or Docker Hub") {
  const auto name = [](std::string_view path, std::string_view query) {
    const auto route = parse_route(path, query);
    REQUIRE(route.has_value());
    return route->name.to_string();
  };
  CHECK(name("/v2/library/debian/manifests/12", "ns=docker.io") == "docker.io/library/debian:12");
  CHECK(name("/v2/app/manifests/v1", "a=b&ns=10.0.0.5%3A5000&c") == "10.0.0.5:5000/app:v1");
  CHECK(name("/v2/quay.io/a/b/manifests/v1", "") == "quay.io/a/b:v1");
  for (const std::string registry : {"10.0.0.5:5000", "registry:5000", "quay.io"})
    CHECK(name("/v2/" + path_of_registry(registry) + "/a/manifests/v1", "") == registry + "/a:v1");
  CHECK(name("/v2/a__b/c/manifests/v1", "") == "docker.io/a__b/c:v1");
  CHECK(name("/v2/library/debian/manifests/" + kDigest, "") ==
        "docker.io/library/debian@" + kDigest);
  CHECK(name("/v2/a/manifests/blobs/manifests/v1", "") == "docker.io/a/manifests/blobs:v1");
  CHECK(parse_route("/v2/a/blobs/" + kDigest, "")->kind == Route::Kind::kBlob);
  for (const char* rest : {"tags/list", "referrers/sha256:12", "blobs/sha512:ab", "blobs/v1"}) {
    const auto route = parse_route(std::string("/v2/a/") + rest, "n=1&ns=quay.io&last=b");
    REQUIRE(route);
    CHECK(route->kind == Route::Kind::kOther);
    CHECK(route->rest == rest);
    CHECK(route->query == "n=1&last=b");
  }
  CHECK(is_registry_check("/v2/"));
  for (const std::string path :
       {"/v2/", "/v2/a", "/v2/a/other/list", "/v2/a/blobs/..", "/v2/manifests/v1",
        "/v1/a/manifests/v1", "/v2/../a/manifests/v1", "/v2/A/manifests/v1", "/v2/a/manifests/",
        "/v2//manifests/v1", "/v2/a/manifests/a?b", "/v2/quay.io/manifests/a/b",
        "/v2/a/b\r\nX: y/manifests/v1"}) {
    INFO(path);
    CHECK(!parse_route(path, ""));
  }
  CHECK(!parse_route("/v2/a/manifests/v1", "ns=a%2Fb"));
  CHECK(!parse_route("/v2/a/manifests/v1", "ns="));
  CHECK(!parse_route("/v2/a/manifests/v1", "ns=%zz"));
}

TEST_CASE("a route holds only what is a name, whatever is asked") {
  Random random(7);
  const std::vector<std::string> parts = {"/v2/",   "a",     "/",       "manifests/",
                                          "blobs/", kDigest, "quay.io", "..",
                                          "\n",     ":",     "v1",      "/manifests/v1"};
  int routes = 0;
  for (int i = 0; i < 20'000; ++i) {
    const std::string path = "/v2/" + random_text(random, parts, 6);
    const std::string query = random.chance(0.5) ? "" : "ns=" + random_text(random, parts, 2);
    const auto route = parse_route(path, query);
    if (!route) continue;
    ++routes;
    INFO(path << "?" << query);
    CHECK(is_registry(route->name.registry));
    CHECK(is_repository(route->name.repository));
    CHECK(!route->name.tag.empty() + route->name.digest.has_value() ==
          (route->kind == Route::Kind::kOther ? 0 : 1));
    CHECK(std::ranges::count(route->rest, '/') == 1);
  }
  CHECK(routes > 100);
}

TEST_CASE("a challenge says where a token is to be had") {
  const auto challenges = parse_challenges(
      R"(Basic realm="a, b", bearer realm="https://auth.example/token",service="s \"1\"",)"
      R"(scope="repository:a/b:pull repository:c:pull")");
  REQUIRE(challenges.size() == 2);
  CHECK(challenges[0] == Challenge{"basic", {{"realm", "a, b"}}});
  CHECK(challenges[1].parameter("service") == "s \"1\"");
  CHECK(!token_url(challenges[0], true));
  CHECK(token_url(challenges[1], true) ==
        "https://auth.example/token?service=s%20%221%22&scope=repository%3Aa%2Fb%3Apull"
        "&scope=repository%3Ac%3Apull");
  CHECK(token_url({"bearer", {{"realm", "http://a/t?x=1"}, {"service", "s"}}}, false) ==
        "http://a/t?x=1&service=s");
  // A token that was sent for all to see would open nothing secret, but who asks would be misled.
  CHECK(!token_url({"bearer", {{"realm", "http://a/t"}}}, true));
  CHECK(!token_url({"bearer", {{"realm", "file:///etc/passwd"}}}, false));
  CHECK(!token_url({"bearer", {}}, false));
}

TEST_CASE("a bearer challenge without a scope gets that of the repository") {
  CHECK(with_pull_scope(R"(Bearer realm="r")", "a/b") ==
        R"(Bearer realm="r",scope="repository:a/b:pull")");
  for (const char* header : {R"(Bearer realm="r",scope="s")", R"(Basic realm="r")", "Bearer", ""})
    CHECK(with_pull_scope(header, "a/b") == header);
}

TEST_CASE("any header is read to its end") {
  Random random(8);
  const std::vector<std::string> parts = {"Bearer", " ", "realm", "=", "\"", "\\", ",", "x"};
  for (int i = 0; i < 20'000; ++i)
    for (const Challenge& challenge : parse_challenges(random_text(random, parts, 12)))
      CHECK(!challenge.scheme.empty());
}

TEST_CASE("the type of a manifest is what it says, or follows from its fields") {
  const auto image = parse_image_manifest(test::TestImage{.layers = {"a", "bc"}}.manifest());
  REQUIRE(image.has_value());
  CHECK(image->media_type == "application/vnd.oci.image.manifest.v1+json");
  CHECK(!image->is_index);
  REQUIRE(image->blobs.size() == 3);
  CHECK(image->blobs[2].bytes == 2);
  const auto index = parse_image_manifest(index_of(""));
  REQUIRE(index.has_value());
  CHECK(index->media_type == "application/vnd.oci.image.index.v1+json");
  CHECK(index->is_index);
  const std::string docker = "application/vnd.docker.distribution.manifest.v2+json";
  CHECK(parse_image_manifest(R"({"mediaType":")" + docker + R"(","config":)" + entry("") +
                             R"(,"layers":[]})")
            ->media_type == docker);
  const auto others = parse_image_manifest(index_of(entry("", "sha512:" + std::string(128, 'a')) +
                                                    "," + entry(R"(,"urls":["http://a"])")));
  REQUIRE(others.has_value());
  CHECK(others->names_others);
  REQUIRE(others->blobs.size() == 1);
  CHECK(others->blobs[0].is_elsewhere);
}

TEST_CASE("what is no manifest of an image is refused") {
  for (const std::string text :
       {"", "[]", "{}", "{", R"({"config":{}})", R"({"config":{},"layers":[]})",
        R"({"manifests":[1]})", R"({"manifests":[{"digest":5,"size":1}]})",
        R"({"manifests":[{"digest":"sha256:a","size":-1}]})",
        R"({"mediaType":"text/html","manifests":[]})",
        R"({"mediaType":"application/a\r\nX: y","manifests":[]})",
        R"({"schemaVersion":1,"fsLayers":[]})"}) {
    INFO(text);
    CHECK(!parse_image_manifest(text));
  }
}

TEST_CASE("manifests of images have limits") {
  const auto of_size = [](std::size_t bytes) {
    const std::string empty = index_of("");
    return empty.substr(0, empty.size() - 1) + std::string(bytes - empty.size(), ' ') + "}";
  };
  CHECK(parse_image_manifest(of_size(kMaxImageManifestBytes)).has_value());
  CHECK(parse_image_manifest(of_size(kMaxImageManifestBytes + 1)).error().code ==
        ErrorCode::kLimit);
  const auto of_items = [](std::size_t count) {
    std::string items;
    for (std::size_t i = 0; i < count; ++i) items += (i == 0 ? "" : ",") + entry("");
    return index_of(items);
  };
  CHECK(parse_image_manifest(of_items(kMaxManifestItems)).has_value());
  CHECK(parse_image_manifest(of_items(kMaxManifestItems + 1)).error().code == ErrorCode::kLimit);
  const auto nested = [](std::size_t depth) {
    return R"({"manifests":[],"a":)" + std::string(depth - 1, '[') + std::string(depth - 1, ']') +
           "}";
  };
  CHECK(parse_image_manifest(nested(kMaxNesting)).has_value());
  CHECK(!parse_image_manifest(nested(kMaxNesting + 1)));
}

TEST_CASE("any text is a manifest of an image or none") {
  Random random(9);
  const std::vector<std::string> parts = {"{",
                                          "}",
                                          "[",
                                          "]",
                                          ",",
                                          ":",
                                          "\"manifests\"",
                                          "\"config\"",
                                          "\"layers\"",
                                          "\"mediaType\"",
                                          "\"a\"",
                                          "1",
                                          entry(""),
                                          entry(R"(,"platform":{"os":1})")};
  int manifests = 0;
  for (int i = 0; i < 50'000; ++i) {
    const auto manifest =
        parse_image_manifest("{\"manifests\":[" + random_text(random, parts, 5) + "]}");
    if (!manifest) continue;
    ++manifests;
    CHECK(!manifest->media_type.empty());
  }
  CHECK(manifests > 100);
}

TEST_CASE("an index has what a host runs best") {
  const auto find = [](const std::string& host, std::vector<std::string> offered) {
    ImageManifest index;
    index.is_index = true;
    for (std::size_t i = 0; i < offered.size(); ++i) {
      BlobInfo blob;
      blob.bytes = i + 1;
      blob.has_platform = !offered[i].empty();
      if (blob.has_platform) blob.platform = *parse_platform(offered[i]);
      index.blobs.push_back(blob);
    }
    const BlobInfo* found = index.find(*parse_platform(host));
    return found == nullptr ? 0 : static_cast<int>(found->bytes);
  };
  CHECK(find("amd64", {"arm64", "linux/amd64"}) == 2);
  CHECK(find("amd64", {"windows/amd64", "arm64"}) == 0);
  CHECK(find("amd64", {"linux/amd64/v3", "linux/amd64"}) == 2);
  CHECK(find("linux/arm64/v8", {"linux/arm/v7", "arm64"}) == 2);
  CHECK(find("linux/arm/v7", {"linux/arm/v5", "linux/arm/v6", "arm64"}) == 2);
  CHECK(find("linux/arm/v6", {"linux/arm/v7", "linux/arm/v5"}) == 2);
  CHECK(find("linux/arm/v6", {"linux/arm/v7"}) == 0);
  CHECK(find("amd64", {"", "arm64"}) == 1);  // may be for any
  CHECK(find("amd64", {"", "amd64"}) == 2);
  CHECK(parse_platform("x86_64")->to_string() == "linux/amd64");
  for (const char* text : {"", "/", "linux/", "a/b/c/d", "linux/a b", "linux/amd64\n"})
    CHECK(!parse_platform(text));
  CHECK(!Platform::of_this_host().architecture.empty());
}

TEST_CASE("what was put in first goes first, up to the weight") {
  Recent<int, std::string> recent(10);
  recent.put(1, "a", 4);
  recent.put(2, "b", 4);
  recent.put(1, "c", 4);  // is the last now
  recent.put(3, "d", 4);
  CHECK(recent.find(2) == nullptr);
  CHECK(*recent.find(1) == "c");
  std::string all;
  recent.for_each([&](const std::string& each) { all += each; });
  CHECK(all == "dc");
  recent.put(4, "too much", 11);
  CHECK(recent.size() == 0);
}
