// The small requests that listings and role providers make. Calls block.
#pragma once

#include <cstddef>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "origin/client.h"

namespace p2p::origin {

// A page of 1,000 keys of the greatest length has 3.3 MiB. A hub's description of a repository
// names up to 100,000 files.
inline constexpr std::size_t kMaxDocumentBytes = std::size_t{32} * 1024 * 1024;
inline constexpr std::size_t kMaxQuotedBytes = 300;

struct Document {
  Answer answer;
  std::string body;
};

// Further responses that a service wants retried, with backoff.
struct RetryIf {
  bool (*applies)(const Document&) = nullptr;
  int attempts = 1;
};

// Any status is a result. Within `timeout`, it retries transient statuses and broken connections.
Result<Document> get_document(Client& client, const Request& request, Duration timeout,
                              const std::stop_token& stop, RetryIf retry = {});

// Requests the first byte of a file. Unlike HEAD, this proves that the caller may read it, and an
// error has a body. For a file the body is left out, and Answer::file_bytes is the whole length.
Result<Document> get_first_byte(Client& client, Request request, Duration timeout,
                                const std::stop_token& stop);

// The kind of error for an unwanted status.
ErrorCode error_code_for_status(int status);
Cause cause_of_status(int status);

// The advice that ends an error message about a transient status.
std::string advice_on_busy(const Answer& answer);
// The end of an error message about a rejected request; empty unless it had a login from netrc.
const char* netrc_advice(const Request& request);
// Whether a listing has failed for want of any response, and not because the server is busy.
bool is_connection_failure(const Error& error);

// A server's text for one of our messages: shortened, and without any `secrets` that it echoes.
std::string quote_server(std::string_view text, const std::vector<std::string>& secrets);

}  // namespace p2p::origin
