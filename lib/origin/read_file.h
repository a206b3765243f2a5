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

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"
#include "origin/client.h"
#include "origin/retry.h"

namespace p2p::origin {

struct Listing;

// What the origin says of a file. What is empty is not known, and filled in by the answers: by the
// first one before any byte of it is passed on. What is known is what later answers are held
// against; the time only where there is no ETag. A server of HTTP/1.0 that says no length can be
// cut off unseen: then `bytes` is as far as it came.
struct FileState {
  std::optional<std::uint64_t> bytes;
  std::string etag;  // a strong one
  std::string last_modified;
  // No digest checks the bytes afterwards, so two responses are joined only if they are shown to be
  // the same file: by a strong validator, or else by reading it again from byte 0 and comparing.
  bool lacks_digest = false;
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
  // Before on_retry, if the pause is a rate_limit_pause().
  std::function<void(Duration)> on_quota = nullptr;
  // After on_retry has allowed a retry: why the request failed. Not for a rate_limit_pause().
  std::function<void(Error)> on_failed_attempt = nullptr;
};

// From byte `first` to the request's end_byte, or to the file's end. Returns what on_bytes returns
// where that is an error. kCorrupt: the file changed while it was read; kRefused: 401 or 403;
// kUsage: 404, and what else no further try would change; kUnreachable: no byte came in all tries;
// kInterrupted: `stop`.
Status read_file(Client& client, const Request& request, FileState& state, std::uint64_t first,
                 const std::function<Status(ByteView)>& on_bytes, const std::stop_token& stop = {},
                 const RetryLimits& retries = {}, ReadHooks hooks = {});

// The response to a plain GET, with its body unread. A second request might get another file, or
// none. Thread-safe.
class StartedRead {
 public:
  explicit StartedRead(std::unique_ptr<Response> response) : response_(std::move(response)) {}
  // Null from the second call on.
  std::unique_ptr<Response> take() {
    const std::lock_guard lock(mutex_);
    return std::move(response_);
  }

 private:
  std::mutex mutex_;
  std::unique_ptr<Response> response_;
};

// For a file whose server states no length: downloads the listing's single file to a nameless one
// in `folder`, and sets its length and the request's local_file. An error of `on_received`, which
// gets the size of each block, ends the download. Blocks.
Status spool_file(Client& client, Listing& listing, const std::filesystem::path& folder,
                  const std::function<Status(std::size_t)>& on_received,
                  const std::stop_token& stop);

}  // namespace p2p::origin
