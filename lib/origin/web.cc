#include "origin/web.h"

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/percent_decoding.h"
#include "origin/document.h"
#include "origin/headers.h"
#include "origin/read_file.h"
#include "origin/retry.h"
#include "origin/url.h"
#include "origin/xml.h"

namespace p2p::origin {
namespace {

// For a larger file it pays to find out whether the server has ranges that it does not announce.
constexpr std::uint64_t kMaxUnprobedBytes = std::uint64_t{16} * 1024 * 1024;

struct Probe {
  Answer answer;
  std::unique_ptr<Response> whole;  // if the answer begins the whole file
  std::string refusal;  // the start of the XML by which an object store explains an error
  bool has_ranges() const { return answer.status == 206; }
};

Result<Probe> probe_by_get(Client& client, const Request& request, const ListOptions& options) {
  P2P_ASSIGN(auto response, open_with_retries(client, request, options.timeout, options.stop));
  Probe probe{response->answer()};
  // The connection can be used again once the body is read.
  if (probe.has_ranges() && probe.answer.header("content-length") == "1")
    (void)response->read(nullptr, options.stop);
  if (probe.answer.status / 100 == 4 &&
      absl::StrContains(std::string(probe.answer.header("content-type")), "/xml"))
    (void)response->read(
        [&](ByteView bytes) {
          probe.refusal.append(text_of(bytes));
          return probe.refusal.size() < kInspectedBodyBytes ? Status() : limit_error("enough");
        },
        options.stop);
  if (is_whole_file(probe.answer.status)) probe.whole = std::move(response);
  return probe;
}

Result<Probe> probe_by_range(Client& client, const Request& request, const ListOptions& options) {
  Request first_byte = request;
  first_byte.end_byte = 1;
  P2P_ASSIGN(Probe probe, probe_by_get(client, first_byte, options));
  const bool describes_file = probe.whole || (probe.has_ranges() && probe.answer.file_bytes);
  if (describes_file || probe.answer.status == 304 || is_transient(probe.answer.status))
    return probe;

  // An empty file has no such range, and some servers reject all ranges.
  return probe_by_get(client, request, options);
}

// GET overrules HEAD if they disagree. `needs_get`: the result must tell whether GET needs a login.
Result<Probe> probe_file(Client& client, const Request& request, bool has_digest, bool needs_get,
                         const ListOptions& options) {
  const auto has_version = [&](const Probe& probe) {
    return has_digest || !strong_etag(probe.answer).empty();
  };
  Request head_request = request;
  head_request.head = true;
  Probe head;
  if (auto answer = client.perform(head_request, {}, options.stop)) head.answer = *answer;
  // Presigned URLs allow only GET, and some frameworks respond to every HEAD with length 0.
  if (!is_file(head.answer) || head.answer.file_bytes.value_or(0) == 0) {
    P2P_ASSIGN(Probe get, probe_by_range(client, request, options));
    if (!get.has_ranges() || has_version(get)) return get;
    return probe_by_get(client, request, options);
  }
  // Such a file may differ in each response, so the one that states its length must deliver it.
  if (!has_version(head)) return probe_by_get(client, request, options);
  // Without ranges, a GET starts the whole download. It can be left out unless the ETag selects
  // stored data: the download itself fails if it disagrees with HEAD.
  if (has_digest && !needs_get && head.answer.header("accept-ranges") != "bytes") return head;
  // A server without ranges would send the file to each host. Status 304 proves as much.
  Request first_byte = request;
  const std::string version(strong_etag(head.answer));
  if (head.answer.header("accept-ranges") != "bytes" && !version.empty() &&
      head.answer.file_bytes < kMaxUnprobedBytes)
    first_byte.headers.emplace_back("If-None-Match", version);
  auto get = probe_by_range(client, first_byte, {.stop = options.stop});
  // The download retries after a failure.
  if (!get || get->answer.status == 304 || is_transient(get->answer.status)) return head;
  // Servers behind a load balancer may each have an ETag of their own, which is then no version.
  const std::string_view etag = strong_etag(get->answer);
  if (!has_digest && is_file(get->answer) && etag != strong_etag(head.answer)) {
    if (get->has_ranges()) get = probe_by_get(client, request, options);
    if (get)
      std::erase_if(get->answer.headers, [](const auto& each) { return each.first == "etag"; });
    return get;
  }
  if (!get->answer.file_bytes && has_version(*get)) get->answer.file_bytes = head.answer.file_bytes;
  return get;
}

// As " AccessDenied (Request has expired)"; empty if the server gives no reason.
std::string reason_of(const Request& request, const Probe& probe) {
  const std::string query = request.url.substr(std::min(request.url.find('?'), request.url.size()));
  std::vector<std::string> secrets = absl::StrSplit(query, absl::ByAnyChar("?&="));
  for (std::size_t i = secrets.size(); i-- > 0;)
    secrets.push_back(percent_decoded(secrets[i]).value_or(""));
  for (const auto& [name, value] : request.headers)
    secrets.push_back(value.substr(value.rfind(' ') + 1));
  auto fields = xml_fields(probe.refusal);
  if (fields["Code"].empty()) return {};
  return absl::StrCat(
      " ", quote_server(fields["Code"], secrets),
      fields["Message"].empty() ? "" : " (" + quote_server(fields["Message"], secrets) + ")");
}

std::string advice_on_refusal(const Request& request, const Answer& answer, bool has_default) {
  const std::string& url = request.url;
  if (const Status allowed = check_default_login(url); has_default && !allowed)
    return ". No login from netrc was sent: " + allowed.error().message;
  if (has_default && (answer.is_redirected || !request.uses_netrc))
    return ". The default login of netrc is sent only after status 401, and never along a "
           "redirect; add a machine entry for the host, or pass --header";
  if (request.uses_netrc) return netrc_advice(request);
  if (is_presigned(url))
    return ". The presigned URL has expired or grants no access; request a new one";
  const std::string bare = url.substr(0, url.find_first_of("?#"));
  if (!request.headers.empty() || shown_url(url) != bare)
    return ". Check the credentials in the URL or --header";
  return ". Pass valid credentials with --header or netrc";
}

Error status_error(const Request& request, const Probe& probe, const Caller& caller,
                   bool has_default) {
  const int status = probe.answer.status;
  const Cause cause = cause_of_status(status);
  const std::string what =
      absl::StrCat(shown_url(request.url), ": the server responded with status ", status,
                   reason_of(request, probe));
  if (status == 401 || status == 403)
    return refused_error("access denied to ", what,
                         advice_on_refusal(request, probe.answer, has_default),
                         sent_credentials(caller, probe.answer));
  if (cause == Cause::kServerBusy)
    return unreachable_error(cause, "cannot read ", what, "; ", advice_on_busy(probe.answer));
  return usage_error(cause, cause == Cause::kNotFound ? "file not found at " : "cannot read ", what,
                     netrc_advice(request),
                     probe.answer.header("x-ms-error-code") == "BlobNotFound"
                         ? ". For a folder, end the path with '/'"
                         : "");
}

// True if in doubt. HEAD cannot tell, since some servers allow it without a login.
bool needs_credentials(Client& client, const Request& request, const Answer& file,
                       const std::stop_token& stop) {
  const auto bare =
      probe_by_range(client, {.url = shown_url(request.url), .certificates = request.certificates},
                     {.stop = stop});
  return !bare || !is_file(bare->answer) || bare->answer.file_bytes != file.file_bytes ||
         strong_etag(bare->answer) != strong_etag(file);
}

// Any header may select the content. Credentials count only if the response says that they do.
std::string selecting_headers(const Headers& headers, const Answer& file) {
  constexpr std::array kCredentials = {"auth", "cookie", "key", "secret", "token"};
  const std::string vary = absl::AsciiStrToLower(std::string(file.header("vary")));
  std::string text;
  for (const auto& [given, value] : headers) {
    const std::string name = absl::AsciiStrToLower(given);
    const auto is_in_name = [&name](const char* word) { return absl::StrContains(name, word); };
    if (std::ranges::none_of(kCredentials, is_in_name) || vary == "*" ||
        absl::StrContains(vary, name))
      absl::StrAppend(&text, "\r", name, ":", value);
  }
  return text;
}

Request web_request(const std::string& url, const Caller& caller) {
  Request request{.url = url, .headers = caller.headers, .certificates = caller.certificates};
  request.uses_netrc = !caller.login.empty() && !has_header_named(request.headers, "Authorization");
  if (request.uses_netrc) request.headers.emplace_back("Authorization", caller.login);
  return request;
}

}  // namespace

std::string web_file_name(std::string_view url) {
  const std::string bare = shown_url(url);
  if (bare.ends_with('/') || bare.find('/', bare.find("://") + 3) == bare.npos) return {};
  return percent_decoded(last_segment(bare)).value_or("");
}

bool may_have_credentials(std::string_view url, const Caller& caller) {
  return shown_url(url) != url.substr(0, url.find('#')) || !caller.headers.empty() ||
         !caller.login.empty();
}

Result<Listing> list_web(Client& client, const std::string& url, const Caller& caller,
                         const std::optional<Sha256>& sha256, const ListOptions& options) {
  Listing listing{.request = web_request(url, caller), .name = web_file_name(url)};
  const bool has_default = !caller.default_login.empty() && !is_presigned(url);
  P2P_ASSIGN(Probe probe,
             probe_file(client, listing.request, sha256.has_value(), has_default, options));
  if (has_default && probe.answer.status == 401 && !probe.answer.is_redirected &&
      check_default_login(url)) {
    listing.request.headers.emplace_back("Authorization", caller.default_login);
    listing.request.uses_netrc = listing.request.uses_default_login = true;
    P2P_ASSIGN(probe, probe_file(client, listing.request, sha256.has_value(), true, options));
  }
  const Answer& answer = probe.answer;
  if (!is_file(answer)) return status_error(listing.request, probe, caller, has_default);
  Object object{"", {answer.file_bytes}, sha256};
  if (!sha256)
    object.state = {answer.file_bytes, std::string(strong_etag(answer)),
                    std::string(answer.header("last-modified")), true};
  listing.location = without_credentials(url) + selecting_headers(listing.request.headers, answer);
  listing.has_ranges = probe.has_ranges();

  const bool may_be_authenticated = listing.request.uses_netrc || may_have_credentials(url, caller);
  // A file without a version is never shared, so nothing depends on the answer.
  const bool lacks_version = !sha256 && object.state.etag.empty();
  listing.needs_credentials =
      may_be_authenticated &&
      (lacks_version || needs_credentials(client, listing.request, answer, options.stop));
  if (probe.whole) listing.started = std::make_shared<StartedRead>(std::move(probe.whole));
  listing.objects.push_back(std::move(object));
  return listing;
}

}  // namespace p2p::origin
