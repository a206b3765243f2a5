#include "origin/read_file.h"

#include <atomic>
#include <catch2/catch.hpp>
#include <chrono>
#include <mutex>
#include <thread>

#include "absl/strings/str_cat.h"
#include "base/random.h"
#include "tests/origin/scripted_server.h"

using namespace p2p;
using namespace p2p::origin;
using p2p::test::answer;
using p2p::test::Asked;
using p2p::test::Reply;
using p2p::test::ScriptedServer;
using namespace std::chrono_literals;

namespace {

std::string some_bytes(std::size_t size, std::uint64_t seed = 7) {
  Random random(seed);
  std::string bytes(size, ' ');
  for (char& c : bytes) c = static_cast<char>(random.next());
  return bytes;
}

// A file as servers have it.
struct File {
  std::string bytes = some_bytes(200'000);
  std::string headers = "ETag: \"one\"\r\n";
  bool knows_ranges = true;
  bool says_length = true;

  std::string etag() const {
    const std::size_t quote = headers.find('"');
    return quote == headers.npos ? "" : headers.substr(quote, headers.find('\r') - quote);
  }

  std::string reply(const Asked& asked) const {
    const std::uint64_t first = asked.first_byte();
    const std::string condition = asked.header("If-Range");
    if (knows_ranges && first > 0 && (condition.empty() || condition == etag())) {
      const std::string size = says_length ? std::to_string(bytes.size()) : "*";
      if (first >= bytes.size())
        return answer("no", absl::StrCat("Content-Range: bytes */", bytes.size(), "\r\n"),
                      "416 Range Not Satisfiable");
      return answer(std::string_view(bytes).substr(first),
                    absl::StrCat(headers, "Content-Range: bytes ", first, "-", bytes.size() - 1,
                                 "/", size, "\r\n"),
                    "206 Partial Content");
    }
    if (says_length) return answer(bytes, headers);
    return absl::StrCat("HTTP/1.1 200 OK\r\n", headers, "Transfer-Encoding: chunked\r\n\r\n",
                        absl::Hex(bytes.size()), "\r\n", bytes, "\r\n0\r\n\r\n");
  }

  // The connection breaks after so many bytes.
  Reply cut(const Asked& asked, std::size_t after) const {
    return {reply(asked).substr(0, after), Reply::kCut};
  }
};

constexpr std::size_t kTries = 4;
constexpr RetryLimits kHasty{
    .tries = kTries, .first_pause = 1ms, .longest_pause = 4ms, .longest_retry_after = 1s};

struct Read {
  Status status;
  std::string bytes;
  FileState state;
};

Read read(const ScriptedServer& server, std::uint64_t first = 0, FileState known = {},
          std::string_view path = "/file") {
  Client client;
  Read got{.state = std::move(known)};
  const auto keep = [&](ByteView bytes) -> Status {
    got.bytes += text_of(bytes);
    return {};
  };
  got.status = read_file(client, {.url = server.url(path)}, got.state, first, keep, {}, kHasty);
  if (!got.status) UNSCOPED_INFO(got.status.error().message);
  return got;
}

ErrorCode code_of(const Read& got) {
  REQUIRE_FALSE(got.status);
  return got.status.error().code;
}

}  // namespace

TEST_CASE("a file is read, from its start or from a byte on") {
  File file;
  file.says_length = GENERATE(true, false);
  file.knows_ranges = GENERATE(true, false);
  CAPTURE(file.says_length, file.knows_ranges);
  ScriptedServer server([&](const Asked& asked) { return Reply{file.reply(asked)}; });
  for (const std::size_t first :
       {std::size_t{0}, std::size_t{1}, file.bytes.size() - 1, file.bytes.size()}) {
    CAPTURE(first);
    const Read got = read(server, first);
    CHECK(got.status);
    CHECK(got.bytes == file.bytes.substr(first));
    CHECK(got.state.bytes == file.bytes.size());
  }
  CHECK(code_of(read(server, file.bytes.size() + 1)) == ErrorCode::kCorrupt);
  file.bytes.clear();
  const Read empty = read(server);
  CHECK(empty.status);
  CHECK(empty.state.bytes == 0);
}

TEST_CASE("a connection that breaks costs nothing but another request") {
  File file;
  file.says_length = GENERATE(true, false);
  file.knows_ranges = GENERATE(true, false);
  CAPTURE(file.says_length, file.knows_ranges);
  int requests = 0;
  // Each gets further than the one before it, also where each begins at the start.
  ScriptedServer server(
      [&](const Asked& asked) { return file.cut(asked, 1000 + 70'000 * ++requests); });
  const Read got = read(server);
  CHECK(got.status);
  CHECK(got.bytes == file.bytes);
  CHECK(requests > 1);
  const std::vector<Asked> asked = server.asked();
  CHECK(asked[0].first_byte() == 0);
  CHECK(asked[1].first_byte() > 60'000);
  CHECK(asked[1].header("If-Range") == "\"one\"");
}

TEST_CASE("the file's state is known before its first byte") {
  File file;
  file.headers = "ETag: \"x\"\r\nLast-Modified: Sun, 06 Nov 1994 08:49:37 GMT\r\n";
  ScriptedServer server([&](const Asked& asked) { return Reply{file.reply(asked)}; });
  Client client;
  FileState state;
  const auto look = [&](ByteView) -> Status {
    CHECK(state.bytes == file.bytes.size());
    CHECK(state.etag == "\"x\"");
    CHECK(state.last_modified == "Sun, 06 Nov 1994 08:49:37 GMT");
    return Error{ErrorCode::kUnreachable, "my own"};
  };
  const Status status = read_file(client, {.url = server.url()}, state, 0, look, {}, kHasty);
  REQUIRE_FALSE(status);
  CHECK(status.error().message == "my own");
  CHECK(server.asked().size() == 1);
}

TEST_CASE("a file that changes while it is read is corrupt") {
  File old, changed;
  changed.bytes = some_bytes(old.bytes.size(), 8);
  changed.headers = "ETag: \"two\"\r\n";
  SECTION("another ETag") {}
  SECTION("another ETag, and no ranges") { changed.knows_ranges = false; }
  SECTION("another length") {
    changed.headers = old.headers = "";
    changed.bytes += "x";
  }
  SECTION("shorter than what was read") {
    changed.headers = old.headers = "ETag: W/\"weak\"\r\n";
    changed.bytes.resize(10);
  }
  SECTION("another time") {
    old.headers = "Last-Modified: Sun, 06 Nov 1994 08:49:37 GMT\r\n";
    changed.headers = "Last-Modified: Sun, 06 Nov 1994 08:49:38 GMT\r\n";
  }
  ScriptedServer server([&](const Asked& asked) {
    return asked.connection == 0 ? old.cut(asked, 50'000) : Reply{changed.reply(asked)};
  });
  const Read got = read(server, 0, {}, "/file?hunter2");
  CHECK(code_of(got) == ErrorCode::kCorrupt);
  CHECK(got.status.error().message.find("changed while it was read") != std::string::npos);
  CHECK(got.status.error().message.find("hunter2") == std::string::npos);
  CHECK(got.bytes.size() < 50'000);
  CHECK(old.bytes.starts_with(got.bytes));
}

TEST_CASE("what was known of a file before counts too") {
  const File file;
  ScriptedServer server([&](const Asked& asked) { return Reply{file.reply(asked)}; });
  CHECK(read(server, 5, {.bytes = file.bytes.size(), .etag = "\"one\""}).status);
  CHECK(read(server, 5, {.bytes = file.bytes.size()}).bytes == file.bytes.substr(5));
  CHECK(code_of(read(server, 5, {.bytes = 7})) == ErrorCode::kCorrupt);
  CHECK(code_of(read(server, 5, {.etag = "\"zero\""})) == ErrorCode::kCorrupt);
  const std::size_t asked = server.asked().size();
  CHECK(read(server, 7, {.bytes = 7}).status);
  CHECK(server.asked().size() == asked);
}

TEST_CASE("a weak ETag may differ: bytes are the same by the file's time and length") {
  File file;
  ScriptedServer server([&](const Asked& asked) {
    File now = file;
    now.headers = absl::StrCat("ETag: W/\"", asked.connection, "\"\r\n");
    return asked.connection == 0 ? now.cut(asked, 50'000) : Reply{now.reply(asked)};
  });
  const Read got = read(server);
  CHECK(got.status);
  CHECK(got.bytes == file.bytes);
  CHECK(got.state.etag.empty());
  CHECK_FALSE(server.asked()[1].has("If-Range"));
}

TEST_CASE("a timeout replaces the limit on tries") {
  const File file;
  std::size_t requests = 0;
  ScriptedServer server([&](const Asked& asked) {
    return Reply{++requests <= 2 * kTries ? answer("wait", "", "503 x") : file.reply(asked)};
  });
  const bool is_long = GENERATE(false, true);
  RetryLimits limits = kHasty;
  limits.timeout = is_long ? 1h : 0h;
  Client client;
  FileState state;
  const auto ignore = [](ByteView) { return Status(); };
  CHECK(read_file(client, {.url = server.url("/file")}, state, 0, ignore, {}, limits).has_value() ==
        is_long);
  CHECK(server.asked().size() == (is_long ? 2 * kTries + 1 : 1));
}

TEST_CASE("a busy server is asked again, and a wrong request is not") {
  const File file;
  struct Case {
    const char* status;
    std::optional<ErrorCode> error;
  };
  const auto [status, error] =
      GENERATE(Case{"408 x", {}}, Case{"429 x", {}}, Case{"500 x", {}}, Case{"502 x", {}},
               Case{"503 x", {}}, Case{"504 x", {}}, Case{"401 x", ErrorCode::kRefused},
               Case{"403 x", ErrorCode::kRefused}, Case{"404 x", ErrorCode::kUsage},
               Case{"400 x", ErrorCode::kUsage}, Case{"204 x", ErrorCode::kUsage});
  CAPTURE(status);
  int requests = 0;
  ScriptedServer server([&, said = status](const Asked& asked) {
    return Reply{++requests <= 2 ? answer("wait", "Retry-After: 0\r\n", said) : file.reply(asked)};
  });
  const Read got = read(server);
  if (error) {
    CHECK(code_of(got) == *error);
    CHECK(got.status.error().message.find(std::string(status, 3)) != std::string::npos);
    CHECK(requests == 1);
  } else {
    CHECK(got.bytes == file.bytes);
    CHECK(server.connections() == 1);
  }
}

TEST_CASE("Retry-After is heeded, within reason") {
  const File file;
  std::string seconds = "1";
  std::atomic<int> requests = 0;
  ScriptedServer server([&](const Asked& asked) {
    if (requests++ > 0) return Reply{file.reply(asked)};
    return Reply{answer("", absl::StrCat("Retry-After: ", seconds, "\r\n"), "503 Busy")};
  });
  const auto begin = std::chrono::steady_clock::now();
  CHECK(read(server).status);
  CHECK(std::chrono::steady_clock::now() - begin >= 1s);
  requests = 0;
  seconds = "3600";
  const Read got = read(server);
  CHECK(code_of(got) == ErrorCode::kUnreachable);
  CHECK(got.status.error().message.find("1 h 0 min") != std::string::npos);
}

TEST_CASE("tries without a new byte are counted, and end") {
  const File file;
  std::atomic<std::size_t> most = 0;
  ScriptedServer server([&](const Asked& asked) {
    if (most == 0) return Reply{"", Reply::kCut};
    // Without ranges, and never past the same byte.
    File without = file;
    without.knows_ranges = false;
    return without.cut(asked, most);
  });
  CHECK(code_of(read(server)) == ErrorCode::kUnreachable);
  CHECK(server.asked().size() == kTries);
  most = 10'000;
  const Read got = read(server);
  CHECK(code_of(got) == ErrorCode::kUnreachable);
  CHECK(got.status.error().message.find("4 consecutive attempts") != std::string::npos);
  CHECK(server.asked().size() == 2 * kTries + 1);
  CHECK(file.bytes.starts_with(got.bytes));
}

TEST_CASE("a server that refuses ranges it has is asked for the whole file") {
  const File file;
  ScriptedServer server([&](const Asked& asked) {
    if (asked.has("Range")) return Reply{answer("", "", "416 No")};
    return Reply{file.reply(asked)};
  });
  const Read got = read(server, 100);
  CHECK(got.status);
  CHECK(got.bytes == file.bytes.substr(100));
  Client client;
  FileState state;
  const auto drop = [](ByteView) { return Status(); };
  CHECK(read_file(client, {.url = server.url("/file")}, state, 100, drop, {}, {.tries = 1}));
}

TEST_CASE("lengths that lie do not get past the reader") {
  File file;
  std::string range;
  ScriptedServer server([&](const Asked& asked) {
    if (!asked.has("Range")) return file.cut(asked, 50'000);
    return Reply{answer(std::string_view(file.bytes).substr(0, 10), range, "206 Partial Content")};
  });
  SECTION("a part from further on") {
    range = "Content-Range: bytes 199990-199999/200000\r\n";
    CHECK(code_of(read(server)) == ErrorCode::kMalformed);
  }
  SECTION("a part of a longer file") {
    range = "Content-Range: bytes 10-19/200001\r\n";
    CHECK(code_of(read(server)) == ErrorCode::kCorrupt);
  }
  SECTION("parts from before, again and again") {
    range = "Content-Range: bytes 10-19/200000\r\n";
    CHECK(code_of(read(server)) == ErrorCode::kUnreachable);
  }
}

TEST_CASE("a file without a length that goes on behind its known end is corrupt") {
  File file;
  file.says_length = false;
  file.headers = "";
  ScriptedServer server([&](const Asked& asked) { return Reply{file.reply(asked)}; });
  const Read got = read(server, 0, {.bytes = 100'000});
  CHECK(code_of(got) == ErrorCode::kCorrupt);
  CHECK(got.bytes.size() <= 100'000);
}

TEST_CASE("reading is stopped at once while it waits for its next try") {
  ScriptedServer server([](const Asked&) { return Reply{answer("", "", "503 Busy")}; });
  Client client;
  FileState state;
  std::jthread reader([&](const std::stop_token& stop) {
    const Status status =
        read_file(client, {.url = server.url()}, state, 0, [](ByteView) { return Status(); }, stop,
                  {.first_pause = 30s, .longest_pause = 30s});
    CHECK((!status && status.error().code == ErrorCode::kInterrupted));
  });
  std::this_thread::sleep_for(150ms);
  const auto begin = std::chrono::steady_clock::now();
  reader.request_stop();
  reader.join();
  CHECK(std::chrono::steady_clock::now() - begin < 500ms);
}

TEST_CASE("random: whatever a server does, the bytes are those of the file") {
  for (std::uint64_t seed = 0; seed < 60; ++seed) {
    CAPTURE(seed);
    Random random(seed);
    File file;
    file.bytes = some_bytes(random.below(150'000), seed);
    file.says_length = random.chance(0.7);
    std::size_t in_a_row = 0;
    std::mutex one_at_a_time;  // the server has a thread for each connection
    ScriptedServer server([&](const Asked& asked) {
      const std::lock_guard lock(one_at_a_time);
      File now = file;
      now.knows_ranges = random.chance(0.7);
      const std::string reply = now.reply(asked);
      if (++in_a_row == kTries) {
        in_a_row = 0;
        return Reply{file.reply(asked)};
      }
      if (random.chance(0.2)) return Reply{answer("", "", "503 Busy")};
      if (random.chance(0.2)) return Reply{"", Reply::kCut};
      return Reply{reply.substr(0, random.below(reply.size() + 1)), Reply::kCut};
    });
    const std::uint64_t first = random.below(file.bytes.size() + 1);
    const Read got = read(server, first);
    CHECK(got.status);
    CHECK(got.bytes == file.bytes.substr(first));
    CHECK(got.state.bytes == file.bytes.size());
  }
}

TEST_CASE("random: without a digest, two versions of a file are never joined") {
  const std::string now = "Date: Sun, 06 Nov 1994 08:49:37 GMT\r\n";
  // None of these identifies a version, so both versions may have the same.
  const std::vector<std::string> weak = {"", "ETag: W/\"a\"\r\n",
                                         now + "Last-Modified: Sun, 06 Nov 1994 08:49:37 GMT\r\n"};
  const std::vector<std::string> strong = {
      "ETag: \"a\"\r\n", now + "Last-Modified: Sat, 05 Nov 1994 08:49:37 GMT\r\n"};
  for (std::uint64_t seed = 0; seed < 100; ++seed) {
    CAPTURE(seed);
    Random random(seed);
    const bool is_strong = random.chance(0.4), is_replaced = random.chance(0.6);
    File first{some_bytes(20'000, seed),
               is_strong ? strong[random.below(2)] : weak[random.below(3)], random.chance(0.7),
               random.chance(0.7)};
    File second = first;
    if (is_replaced) {
      second.bytes = some_bytes(20'000, seed + 1);
      if (is_strong || random.chance(0.5))
        second.headers = random.chance(0.3) ? "ETag: \"b\"\r\n" : weak[0];
    }
    const std::size_t cut = 1000 + random.below(18'000);
    ScriptedServer server([&](const Asked& asked) {
      return asked.connection == 0 ? first.cut(asked, cut) : Reply{second.reply(asked)};
    });
    const Read got = read(server, 0, {.bytes = 20'000, .lacks_digest = true});
    CHECK(got.status.has_value() == !is_replaced);
    CHECK(first.bytes.starts_with(got.bytes));
    CHECK((got.bytes == first.bytes) == !is_replaced);
    CHECK(server.asked()[1].has("Range") == is_strong);
  }
}

TEST_CASE("without a digest, a later read resumes only by a strong ETag") {
  const File file;
  ScriptedServer server([&](const Asked& asked) { return Reply{file.reply(asked)}; });
  CHECK(code_of(read(server, 5, {.lacks_digest = true})) == ErrorCode::kCorrupt);
  CHECK(read(server, 5, {.etag = file.etag(), .lacks_digest = true}).bytes == file.bytes.substr(5));
}

TEST_CASE("an ETag without its quotes is the same version") {
  File file;
  file.headers = "ETag: one\r\n";
  ScriptedServer server([&](const Asked& asked) { return Reply{file.reply(asked)}; });
  CHECK(read(server, 0, {.etag = "\"one\"", .lacks_digest = true}).bytes == file.bytes);
  CHECK(code_of(read(server, 0, {.etag = "\"two\"", .lacks_digest = true})) == ErrorCode::kCorrupt);
}

TEST_CASE("a body that is longer than expected never delivers the expected last byte") {
  ScriptedServer server([](const Asked&) {
    return Reply{
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n1\r\nd\r\n0\r\n\r\n"};
  });
  const Read got = read(server, 0, {.bytes = 3});
  CHECK(code_of(got) == ErrorCode::kCorrupt);
  CHECK(got.bytes.size() < 3);
}
