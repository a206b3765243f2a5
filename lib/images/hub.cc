#include "images/hub.h"

#include <algorithm>
#include <atomic>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "crypto/sha256.h"
#include "images/hub_json.h"
#include "images/name.h"
#include "origin/headers.h"
#include "origin/retry.h"

namespace p2p::images {
namespace {

// These describe the hub's response, and not the file.
constexpr std::string_view kResponseOnlyHeaders[] = {"content-type",  "content-range", "etag",
                                                     "accept-ranges", "location",      "date"};

std::string_view unquoted(std::string_view etag) {
  if (etag.starts_with("W/")) etag.remove_prefix(2);
  if (etag.size() >= 2 && etag.front() == '"' && etag.back() == '"')
    etag = etag.substr(1, etag.size() - 2);
  return etag;
}

// Sends each request to the presigned `location`, without credentials. Once that has expired,
// requests go to the hub again.
class LocationAuthorizer : public origin::Authorizer {
 public:
  explicit LocationAuthorizer(std::string location) : location_(std::move(location)) {}

  Status authorize(origin::Request& request, const std::stop_token&) override {
    if (has_expired_) return {};
    request.url = location_;
    std::erase_if(request.headers,
                  [](const auto& header) { return !origin::goes_anywhere(header.first); });
    return {};
  }
  Result<bool> on_rejected(const origin::Request& sent, const origin::Answer& answer,
                           std::string_view) override {
    if (sent.url != location_ || origin::is_transient(answer.status) || answer.status == 416)
      return false;
    has_expired_ = true;
    return true;
  }

