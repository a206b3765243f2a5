#include "tools/p2p/parser/config_text.h"

#include <catch2/catch.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "base/random.h"

using namespace p2p;
using namespace p2p::cli;

namespace {

using Values = std::vector<std::string>;

// The values of the one setting that the text has.
Values values_in(const std::string& text) {
  const auto config = parse_config(text);
  CAPTURE(text);
  INFO((config ? "" : config.error().message));
  REQUIRE(config.has_value());
  REQUIRE(config->settings.size() == 1);
  return config->settings[0].values;
}

bool is_odd(const std::string& text) { return !parse_config(text)->odd_lines.empty(); }

}  // namespace

TEST_CASE("a configuration is TOML") {
  CHECK(values_in("zone = \"rack#17\"") == Values{"rack#17"});
  CHECK(values_in("zone = 'rack#17' # where it stands") == Values{"rack#17"});
  CHECK(values_in("zone = \"a\\\"b\\u00fc\"") == Values{"a\"b\xc3\xbc"});
  CHECK(values_in("tracker = []") == Values{});
  CHECK(values_in("tracker = [\"a:1\", 'b:2',]") == Values{"a:1", "b:2"});
  CHECK(values_in("tracker = [ # two\n  \"a:1\", # ]\n\n  \"b:2\"\n]\n") == Values{"a:1", "b:2"});
  CHECK(values_in("store = \"\"\"/srv\"\"\"") == Values{"/srv"});
  CHECK(values_in("lanes = 4") == Values{"4"});
  CHECK(values_in("verbose = true") == Values{"true"});
  for (const char* text : {"zone = \"rack#17\"", "tracker = [\n\"a:1\"\n]",
                           "[agent] # its flags\nlanes = 1", "# note\n\n[agent]\r\nlanes = 1\r\n"})
    CHECK_FALSE(is_odd(text));
}

TEST_CASE("a number without quotes stays as it is written") {
  for (const char* value : {"1.10", "0017", "1e3", "2024-01-01", "+5", "0x1F"})
    CHECK(values_in(absl::StrCat("zone = ", value)) == Values{value});
}

TEST_CASE("settings know their section and their line") {
  const auto config = parse_config(
      "verbose = true\n[agent]\nmax-size = \"1GiB\"\n\ntracker = [\n\"a:1\"]\nzone = \"x\"\n"
      "[keys.add]\nKEY = \"-\"\n[default]\nquiet = true\nseed.lanes = 2\n");
  REQUIRE(config.has_value());
  const std::vector<Setting> expected = {
      {{"verbose"}, {"true"}, 1},         {{"agent", "max-size"}, {"1GiB"}, 3},
      {{"agent", "tracker"}, {"a:1"}, 5}, {{"agent", "zone"}, {"x"}, 7},
      {{"keys", "add", "KEY"}, {"-"}, 9}, {{"quiet"}, {"true"}, 11},
      {{"seed", "lanes"}, {"2"}, 12}};
  CHECK(config->settings == expected);
}

TEST_CASE("what the released reader took is read as it read it, and is told") {
  const std::pair<const char*, Values> lines[] = {
      {"listen = 127.0.0.1:7000", {"127.0.0.1:7000"}},
      {"listen = 127.0.0.1:7000 # all", {"127.0.0.1:7000"}},
      {"listen = 127.0.0.1:7000 ; all", {"127.0.0.1:7000"}},
      {"listen = \"127.0.0.1:7000\" ; all", {"127.0.0.1:7000"}},
      {"zone = \"rack#17\"; note", {"rack#17"}},
      {"tracker = a:1, b:2", {"a:1", "b:2"}},
      {"tracker = a:1 b:2", {"a:1", "b:2"}},
      {"tracker = [a:1,b:2]", {"a:1", "b:2"}},
      {"tracker = [\"a:1\", \"b:2\"", {"a:1", "b:2"}},
      {"zone\u00a0=\u00a0\"x\u00a0y\"", {"x\u00a0y"}},
      {"zone = \u201crack 17\u201d", {"rack 17"}},
      {"tracker = [\u201ea:1\u201c, \u2018b:2\u2019]", {"a:1", "b:2"}},
      {"verbose", {"true"}},
      {"rehash = yes", {"yes"}},
      {"max-size = ", {""}},
      {"max-idle = 30d", {"30d"}},
      {"cluster-key = \"/srv/\\key\"", {"/srv/\\key"}}};
  for (const auto& [line, values] : lines) {
    CAPTURE(line);
    CHECK(values_in(line) == values);
    CHECK(is_odd(line));
  }
  CHECK(parse_config("; a note\n")->odd_lines == std::vector<std::size_t>{1});
}

