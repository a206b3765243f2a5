// What the headers of an HTTP answer say.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

#include "base/result.h"
#include "base/time.h"
#include "origin/client.h"

namespace p2p::origin {

// All headers of a request's answers together, with trailers. Real ones have some KiB.
inline constexpr std::size_t kMaxHeaderBytes = 256 * 1024;

// The characters of a header's name, and of other tokens (RFC 9110, 5.6.2).
bool is_token_char(char c);

// These ignore the case of `name`.
bool has_header_named(const Headers& headers, const char* name);
void replace_header(Headers& headers, const std::string& name, std::string value);

struct ContentRange {
  // Of a part: its first byte, and the one behind its last.
  std::optional<std::uint64_t> first, end;
  std::optional<std::uint64_t> file_bytes;
};

// "bytes 5-9/10", "bytes 5-9/*", and "bytes */10" where the range could not be had.
std::optional<ContentRange> parse_content_range(std::string_view value);

// The value of Retry-After: seconds, or a date. `now`: seconds since 1970.
std::optional<Duration> parse_retry_after(std::string_view value, std::int64_t now);

// The time to the end of the used-up window in a RateLimit header, as in `"api";r=0;t=55`.
std::optional<Duration> parse_rate_limit(std::string_view value);

// Whether the body of such a response to a GET is the whole file. A proxy may turn 200 into 203.
inline bool is_whole_file(int status) { return status == 200 || status == 203; }
inline bool is_file(const Answer& answer) {
  return is_whole_file(answer.status) || answer.status == 206;
}

// The ETag, or an empty string if it is weak or missing.
std::string_view strong_etag(const Answer& answer);

// Last-Modified counts in seconds, so it identifies a version only if it is well before the
// response's Date. The margin allows for a file server with a clock of its own.
inline constexpr std::int64_t kStrongDateSeconds = 60;
bool has_strong_date(const Answer& answer);

// Makes an Answer of lines of headers, in the order in which they come.
class HeaderReader {
 public:
  // A line with its end. kLimit: more than kMaxHeaderBytes; kMalformed: headers that contradict
  // each other.
  Status add(std::string_view line);
  // The request had a Range. Status 200 then counts as 206 if the headers describe a part, which is
  // how `rclone serve s3` responds.
  void expect_part() { expects_part_ = true; }

  // The headers of an answer are there; not of one that only says to wait on (1xx).
  bool is_whole() const { return is_whole_; }
  // Trailers are not in it.
  const Answer& answer() const { return answer_; }

 private:
  Status finish();

  Answer answer_;
  std::size_t bytes_ = 0;
  bool is_whole_ = false, expects_part_ = false;
};

}  // namespace p2p::origin
