#include "http/message.h"

#include <unistd.h>

#include <catch2/catch.hpp>

#include "base/random.h"

using namespace p2p::http;
using namespace p2p::net;

namespace {

constexpr HttpRange kWhole{};
constexpr HttpRange kUnsatisfiable{HttpRange::Kind::kUnsatisfiable};

HttpRange part(std::uint64_t first, std::uint64_t length) {
  return {HttpRange::Kind::kPart, first, length};
}

}  // namespace

TEST_CASE("a range names a part by its first and last byte, from one on, or the last so many") {
  CHECK(parse_range("bytes=0-0", 10) == part(0, 1));
  CHECK(parse_range("bytes=2-5", 10) == part(2, 4));
  CHECK(parse_range("bytes=7-", 10) == part(7, 3));
  CHECK(parse_range("bytes=-3", 10) == part(7, 3));
  CHECK(parse_range(" bytes= 2 - 5 ", 10) == part(2, 4));
  CHECK(parse_range("Bytes=2-5", 10) == part(2, 4));  // a unit's case means nothing
}

TEST_CASE("a range ends where the body does, however far it reaches") {
  CHECK(parse_range("bytes=8-99", 10) == part(8, 2));
  CHECK(parse_range("bytes=8-99999999999999999999999", 10) == part(8, 2));
  CHECK(parse_range("bytes=-99", 10) == part(0, 10));
  CHECK(parse_range("bytes=0-18446744073709551615", UINT64_MAX) == part(0, UINT64_MAX));
}

TEST_CASE("a range of which the body has nothing cannot be satisfied") {
  for (const char* header :
       {"bytes=10-", "bytes=10-11", "bytes=99999999999999999999999-", "bytes=-0"})
    CHECK(parse_range(header, 10) == kUnsatisfiable);
  for (const char* header : {"bytes=0-", "bytes=0-5", "bytes=-5"})
    CHECK(parse_range(header, 0) == kUnsatisfiable);
}

TEST_CASE("without a range, with several, and with one that makes no sense it is the whole body") {
  for (const char* header : {"", "bytes=", "bytes=-", "bytes=5-2", "bytes=0-1,4-5", "bytes=a-b",
                             "bytes=1", "bytes=0x1-5", "bytes=--5", "chunks=0-1", "bytes=1-2-3"})
    CHECK(parse_range(header, 10) == kWhole);
}

TEST_CASE("who has what is asked for by its tag need not get it again") {
  const auto check = [](HttpHeaders headers, std::string_view etag = "\"a,b\"") {
    return check_conditions({.headers = std::move(headers)}, etag);
  };
  CHECK(check({}) == HttpCondition::kHolds);
  for (const char* match : {"\"a,b\"", "W/\"a,b\"", "\"x\", \"a,b\"", "\"x\",W/\"a,b\" , \"y\"",
                            " * ", ", ,\"a,b\"", "none, \"a,b\""})
    CHECK(check({{"if-none-match", match}}) == HttpCondition::kNotModified);
  for (const char* other : {"", "\"a\"", "a,b", "\"A,B\"", "\"a,b", "w/", "W/", "W/\"",
                            "\"a,\" b\"", "\"*\"", "\"x\", *"})
    CHECK(check({{"if-none-match", other}}) == HttpCondition::kHolds);
  CHECK(check({{"if-none-match", "\"x\""}, {"if-none-match", "\"a,b\""}}) ==
        HttpCondition::kNotModified);
  // A date says nothing of what has none.
  CHECK(check({{"if-modified-since", "Sat, 29 Oct 2044 19:43:31 GMT"}}) == HttpCondition::kHolds);
  // What has no tag is there all the same.
  CHECK(check({{"if-none-match", "*"}}, "") == HttpCondition::kNotModified);
  CHECK(check({{"if-none-match", "\"\""}}, "") == HttpCondition::kHolds);
}

TEST_CASE("a tag is found among any others, and nothing is made of what is no list") {
  p2p::Random random(21);
  const std::vector<std::string> opaque = {"\"\"", "\"a\"", "\"a,b\"", "\" \"", "\"W/\"", "\"*\""};
  const std::vector<std::string> between = {",", ", ", " ,\t", ",,"};
  for (int round = 0; round < 3000; ++round) {
    const std::string& tag = opaque[random.below(opaque.size())];
    bool there = false, strong = false;
    std::string list, noise;
    for (std::size_t i = random.below(5); i > 0; --i) {
      const std::string& each = opaque[random.below(opaque.size())];
      const bool weak = random.below(2) == 0;
      there |= each == tag;
      strong |= each == tag && !weak;
      list += (weak ? "W/" : "") + each + between[random.below(between.size())];
    }
    CAPTURE(list, tag);
    CHECK((check_conditions({.headers = {{"if-none-match", list}}}, tag) ==
           HttpCondition::kNotModified) == there);
    CHECK((check_conditions({.headers = {{"if-match", list}}}, tag) == HttpCondition::kHolds) ==
          strong);
    for (std::size_t i = random.below(12); i > 0; --i) noise += "\"W/,* a"[random.below(7)];
    if (noise.find('"') == std::string::npos && noise.find('*') == std::string::npos)
      CHECK(check_conditions({.headers = {{"if-none-match", noise}}}, tag) ==
            HttpCondition::kHolds);
    else
      check_conditions({.headers = {{"if-none-match", noise}}}, tag);  // and no end is passed
  }
}

