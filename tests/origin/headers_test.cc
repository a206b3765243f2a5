#include "origin/headers.h"

#include <catch2/catch.hpp>
#include <string>

#include "absl/strings/str_cat.h"
#include "base/random.h"
#include "origin/retry.h"
#include "origin/url.h"

using namespace p2p;
using namespace p2p::origin;
using namespace std::chrono_literals;

TEST_CASE("Content-Range: parts, unknown lengths, and ranges that cannot be had") {
  auto range = parse_content_range("bytes 5-9/10");
  REQUIRE(range);
  CHECK((range->first == 5 && range->end == 10 && range->file_bytes == 10));
  range = parse_content_range(" Bytes  0-0/* ");
  REQUIRE(range);
  CHECK((range->first == 0 && range->end == 1 && !range->file_bytes));
  range = parse_content_range("bytes */10");
  REQUIRE(range);
  CHECK((!range->first && !range->end && range->file_bytes == 10));
  for (const char* wrong :
       {"", "bytes", "bytes 5-9", "bytes 9-5/10", "bytes 5-10/10", "bytes */*", "bytes -5/10",
        "bytes 5-/10", "bytes 5-9/-1", "bytes 5-9/1x", "lines 5-9/10", "bytes +5-9/10",
        "bytes 0-18446744073709551615/*", "bytes 0-99999999999999999999/*"}) {
    CAPTURE(wrong);
    CHECK_FALSE(parse_content_range(wrong));
  }
}

TEST_CASE("Retry-After: seconds or a date") {
  constexpr std::int64_t kNow = 784111777;  // Sun, 06 Nov 1994 08:49:37 GMT
  CHECK(parse_retry_after("120", kNow) == Duration(120s));
  CHECK(parse_retry_after(" 0 ", kNow) == Duration(0s));
  CHECK(parse_retry_after("Sun, 06 Nov 1994 08:50:00 GMT", kNow) == Duration(23s));
  CHECK(parse_retry_after("Sun, 06 Nov 1994 08:00:00 GMT", kNow) == Duration(0s));
  CHECK(parse_retry_after("99999999999999999999999", kNow) > Duration(24h));
  for (const char* wrong : {"", "soon", "-1", "1.5", "Sun, 06 Nov 1994", "1 minute"})
    CHECK_FALSE(parse_retry_after(wrong, kNow));
}

TEST_CASE("URLs are shown without credentials, queries and fragments") {
  CHECK(shown_url("https://host:8443/a/b") == "https://host:8443/a/b");
  CHECK(shown_url("https://user:pass@host/a@b?sign=x#y") == "https://host/a@b");
  CHECK(shown_url("https://user:p@ss@host") == "https://host");
  CHECK(shown_url("https://host#user@x") == "https://host");
  CHECK(shown_url("https://host/?a=https://u:p@b") == "https://host/");
  CHECK(shown_url("user:pass@host/x") == "host/x");
  CHECK(shown_url("/relative?x") == "/relative");
  CHECK(shown_url("").empty());
}

TEST_CASE("headers: the last answer counts, and trailers do not") {
  HeaderReader reader;
  for (const char* line : {"HTTP/1.1 103 Early Hints\r\n", "Link: x\r\n", "\r\n"}) {
    REQUIRE(reader.add(line));
    CHECK_FALSE(reader.is_whole());
  }
  for (const char* line : {"HTTP/2 200 \r\n", "A:  b c\t\r\n", "\t d\r\n", "no header\r\n",
                           "b a: d\r\n", "E:\r\n", "F: a\rG: b\r\n", "\r\n", "H: trailer\r\n"})
    REQUIRE(reader.add(line));
  REQUIRE(reader.is_whole());
  CHECK(reader.answer().status == 200);
  CHECK(reader.answer().headers == Headers{{"a", "b c d"}, {"e", ""}, {"f", "a G: b"}});
}

