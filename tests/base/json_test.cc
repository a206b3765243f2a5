#include "base/json.h"

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include "base/utf8.h"

using namespace p2p;

TEST_CASE("any bytes are quoted as a JSON string, without control characters") {
  std::string all;
  for (int c = 0; c < 256; ++c) all.push_back(static_cast<char>(c));
  CHECK(parse_trusted_json(json_quoted(all)).get<std::string>() == valid_utf8(all));
  CHECK(valid_utf8(all).substr(0, 128) == all.substr(0, 128));
  CHECK(json_quoted("a\"\\\n\x7f\xC3\xA9") == "\"a\\\"\\\\\\n\\u007f\xC3\xA9\"");
}

TEST_CASE("what is no UTF-8 is replaced byte by byte, and what is stays") {
  const std::string bad = "\xEF\xBF\xBD";
  CHECK(valid_utf8("a\xFF"
                   "b") == "a" + bad + "b");
  CHECK(valid_utf8("\xC3\xA9 \xE2\x82\xAC \xF0\x9F\x98\x80") ==
        "\xC3\xA9 \xE2\x82\xAC \xF0\x9F\x98\x80");
  CHECK(valid_utf8("\xC3") == bad);                                // cut short
  CHECK(valid_utf8("\xC0\x80") == bad + bad);                      // too long for what it says
  CHECK(valid_utf8("\xED\xA0\x80") == bad + bad + bad);            // half of a pair
  CHECK(valid_utf8("\xF4\x90\x80\x80") == bad + bad + bad + bad);  // past the last
}
