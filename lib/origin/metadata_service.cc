#include "origin/metadata_service.h"

#include <algorithm>
#include <utility>

#include "origin/bucket.h"
#include "origin/retry.h"

namespace p2p::origin {
namespace {

// A host outside the cloud waits this long for a metadata service. One that is there may take
// longer to get a token itself.
constexpr Duration kMetadataConnectTime = std::chrono::seconds(1);
constexpr Duration kFirstMetadataPause = std::chrono::milliseconds(250);
constexpr Duration kLongestMetadataPause = std::chrono::seconds(2);

Result<Document> request_token(const Request& request, Duration timeout = {},
                               const std::stop_token& stop = {}) {
  Client client(local_role_options(kTokenTimeout));
  return get_document(client, request, timeout, stop);
}

bool is_late(const MetadataService& service, const Result<Document>& response) {
  if (!response) return response.error().code == ErrorCode::kUnreachable;
  const int status = response->answer.status;
  return is_transient(status) || status == 410 || (status == 404 && service.retries_404);
}

// Another cloud's service may be at the same address. Google's echoes its header.
bool proves_service(const Result<Document>& response, const std::string& header) {
  const int status = response ? response->answer.status : 0;
  if (status == 403) return response->answer.header("metadata-flavor") == header;
  return status == 429 || status == 410 || status == 500 || status == 503;
}

// Returns the last response.
Result<Document> await_service(const MetadataService& service, Result<Document> response) {
  Retries retries({.first_pause = kFirstMetadataPause,
                   .longest_pause = kLongestMetadataPause,
                   .timeout = service.wait});
  while (is_late(service, response)) {
    if (response && response->answer.status == 410) retries.set_timeout(service.update_wait);
    if (!retries.wait({}, response ? retry_after(response->answer) : std::nullopt)) break;
    response = request_token(service.request);
  }
  return response;
}

}  // namespace

FoundSource metadata_source(MetadataService service, const BucketUrl& url,
                            const Caller& anonymous) {
  using enum MetadataService::Evidence;
  service.request.follows_redirects = false;
  service.request.connect_time = kMetadataConnectTime;
  const std::string header = service.request.headers.front().second;
  const auto renew = [request = service.request, header](const std::stop_token& stop) {
    return token_of(request_token(request, kTokenTimeout, stop), {header});
  };
  const auto response = request_token(service.request);
  if (auto first = token_of(response, {}))
    return start_source(service.what, renew, *std::move(first));

  const auto evidence = service.evidence != kAnnounced && proves_service(response, header)
                            ? kRequired
                            : service.evidence;
  if (evidence == kNone || (evidence == kInCloud && !is_late(service, response)))
    return no_source();
  Status access;
  if (evidence != kRequired) {
    access = probe_bucket(url, anonymous);
    if (access) return no_source();
  }
  const auto last = await_service(service, response);
  auto first = token_of(last, {header});
  if (first) return start_source(service.what, renew, *std::move(first));
  Error failure = credentials_error(service.what, first.error());
  if (last && is_transient(last->answer.status)) failure.cause = Cause::kServerBusy;
  if (evidence == kRequired) return failure;
  // Without a refusal the bucket may be public: an agent may have another route to it.
  if (access.error().code != ErrorCode::kRefused) return no_source();
  return access.error().reworded(failure.message, "; ", access.error().message);
}

}  // namespace p2p::origin