TEST_CASE("a list may stand on lines of its own") {
  const auto list =
      parse_config("tracker = \"a:1\"\ntracker = \"b:2\"\n[agent]\ntracker = \"c:3\"\n");
  REQUIRE(list->settings.size() == 3);
  CHECK_FALSE(list->settings[0].goes_on);
  CHECK(list->settings[1].goes_on);
  CHECK_FALSE(list->settings[2].goes_on);
  CHECK(parse_config("listen = \"a:1\"\nzone = \"x\"\nlisten = \"b:2\"\n")->settings.size() == 3);
}

TEST_CASE("a configuration is read in the encodings that editors write") {
  const std::string text = "[agent]\r\nzone = \"B\xc3\xbcro\"\r\n";
  const std::vector<Setting> expected = {{{"agent", "zone"}, {"B\xc3\xbcro"}, 2}};
  CHECK(parse_config("\xef\xbb\xbf" + text)->settings == expected);
  std::string wide = "\xff\xfe";
  for (const char c : std::string("[agent]\r\nzone = \"B?ro\"\r\n"))
    wide += {c == '?' ? '\xfc' : c, '\0'};
  CHECK(parse_config(wide)->settings == expected);
  // In Latin-1 a note is skipped, and a path keeps its bytes.
  CHECK(values_in("zone = \"rack#17\" # B\xfcro") == Values{"rack#17"});
  CHECK(values_in("store = \"/srv/B\xfcro\"") == Values{"/srv/B\xfcro"});
  CHECK_FALSE(parse_config(std::string("zone = \"a\0b\"", 12)).has_value());
}

TEST_CASE("what nobody can read is refused by its line") {
  for (const char* text :
       {"\n[agent\n", "\n[[]]\n", "\n[a b]\n", "\nlisten : x\n", "\nlisten x\n"}) {
    CAPTURE(text);
    const auto config = parse_config(text);
    REQUIRE_FALSE(config.has_value());
    CHECK(config.error().message.find("line 2") == 0);
  }
}

TEST_CASE("a list without an end is named, not the line behind it") {
  const auto config = parse_config("[agent]\ntracker = [\"a:1\",\n\"b:2\"\n");
  REQUIRE_FALSE(config.has_value());
  CHECK(config.error().message.find("line 2: ") == 0);
  CHECK(config.error().message.find("']'") != std::string::npos);
}

TEST_CASE("whatever is written in quotes is read again") {
  const std::uint64_t seed = 17;
  CAPTURE(seed);
  Random random(seed);
  for (int round = 0; round < 300; ++round) {
    ConfigText expected;
    std::string text;
    std::size_t line = 1;
    for (auto count = 1 + random.below(5); count > 0; --count) {
      Setting setting{{"agent", absl::StrCat("flag-", count)}, {}, ++line};
      std::string values;
      for (auto left = random.below(4); left > 0; --left) {
        std::string value;
        for (auto length = random.below(12); length > 0; --length)
          value += static_cast<char>(' ' + random.below(95));
        setting.values.push_back(value);
        const std::string between = random.chance(0.5) ? "\n" : " ";
        line += between == "\n";
        absl::StrAppend(&values, "\"", absl::StrReplaceAll(value, {{"\\", "\\\\"}, {"\"", "\\\""}}),
                        "\",", between);
      }
      absl::StrAppend(&text, setting.path[1], " = [", values, "] # \"[\n");
      expected.settings.push_back(setting);
    }
    CAPTURE(text);
    const auto read = parse_config("[agent]\n" + text);
    REQUIRE(read.has_value());
    REQUIRE(read->settings == expected.settings);
    REQUIRE(read->odd_lines.empty());
  }
}
