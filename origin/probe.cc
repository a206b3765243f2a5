#include "origin/probe.h"

#include <optional>
#include <utility>

#include "origin/headers.h"
#include "origin/shown_url.h"

namespace p2p::origin {
namespace {

// A GET that is aborted if its body has more than one byte.
Result<Answer> get_headers(Client& client, const Request& request, const std::stop_token& stop) {
  std::optional<Answer> headers;
  std::uint64_t received = 0;
  const auto limit = [](std::uint64_t bytes) -> Status {
    if (bytes <= 1) return {};
    return Error{ErrorCode::kInterrupted, "only the headers are needed"};
  };
  Receiver receiver;
  receiver.on_answer = [&](const Answer& answer) {
    headers = answer;
    return limit(answer.status == 206 ? 0 : answer.file_bytes.value_or(0));
  };
  receiver.on_body = [&](ByteView bytes) { return limit(received += bytes.size()); };
  auto whole = client.perform(request, receiver, stop);
  if (!headers) return whole;
  if (whole && headers->status == 200 && !headers->header("transfer-encoding").empty())
    headers->file_bytes = received;
  return *std::move(headers);
}

Result<Answer> probe_by_get(Client& client, const std::string& url, const std::stop_token& stop) {
  auto answer = get_headers(client, {.url = url, .headers = {{"Range", "bytes=0-0"}}}, stop);
  if (!answer || answer->status == 200 || (is_file(*answer) && answer->file_bytes) ||
      (is_unavailable(*answer) && answer->status != 501))
    return answer;
  // An empty file has no such range, and some servers reject all ranges.
  return get_headers(client, {.url = url}, stop);
}

}  // namespace

bool is_file(const Answer& answer) { return answer.status == 200 || answer.status == 206; }

bool is_unavailable(const Answer& answer) {
  return answer.status / 100 == 5 || answer.status == 408 || answer.status == 429;
}

Result<Answer> probe(Client& client, const std::string& url, bool has_digest,
                     const std::stop_token& stop) {
  auto head = client.perform({.url = url, .head = true}, {}, stop);
  // Presigned URLs allow only GET, and some frameworks respond to every HEAD with length 0.
  if (!head || !is_file(*head) || head->file_bytes.value_or(0) == 0)
    return probe_by_get(client, url, stop);
  // Without ranges, a GET starts the whole download and may use up a one-time link. It can be left
  // out unless the ETag selects stored data: the download itself fails if it disagrees with HEAD.
  if (head->header("accept-ranges") != "bytes" && (has_digest || strong_etag(*head).empty()))
    return head;
  auto get = probe_by_get(client, url, stop);
  if (!get || is_unavailable(*get)) return head;  // the download retries
  if (!get->file_bytes) get->file_bytes = head->file_bytes;
  return get;
}

bool may_have_credentials(std::string_view url) {
  return shown_url(url) != url.substr(0, url.find('#'));
}

bool needs_credentials(Client& client, const std::string& url, const Answer& file,
                       const std::stop_token& stop) {
  if (!may_have_credentials(url)) return false;
  // Not by HEAD, which some servers allow without a login.
  const auto bare = probe_by_get(client, shown_url(url), stop);
  return !bare || !is_file(*bare) || bare->file_bytes != file.file_bytes ||
         strong_etag(*bare) != strong_etag(file);
}

}  // namespace p2p::origin