TEST_CASE("status 499 is transient only from MinIO") {
  const std::string server = GENERATE("MinIO", "nginx");
  HeaderReader reader;
  REQUIRE(reader.add("HTTP/1.1 499 \r\n"));
  REQUIRE(reader.add("Server: " + server + "\r\n"));
  REQUIRE(reader.add("\r\n"));
  CHECK(is_transient(reader.answer().status) == (server == "MinIO"));
}

TEST_CASE("headers that contradict each other are refused") {
  const auto add_all = [](const std::string& lines) {
    HeaderReader reader;
    for (std::size_t at = 0, end; at < lines.size(); at = end + 1) {
      end = lines.find('\n', at);
      if (Status status = reader.add(lines.substr(at, end + 1 - at)); !status) return status;
    }
    CHECK(reader.is_whole());
    return Status();
  };
  const std::string part = "HTTP/1.1 206 Partial Content\r\n";
  CHECK(add_all(part + "Content-Range: bytes 1-2/3\r\nContent-Length: 2\r\n\r\n"));
  CHECK(add_all("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 2\r\n\r\n"));
  for (const std::string& wrong :
       {part + "\r\n", part + "Content-Range: bytes */3\r\n\r\n",
        part + "Content-Range: bytes 1-2/3\r\nContent-Length: 3\r\n\r\n",
        std::string("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nContent-Length: 3\r\n\r\n"),
        std::string("HTTP/1.1 200 OK\r\nContent-Length: -2\r\n\r\n")}) {
    CAPTURE(wrong);
    const Status status = add_all(wrong);
    REQUIRE_FALSE(status);
    CHECK(status.error().code == ErrorCode::kMalformed);
  }
}

TEST_CASE("random: what is written as headers is read as it was") {
  Random random(20261);
  const auto word = [&](std::string_view letters, std::size_t least) {
    std::string text(least + random.below(20), ' ');
    for (char& c : text) c = letters[random.below(letters.size())];
    return text;
  };
  for (int round = 0; round < 2000; ++round) {
    HeaderReader reader;
    Headers wanted;
    REQUIRE(reader.add("HTTP/1.1 404 x\r\n"));
    for (std::size_t i = random.below(8); i > 0; --i) {
      const std::string name = "x-" + word("abcxyz-019_.", 0);
      const std::string value = word("ab:;,=\"/\\%\xc3\xa4", 0);
      const std::string blanks(random.below(3), ' ');
      REQUIRE(reader.add(absl::StrCat(name, ":", blanks, value, blanks, "\r\n")));
      wanted.emplace_back(name, value);
    }
    REQUIRE(reader.add("\r\n"));
    CHECK(reader.answer().headers == wanted);
  }
}

TEST_CASE("random: whatever comes as headers, no answer is nonsense") {
  constexpr std::array kParts = {"HTTP/1.1 ", "206",  "200",  " ",    "Content-Range: ",  "bytes ",
                                 "5-9",       "/",    "10",   "*",    "Content-Length: ", "\r\n",
                                 "-",         "\r\n", "\r\n", "\xff", "Retry-After: ",    ":"};
  Random random(20262);
  int whole = 0;
  for (int round = 0; round < 20'000; ++round) {
    HeaderReader reader;
    bool is_fine = true;
    for (int lines = 0; lines < 6 && is_fine; ++lines) {
      std::string line =
          lines == 0 ? (round % 2 == 0 ? "HTTP/1.1 206 \r\n" : "HTTP/1.1 200 \r\n") : "";
      while (!line.ends_with('\n')) line += kParts[random.below(kParts.size())];
      is_fine = reader.add(line).has_value();
      parse_retry_after(line, 0);
    }
    if (!is_fine || !reader.is_whole()) continue;
    ++whole;
    const Answer& answer = reader.answer();
    CHECK(answer.status >= 200);
    CHECK((!answer.file_bytes || answer.first_byte <= *answer.file_bytes));
    for (const auto& [name, value] : answer.headers) {
      CHECK(name.find_first_of(" :\r\n") == name.npos);
      CHECK(value.find_first_of("\r\n") == value.npos);
    }
  }
  CHECK(whole > 100);
}