 private:
  const std::string location_;
  std::atomic<bool> has_expired_ = false;
};

constexpr std::string_view kHubPrefix = "/hf/";
// If a busy hub does not say whether a repository is public, it counts as private for this long.
constexpr Duration kUnknownVisibilityTime = std::chrono::seconds(30);
// A file is downloaded whole once short ranges add up to one in this many of its bytes.
constexpr std::uint64_t kWholeFileShare = 8;

// The path and query at the hub, without the leading slash.
std::string target_of(const Call& call) {
  const http::HttpRequest& request = call.request;
  return absl::StrCat(request.raw_path.substr(kHubPrefix.size()), request.query.empty() ? "" : "?",
                      request.query);
}

// Any header may be a credential, unless it is known to be none.
bool is_credential(const std::pair<std::string, std::string>& header) {
  constexpr std::string_view kHarmless[] = {"content-type", "x-amzn-trace-id", "x-request-id"};
  return !origin::goes_anywhere(header.first) && std::ranges::count(kHarmless, header.first) == 0;
}

// Empty for an anonymous caller.
std::string credentials_hash(const Call& call) {
  std::string text;
  for (const auto& header : forwarded_request(call.request, "").headers)
    if (is_credential(header)) absl::StrAppend(&text, header.first, ": ", header.second, "\n");
  return text.empty() ? "" : sha256_of(bytes_of(text)).hex();
}

// Whether the response proves that anonymous callers cannot have what was requested. A 401 may be
// about the caller's own token, a 403 may come from a firewall, and a plain 404 from an ingress.
bool is_not_public(const Call& call, const origin::Answer& answer) {
  const std::string_view code = answer.header("x-error-code");
  const bool is_absent = answer.status == 404 && !code.empty();
  const bool needs_login = answer.status == 401 && credentials_hash(call).empty();
  return is_absent || needs_login || code == "GatedRepo";
}

HubResponse whole_response(http::HttpHeaders headers, SharedText body) {
  return {200, std::move(headers), sha256_of(bytes_of(*body)), body->size(), body};
}

}  // namespace

Hub::Hub(std::string url, MirrorParts parts)
    : url_(std::move(url)),
      urls_{server_of_url(url_), url_.substr(server_of_url(url_).size()) + "/",
            std::string(kHubPrefix)},
      parts_(std::move(parts)),
      upstream_({"hub", url_, urls_.upstream, url_ + "/", kHubDownTime}, parts_.client),
      memory_(url_.substr(url_.find("://") + 3), parts_) {}

origin::Request Hub::request_of(const Call& call) const {
  return forwarded_request(call.request, url_ + "/" + target_of(call));
}

// A GET of the whole file, without the client's conditions.
origin::Request Hub::plain_request(const Call& call) const {
  origin::Request request = request_of(call);
  request.head = false;
  std::erase_if(request.headers, [](const auto& header) {
    return header.first == "range" || header.first.starts_with("if-");
  });
  return request;
}

// Nothing if the hub is down and the call has got a remembered response.
std::optional<UpstreamReply> Hub::open(Call& call, const origin::Request& request,
                                       const Recall& recall) {
  if (!recall) return upstream_.open(request, {}, call.stop);
  const bool was_failing = upstream_.report().health.is_down();
  UpstreamReply reply = upstream_.open(request, {Wait::kUntilDown}, call.stop);
  if (!reply.is_down()) return reply;
  const auto recalled = recall();
  // The client has no other way to the hub, which may be very slow.
  if (!recalled) return reply.response ? std::move(reply) : upstream_.open(request, {}, call.stop);
  if (!was_failing && origin::pause_for(kConfirmationPause, call.stop))
    reply = upstream_.open(request, {Wait::kUntilDown}, call.stop);
  if (reply.is_down() && send_recalled(call, *recalled, reply.why)) return std::nullopt;
  return reply;
}

bool Hub::send_recalled(Call& call, const HubMemory::Recalled& recalled, const std::string& why) {
  const HubResponse& response = recalled.response;
  HubFile file{forwarded_headers({.headers = response.headers}, urls_, call.request.header("host")),
               response.bytes};
  const bool has_body = response.status == 200 && !call.request.head && response.bytes > 0;
  if (has_body &&
      !parts_.waiting->find({{.digest = response.digest}}, net::Loop::now() + kOutageSearchTime)
           .front())
    return false;
  if (!recalled.movable_name.empty())
    parts_.counter->add_remembered(recalled.movable_name, recalled.told, why);
  if (response.status != 200) {
    send_whole(call, {response.status, std::move(file.headers)}, "", *parts_.counter);
    return true;
  }
  if (const auto large = large_hub_file({.headers = response.headers}, {}))
    file.digest = large->digest;
  const std::string target = target_of(call);
  const auto path = parse_hub_path(target.substr(0, target.find('?')));
  const std::string name = path ? memory_.name_of(*path) : recalled.movable_name;
  BlobOrder order{{response.digest, response.bytes, {}, name}, file.answer()};
  order.guards_resume = true;
  if (parts_.sender->send(call, std::move(order))) return false;
  if (file.digest) parts_.counter->answered(name, call.request.remote.address, true);
  return true;
}

void Hub::relay(Call& call, UpstreamReply reply, const Relay& how) {
  if (!reply.response) return refuse(call, std::move(reply).refusal());
  forget_access_if_refused(reply.response->answer());
  if (const Status sent = parts_.forwarder.relay(call, *reply.response, how); !sent)
    call.reply.text(502, sent.error().message);
}

// For all callers and repositories, since not every path names its repository. Libraries probe for
// optional files, and only a caller with access learns that one is missing.
void Hub::forget_access_if_refused(const origin::Answer& answer) {
  if (!may_refuse_access(answer.status) || answer.header("x-error-code") == "EntryNotFound") return;
  const std::lock_guard lock(mutex_);
  descriptions_.clear();
  visibility_.clear();
}

void Hub::refuse(Call& call, const Refused& refused) {
  if (refused.response) forget_access_if_refused(refused.response->answer());
  if (!refused.redirect.empty())
    return call.reply.text(302, refused.why, {{"Location", refused.redirect}});
  if (!refused.response || !parts_.forwarder.relay(call, *refused.response, {urls_}))
    call.reply.text(502, refused.why);
}

// Whether everybody may read all of the repository; nothing if the hub does not say. Withdraws the
// revision of a closed repository, since a caller with a token sees no refusal.
std::optional<bool> Hub::is_open(const Call& call, const std::string& repository,
                                 const std::string& revision) {
  if (credentials_hash(call).empty()) return true;
  std::unique_lock lock(mutex_);
  if (visibility_.find(repository) == nullptr)
    visibility_.put(repository, std::make_shared<Visibility>());
  const std::shared_ptr<Visibility> known = *visibility_.find(repository);
  lock.unlock();
  const std::lock_guard asking(known->mutex);
  if (net::Loop::now() >= known->until) ask_visibility(call, repository, *known);
  if (known->is_closed) memory_.withdraw_revision(repository, revision);
  return known->is_open;
}

void Hub::ask_visibility(const Call& call, const std::string& repository, Visibility& known) {
  const UpstreamReply reply = upstream_.open(
      {absl::StrCat(url_, "/", api_path_of(repository), "?expand=gated&expand=private")},
      {Wait::kUntilSilent}, call.stop);
  const bool is_busy = reply.is_unavailable();
  if (!call.stop.stop_requested())
    known.until = net::Loop::now() + (is_busy ? kUnknownVisibilityTime : kAccessTime);
  known.is_open = std::nullopt;
  if (is_busy || reply.status() == 401 || reply.status() == 403) known.is_open = false;
  if (reply.status() == 200)
    if (const SharedText body = read_body(*reply.response, kMaxRelayedWholeBytes, call.stop))
      known.is_open = parse_repository_info(*body).is_open;
  known.is_closed = known.is_open == false && !is_busy && reply.status() != 403;
}

bool Hub::is_public_file(const Call& call, const HubPath& path, const HubFile& file) {
  if (const auto is_all_open = is_open(call, path.repository, path.revision)) return *is_all_open;
  if (call.request.head) return false;  // it only decides whether the file is remembered
  origin::Request request = plain_request(call);
  request.head = true;
  request.follows_redirects = false;
  std::erase_if(request.headers, is_credential);
  const UpstreamReply reply = upstream_.open(request, {Wait::kUntilSilent}, call.stop);
  const auto same = reply.response ? large_hub_file(reply.response->answer(), {}) : std::nullopt;
  return same && same->digest == file.digest;
}

void Hub::remember_small(const Call& call, const HubPath& path, const HubFile& file) {
  if (is_open(call, path.repository, path.revision).value_or(false))
    memory_.remember_file(path, file.header("x-repo-commit"),
                          whole_response(file.headers, file.body));
}

// Nothing if the call has got its response.
std::optional<HubFile> Hub::describe(Call& call, const HubPath& path) {
  origin::Request request = plain_request(call);
  request.end_byte = kHubProbeBytes;
  request.follows_redirects = false;
  std::string commit;
  for (int redirects = 0;; ++redirects) {
    auto reply = open(call, request, [&] { return memory_.recall_file(path); });
    if (!reply) return std::nullopt;
    if (!reply->response) return relay(call, *std::move(reply), {urls_}), std::nullopt;
    const origin::Answer& answer = reply->response->answer();
    HubFile file{forwarded_headers(answer, urls_, call.request.header("host"))};
    if (const std::string own = file.header("x-repo-commit"); !own.empty())
      commit = own;
    else if (!commit.empty())
      file.headers.emplace_back("x-repo-commit", commit);
    const std::string location(answer.status / 100 == 3 ? answer.header("location") : "");
    const bool is_relative = location.starts_with('/') && !location.starts_with("//");
    const bool follows = (is_relative || location.starts_with(urls_.upstream + "/")) &&
                         redirects < origin::kMaxRedirects;
    auto large = large_hub_file(answer, file.headers);
    // Reading a short body keeps the connection open.
    if (follows || (large && answer.status != 200))
      read_body(*reply->response, kHubProbeBytes, call.stop);
    if (large) {
      const bool is_usable = location.starts_with("https://") ||
                             (location.starts_with("http://") && url_.starts_with("http://"));
      if (follows || !is_usable) large->location.clear();
      return large;
    }
    if (follows) {
      request.url = is_relative ? urls_.upstream + location : location;
      continue;
    }
    if (origin::is_file(answer) && answer.file_bytes) {
      file.bytes = *answer.file_bytes;
      file.location = request.url;
      if (answer.status == 206 || file.bytes <= kHubProbeBytes)
        file.body = read_body(*reply->response, kHubProbeBytes, call.stop);
      if (file.body && file.body->size() != file.bytes) file.body = nullptr;
      if (file.body) remember_small(call, path, file);
      return file;
    }
    if (origin::is_file(answer) || answer.status == 416) {
      reply.reset();
      return forward_file(call, path, {}), std::nullopt;
    }
    // Libraries probe for optional files, and must get the same result during an outage.
    if (answer.status == 404 && answer.header("x-error-code") == "EntryNotFound") {
      if (is_open(call, path.repository, path.revision).value_or(false))
        memory_.remember_file(path, commit, {404, file.headers});
    } else if (is_not_public(call, answer)) {
      memory_.withdraw_revision(path.repository, path.revision);
    }
    return relay(call, *std::move(reply), {urls_}), std::nullopt;
  }
}

std::optional<HubFile> Hub::take_description(const std::string& key) {
  const std::lock_guard lock(mutex_);
  const Description* const found = descriptions_.find(key);
  if (found == nullptr || found->until <= net::Loop::now()) return std::nullopt;
  HubFile file = found->file;
  descriptions_.put(key, {{}, Time::min()}, kEntryOverheadBytes + key.size());
  return file;
}

void Hub::forward_file(Call& call, const HubPath& path, const HubFile& described) {
  origin::Request request = request_of(call);
  if (!described.digest && !described.location.empty()) request.url = described.location;
  auto reply = open(call, request, [&] { return memory_.recall_file(path); });
  if (!reply) return;
  HubFile file{reply->response ? reply->response->answer().headers : http::HttpHeaders()};
  const auto on_whole = [&](SharedText body) {
    file.body = body;
    remember_small(call, path, file);
    return body;
  };
  relay(call, *std::move(reply), {urls_, described.digest, on_whole});
}

// Readers of Parquet and safetensors often want only a footer. False if nothing was sent.
bool Hub::forward_short_range(Call& call, const HubFile& file, const BlobOrder& order) {
  const auto [kind, first, length] =
      http::parse_range(http::range_of(call.request, order.answer.etag), file.bytes);
  if (kind != http::HttpRange::Kind::kPart || length > kShortRangeBytes) return false;
  std::unique_lock lock(mutex_);
  const std::uint64_t* const before = range_bytes_.find(order.blob.digest);
  const std::uint64_t sum = length + (before != nullptr ? *before : 0);
  range_bytes_.put(order.blob.digest, sum);
  lock.unlock();
  if (sum > file.bytes / kWholeFileShare ||
      parts_.waiting
              ->stored_bytes(blob_id(order.blob.digest, order.blob.blob_kind()),
                             net::Loop::now() + kStallTime)
              .value_or(0) > 0)
    return false;
  origin::Request request = order.blob.origin;
  request.first_byte = first;
  request.end_byte = first + length;
  const UpstreamReply reply = upstream_.open(request, order.first_request, call.stop);
  const std::string range = http::content_range({kind, first, length}, file.bytes);
  if (reply.status() != 206 || reply.response->answer().header("content-range") != range)
    return false;
  Relay how{urls_, file.digest};
  how.edit_headers = [&](http::HttpHeaders& headers) {
    headers = order.answer.more;
    headers.insert(headers.end(), {{"content-type", order.answer.type},
                                   {"etag", order.answer.etag},
                                   {"accept-ranges", "bytes"},
                                   {"content-range", range}});
  };
  return parts_.forwarder.relay(call, *reply.response, how).has_value();
}

void Hub::send_large(Call& call, const HubPath& path, const HubFile& file) {
  const bool is_public = is_public_file(call, path, file);
  if (is_public) {
    HubResponse response{200, file.headers, *file.digest, file.bytes};
    std::erase_if(response.headers, [](const auto& header) { return header.first == "link"; });
    memory_.remember_file(path, file.header("x-repo-commit"), response);
  }
  const std::string name = memory_.name_of(path);
  BlobOrder order{{*file.digest, file.bytes, plain_request(call), name, !is_public},
                  file.answer(),
                  &upstream_,
                  {Wait::kFull, true, file.location},
                  kHubClientTime,
                  true};
  if (!file.location.empty())
    order.blob.origin.authorizer = std::make_shared<LocationAuthorizer>(file.location);
  const auto refused = forward_short_range(call, file, order)
                           ? std::nullopt
                           : parts_.sender->send(call, std::move(order));
  if (!refused) return parts_.counter->answered(name, call.request.remote.address, false);
  if (refused->should_forward) return forward_file(call, path, file);
  parts_.counter->refused(name, call.request.remote.address, *refused);
  refuse(call, *refused);
}

void Hub::answer_file(Call& call, const HubPath& path) {
  const std::string key = target_of(call) + " " + credentials_hash(call);
  auto file = call.request.head ? std::nullopt : take_description(key);
  if (!file) file = describe(call, path);
  if (!file) return;
  if (call.request.head) {
    std::size_t weight = kEntryOverheadBytes + key.size() + (file->body ? file->bytes : 0);
    for (const auto& [name, value] : file->headers) weight += name.size() + 2 * value.size();
    const std::lock_guard lock(mutex_);
    descriptions_.put(key, {*file, net::Loop::now() + kDescriptionTime}, weight);
  }
  if (file->digest) return send_large(call, path, *file);
  if (file->body) return send_file(call, file->answer(), *file->body, *parts_.counter);
  if (!call.request.head) return forward_file(call, path, *file);
  begin_file(call, file->answer(), file->bytes, *parts_.counter);
}

void Hub::answer_api(Call& call, std::string_view path) {
  const auto api = parse_hub_api_path(path);
  const bool is_read = call.request.method.empty() || path.find("/paths-info/") != path.npos;
  std::string key = target_of(call);
  if (!call.request.method.empty())
    absl::StrAppend(&key, " ", sha256_of(bytes_of(call.request.body)).hex());
  Recall recall;
  if (api && is_read) recall = [&] { return memory_.recall_api(key, *api); };
  auto reply = open(call, request_of(call), recall);
  if (!reply) return;
  if (recall && reply->response && is_not_public(call, reply->response->answer())) {
    memory_.withdraw_api(key);
    memory_.withdraw_revision(api->repository, api->revision);
  }
  const http::HttpHeaders headers =
      reply->response ? reply->response->answer().headers : http::HttpHeaders();
  const auto on_whole = [&](SharedText body) {
    body = without_xet(std::move(body));
    if (!recall || !is_open(call, api->repository, api->revision).value_or(false)) return body;
    if (!is_hub_response(*body)) return body;  // such as a proxy's maintenance page
    memory_.remember_api(key, whole_response(headers, body));
    if (!api->revision.empty())
      memory_.remember_revision(api->repository, api->revision,
                                parse_repository_info(*body).commit);
    return body;
  };
  relay(call, *std::move(reply), {urls_, std::nullopt, on_whole});
}

void Hub::answer(Call& call) {
  if (!is_safe_path(std::string_view(call.request.path).substr(kHubPrefix.size())))
    return call.reply.text(
        400, "invalid hub path: '.' and '..' segments and a leading slash are not allowed");
  const std::string_view path = std::string_view(call.request.raw_path).substr(kHubPrefix.size());
  if (path.starts_with("api/")) return answer_api(call, path);
  if (const auto file = parse_hub_path(path); file && call.request.method.empty())
    return answer_file(call, *file);
  origin::Request request = request_of(call);
  request.follows_redirects = path.find("/raw/") != path.npos;
  relay(call, upstream_.open(std::move(request), {}, call.stop), {urls_});
}

std::string HubFile::header(std::string_view name) const {
  const auto found = std::ranges::find(headers, name, &http::HttpHeaders::value_type::first);
  return found == headers.end() ? "" : found->second;
}

FileAnswer HubFile::answer() const {
  FileAnswer answer{header("content-type"), header("etag"), headers};
  if (digest || answer.type.empty()) answer.type = "application/octet-stream";
  if (digest) answer.etag = "\"" + digest->hex() + "\"";
  const bool hides_xet = digest && bytes <= kMaxPlainHubFileBytes;
  std::erase_if(answer.more, [&](const auto& each) {
    return std::ranges::count(kResponseOnlyHeaders, each.first) > 0 ||
           (hides_xet && (each.first == "link" || each.first.starts_with("x-xet-")));
  });
  return answer;
}

std::optional<HubFile> large_hub_file(const origin::Answer& answer, http::HttpHeaders headers) {
  HubFile file{std::move(headers)};
  file.digest = parse_sha256(unquoted(answer.header("x-linked-etag")));
  if (answer.status >= 400 || !file.digest ||
      !absl::SimpleAtoi(std::string(answer.header("x-linked-size")), &file.bytes))
    return std::nullopt;
  if (answer.status >= 300) file.location = answer.header("location");
  return file;
}

}  // namespace p2p::images
