#include "origin/document.h"

#include <chrono>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "base/redact.h"
#include "base/units.h"
#include "origin/retry.h"
#include "origin/url.h"

namespace p2p::origin {
namespace {

constexpr RetryLimits kBrokenConnections{.tries = 3, .first_pause = std::chrono::milliseconds(150)};

Result<Document> get_document_once(Client& client, const Request& request, bool skips_file,
                                   Duration timeout, const std::stop_token& stop) {
  P2P_ASSIGN(const auto response, open_with_retries(client, request, timeout, stop));
  Document document{response->answer(), {}};
  // One byte is read, so that the connection can be reused.
  if (skips_file && document.answer.status == 200 && document.answer.file_bytes.value_or(2) > 1)
    return document;
  const auto append = [&](ByteView bytes) -> Status {
    if (bytes.size() > kMaxDocumentBytes - document.body.size())
      return limit_error("the response from ", shown_url(request.url), " is larger than ",
                         kMaxDocumentBytes, " bytes");
    document.body.append(text_of(bytes));
    return {};
  };
  P2P_TRY(response->read(append, stop));
  return document;
}

// open_with_retries() has dealt with transient statuses already.
bool is_retried(const Document& document, RetryIf retry) {
  return retry.applies != nullptr && !is_transient(document.answer.status) &&
         retry.applies(document);
}

Result<Document> get_document_with_retries(Client& client, const Request& request, bool skips_file,
                                           Duration timeout, const std::stop_token& stop,
                                           RetryIf retry = {}) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  const auto left = [&] { return deadline - std::chrono::steady_clock::now(); };
  Retries broken(kBrokenConnections), rejected({.tries = retry.attempts});
  for (;;) {
    auto document = get_document_once(client, request, skips_file, left(), stop);
    std::optional<Duration> pause;
    if (!document && document.error().code == ErrorCode::kUnreachable) pause = broken.next_pause();
    if (document && is_retried(*document, retry)) pause = rejected.next_pause();

    if (!pause || left() < *pause) return document;
    if (!pause_for(*pause, stop)) return interrupted_error("interrupted");
  }
}

}  // namespace

Result<Document> get_document(Client& client, const Request& request, Duration timeout,
                              const std::stop_token& stop, RetryIf retry) {
  return get_document_with_retries(client, request, false, timeout, stop, retry);
}

Result<Document> get_first_byte(Client& client, Request request, Duration timeout,
                                const std::stop_token& stop) {
  request.end_byte = 1;
  auto document = get_document_with_retries(client, request, true, timeout, stop);
  if (!document || document->answer.status != 416) return document;
  request.end_byte = std::nullopt;  // the file is empty
  return get_document_with_retries(client, request, true, timeout, stop);
}

ErrorCode error_code_for_status(int status) {
  if (status == 401 || status == 403) return ErrorCode::kRefused;
  if (is_transient(status)) return ErrorCode::kUnreachable;
  return status >= 300 ? ErrorCode::kUsage : ErrorCode::kMalformed;
}

Cause cause_of_status(int status) {
  if (is_transient(status)) return Cause::kServerBusy;
  if (status == 407) return Cause::kProxy;
  return status == 404 || status == 410 ? Cause::kNotFound : Cause::kUnknown;
}

std::string advice_on_busy(const Answer& answer) {
  const auto pause = retry_after(answer);
  return absl::StrCat(pause ? "it asks to retry after " + format_duration(*pause) + "; " : "",
                      "try again later, or raise --stall-timeout");
}

const char* netrc_advice(const Request& request) {
  return request.uses_netrc ? ". The login from netrc was sent; check it, or pass --no-sign-request"
                            : "";
}

bool is_connection_failure(const Error& error) {
  return error.code == ErrorCode::kUnreachable && error.cause != Cause::kServerBusy;
}

std::string quote_server(std::string_view text, const std::vector<std::string>& secrets) {
  std::string quoted(text);
  for (const std::string& secret : secrets)
    if (secret.size() >= kMinRememberedLength) absl::StrReplaceAll({{secret, kRedacted}}, &quoted);
  if (quoted.size() > kMaxQuotedBytes) quoted.replace(kMaxQuotedBytes, std::string::npos, "...");
  return quoted;
}

}  // namespace p2p::origin
