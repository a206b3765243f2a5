// Reads a file from an HTTP origin to its end, in order, whatever happens to the connections.
//
// Where a connection breaks the next request goes on at the byte that is missing: by Range, or from
// the start where the server knows none, without what has been had. What was read before and what
// comes later must be of the same file, so its length and its validator are held against those of
// the first answer.
//
// Who checks the bytes by a digest can go on after kCorrupt too: with a state that has the length
// alone, at the byte that is missing. Servers behind one name may each have an ETag of their own.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <stop_token>
#include <string>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"
#include "origin/client.h"
#include "origin/file_state.h"

namespace p2p::origin {

// When to try again, and how often.
struct Patience {
  int tries = 8;  // in a row without a new byte
  // After a try without a new byte; twice as long after each further one. Up to half of it is left
  // out by chance, so that many hosts do not come back at once.
  Duration first_pause = std::chrono::milliseconds(500);
  Duration longest_pause = std::chrono::seconds(20);
  // What a busy server may ask for by Retry-After. If it wants more, that is an error.
  Duration longest_retry_after = std::chrono::minutes(2);
};

// Each may be null. An error of a function ends the reading.
struct ReadHooks {
  std::unique_ptr<Response> started = nullptr;  // stands in for the first request
  // A response with bytes of the file begins.
  std::function<Status(const Answer&)> on_answer = nullptr;
  // Gets the unwanted bytes that a server sends because it ignores Range.
  std::function<Status(ByteView)> on_skipped = nullptr;
  // A request has brought nothing, and is about to be retried. The argument is its Retry-After.
  std::function<Status(std::optional<Duration>)> on_retry = nullptr;
};

// From byte `first` to the request's end_byte, or to the file's end. Returns what on_bytes returns
// where that is an error. kCorrupt: the file changed while it was read; kRefused: 401 or 403;
// kUsage: 404, and what else no further try would change; kUnreachable: no byte came in all tries;
// kInterrupted: `stop`.
Status read_file(Client& client, const Request& request, FileState& state, std::uint64_t first,
                 const std::function<Status(ByteView)>& on_bytes, const std::stop_token& stop = {},
                 const Patience& patience = {}, ReadHooks hooks = {});

}  // namespace p2p::origin
