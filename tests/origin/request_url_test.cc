#include "origin/request_url.h"

#include <catch2/catch.hpp>
#include <random>

namespace p2p::origin {
namespace {

TEST_CASE("a request's URL is encoded only where it must be") {
  const auto [given, sent] = GENERATE(table<std::string, std::string>({
      {"HTTP://Host", "http://Host/"},
      {"http://u:p@host:080?q#part", "http://host:80/?q"},
      {"https://[fe80::1%25eth0]:1/a b/ü?c d", "https://[fe80::1%25eth0]:1/a%20b/%c3%bc?c+d"},
      {"http:/host:/%2F%zz|{}//x/../y?/../", "http://host/%2F%zz|{}//y?/../"},
  }));
  CHECK(parse_request_url(given).value().text == sent);
}

TEST_CASE("a request's URL has one host") {
  for (const char* text :
       {"", "host/a", "ftp://host/", "http://", "http:host", "http://a@b@c/", "http://a\\b/",
        "http://a:65536/", "http://a:1:2/", "http://[::1/", "http://[::1]x/",
        "http://a/\r\nHost: b", "http://a b/", "http://a%2fb/"})
    CHECK_FALSE(parse_request_url(text));

  const RequestUrl url = parse_request_url("https://a%40b:1%:2@HOST/x/../y", true).value();
  CHECK(url.host == "https://host:443");
  CHECK(url.text == "https://HOST/x/../y");
  CHECK(url.user + " " + url.password == "a@b 1%:2");
}

TEST_CASE("a location is relative to its request") {
  const auto [location, target] = GENERATE(table<std::string, std::string>({
      {"new", "https://host:1/v2/app/new"},
      {"../../../up/.", "https://host:1/up/"},
      {"/sha256:ab", "https://host:1/sha256:ab"},
      {"?page=2", "https://host:1/v2/app/old?page=2"},
      {"#part", "https://host:1/v2/app/old?from=/x"},
      {"//other", "https://other/"},
      {"http://other/a", "http://other/a"},
      {"file:///etc/passwd", ""},
  }));
  const RequestUrl base = parse_request_url("https://u:p@host:1/v2/app/old?from=/x").value();
  const RequestUrl next = resolve_location(base, location).value_or(RequestUrl());
  CHECK(next.text == target);
  CHECK(next.user.empty());
}

TEST_CASE("the target of any location parses to itself") {
  constexpr std::string_view kLetters = "a1.:///@?#[]%\\ \xfc";
  const RequestUrl base = parse_request_url("http://host/a/b?c").value();
  std::mt19937 random(1);
  for (int round = 0; round < 20000; ++round) {
    std::string location = round % 2 == 0 ? "//" : "";
    while (random() % 8 != 0) location += kLetters[random() % kLetters.size()];
    const auto next = resolve_location(base, location);
    if (!next) continue;

    const RequestUrl again = parse_request_url(next->text).value();
    REQUIRE(again.text + again.host + again.user == next->text + next->host);
    REQUIRE((location.starts_with("//") || next->host == base.host));
  }
}

}  // namespace
}  // namespace p2p::origin