TEST_CASE("who wants a part of the very same, or nothing, is told where it is another") {
  const auto check = [](HttpHeaders headers) {
    return check_conditions({.headers = std::move(headers)}, "\"a\"");
  };
  for (const char* match : {"\"a\"", "*", "\"b\", \"a\""})
    CHECK(check({{"if-match", match}}) == HttpCondition::kHolds);
  for (const char* other : {"\"b\"", "W/\"a\"", ""})
    CHECK(check({{"if-match", other}}) == HttpCondition::kFailed);
  // It comes before If-None-Match.
  CHECK(check({{"if-none-match", "\"a\""}, {"if-match", "\"b\""}}) == HttpCondition::kFailed);
}

TEST_CASE("a range counts in a GET alone, and of the very content that the client has a part of") {
  const auto range = [](const char* if_range, bool head = false) {
    HttpRequest request{.head = head, .headers = {{"range", "bytes=0-1"}}};
    if (if_range != nullptr) request.headers.emplace_back("if-range", if_range);
    return std::string(range_of(request, "\"a\""));
  };
  CHECK(range(nullptr) == "bytes=0-1");
  CHECK(range("\"a\"") == "bytes=0-1");
  CHECK(range(nullptr, true) == "");
  for (const char* other : {"\"b\"", "W/\"a\"", "a", "", "*", "Sat, 29 Oct 1994 19:43:31 GMT"})
    CHECK(range(other) == "");
  HttpRequest request{.headers = {{"range", "bytes=0-1"}, {"if-range", ""}}};
  CHECK(range_of(request, "") == "");
}

TEST_CASE("who asks for itself on this host is told from what a proxy or a mapped port brings") {
  const auto here = [](const char* remote, HttpHeaders headers, bool http_1_0 = false) {
    return is_from_this_host({.http_1_0 = http_1_0,
                              .headers = std::move(headers),
                              .remote = {*p2p::IpAddress::parse(remote), 1234}});
  };
  for (const char* remote : {"127.0.0.1", "127.0.1.1", "::1", "::ffff:127.0.0.1"})
    for (const char* host :
         {"localhost:7948", "LOCALHOST", "localhost.:7948", "127.0.0.1:7948", "[::1]:7948"})
      CHECK(here(remote, {{"host", host}}));
  CHECK(here("127.0.0.1", {}));
  CHECK(here("127.0.0.1", {{"host", "localhost"}, {"sec-fetch-site", "none"}}));
  for (const char* remote : {"192.0.2.1", "::ffff:192.0.2.1", "2001:db8::1", "10.0.0.1"})
    CHECK_FALSE(here(remote, {{"host", "localhost"}}));
  for (const char* host : {"web-1.example", "192.0.2.1:7948", "localhost.evil.example"})
    CHECK_FALSE(here("127.0.0.1", {{"host", host}}));
  for (const char* header :
       {"via", "forwarded", "x-forwarded-for", "x-forwarded-proto", "x-real-ip"})
    CHECK_FALSE(here("127.0.0.1", {{"host", "localhost"}, {header, "127.0.0.1"}}));
  CHECK_FALSE(here("127.0.0.1", {{"host", "localhost"}, {"sec-fetch-site", "cross-site"}}));
  CHECK_FALSE(here("127.0.0.1", {{"host", "127.0.0.1"}}, true));
}

TEST_CASE("Content-Range says which part it is, and of how much") {
  CHECK(content_range(part(2, 4), 10) == "bytes 2-5/10");
  CHECK(content_range(kUnsatisfiable, 10) == "bytes */10");
}

TEST_CASE("an address is decoded once, and only where it is well-formed") {
  CHECK(decode_url("/a%20b/%C3%A9") == "/a b/\xC3\xA9");
  CHECK(decode_url("/a+b") == "/a+b");
  CHECK(decode_url("/%252e") == "/%2e");
  for (const char* text : {"/%", "/%4", "/%4g", "/%zz", "/a%00b"}) CHECK(!decode_url(text));
}

TEST_CASE("a browser may ask by address, by localhost and by this host's name alone") {
  char own[256] = {};
  REQUIRE(gethostname(own, sizeof own - 1) == 0);
  for (const std::string host : {"127.0.0.1:9090", "[::1]:9090", "[::1]", "10.1.2.3", "localhost",
                                 "LocalHost:1", "a.localhost", "localhost.", "localhost.:9090"})
    CHECK(is_own_host(host, {}));
  CHECK(is_own_host(std::string(own) + ":80", {}));
  CHECK(is_own_host(std::string(own) + ".example.net", {}));
  CHECK(is_own_host(std::string(own) + ".:80", {}));
  CHECK(is_own_host("", {}));
  for (const std::string host :
       {"evil.example", "evil.example:9090", "127.0.0.1.evil.example", "localhost.evil.example",
        "[::1", "[evil]:1", "localhost..", "evil.example."})
    CHECK_FALSE(is_own_host(host, {}));
}

TEST_CASE("names by which it may be asked can be added, or all be allowed") {
  CHECK(is_own_host("Tracker.Example:80", {"tracker.example"}));
  CHECK_FALSE(is_own_host("other.example", {"tracker.example"}));
  // A name that ends in a dot is the same one, whoever spells it so.
  CHECK(is_own_host("tracker.default.svc.:80", {"tracker.default.svc"}));
  CHECK(is_own_host("tracker.default.svc", {"tracker.default.svc."}));
  CHECK(is_own_host("other.example", {"*"}));
}
