#include "kube/api.h"

#include "absl/strings/str_cat.h"
#include "base/backoff.h"
#include "base/json.h"
#include "origin/document.h"
#include "origin/environment.h"
#include "origin/retry.h"
#include "origin/url.h"

namespace p2p::kube {
namespace {

// The server ends each watch after this time, so a longer silence shows a dead connection.
constexpr int kWatchSeconds = 60;
// A Node with its list of images has up to some 50 KiB.
constexpr int kPageObjects = 100;

origin::ClientOptions client_options(const std::filesystem::path& credentials, Duration silence) {
  return {.ca_file = credentials / "ca.crt",
          .connect_time = kRequestTimeout,
          .stall_time = silence,
          .uses_proxies = false};
}

Error refusal(const origin::Document& response, Attempt& attempt) {
  attempt.retry_after = origin::retry_after(response.answer).value_or(Duration::zero());
  const int status = response.answer.status;
  const auto parsed = parse_json(response.body);
  return {origin::error_code_for_status(status),
          absl::StrCat("the API server responded with ", status, ": ",
                       origin::quote_server(parsed ? text_at(*parsed, "message") : "", {})),
          status == 410 ? Cause::kSourceChanged : Cause::kUnknown};
}

struct WireForm {
  std::string method, path, content_type;
};

WireForm wire_form(const Change& change) {
  const std::string& path = change.path;
  switch (change.kind) {
    case Change::Kind::kCreate:
      return {"PATCH", path + "?fieldManager=p2p", "application/apply-patch+yaml"};
    case Change::Kind::kPost:
      return {"POST", path.substr(0, path.rfind('/')) + "?fieldManager=p2p", "application/json"};
    case Change::Kind::kMergePatch:
      return {"PATCH", path, "application/merge-patch+json"};
    case Change::Kind::kJsonPatch:
      return {"PATCH", path, "application/json-patch+json"};
    case Change::Kind::kDelete:
      break;
  }
  return {"DELETE", path, "application/json"};
}

// For a new object, 404 means that its namespace is missing.
bool has_lost_race(Change::Kind kind, int status) {
  if (kind == Change::Kind::kCreate) return false;
  if (kind == Change::Kind::kPost) return status == 409;
  return status == 404 || status == 409;
}

}  // namespace

Api::Api(const std::filesystem::path& credentials)
    : credentials_(credentials),
      client_(client_options(credentials, 3 * kRequestTimeout)),
      slow_client_(
          client_options(credentials, std::chrono::seconds(kWatchSeconds) + 3 * kRequestTimeout)) {}

Result<origin::Request> Api::request_for(const std::string& path) {
  std::string host = origin::first_variable({"KUBERNETES_SERVICE_HOST"});
  if (host.empty()) return usage_error("KUBERNETES_SERVICE_HOST is not set");
  if (host.find(':') != std::string::npos) host = "[" + host + "]";
  // The kubelet renews both. libcurl caches a CA file, but new certificates get new sessions.
  P2P_ASSIGN(const std::string token, origin::read_settings(credentials_ / "token"));
  P2P_ASSIGN(const std::string pem, origin::read_settings(credentials_ / "ca.crt"));
  const std::lock_guard lock(mutex_);
  if (!certificates_ || *certificates_ != pem) certificates_ = std::make_shared<std::string>(pem);
  const std::string port = origin::first_variable({"KUBERNETES_SERVICE_PORT"}, "443");
  return origin::Request{
      .url = absl::StrCat("https://", host, ":", port, path),
      .headers = {{"Authorization", "Bearer " + std::string(origin::trim_spaces(token))}},
      .follows_redirects = false,
      .certificates = certificates_};
}

Result<Observed> Api::get(const std::string& path, Attempt& attempt) {
  P2P_ASSIGN(const origin::Request request, request_for(path));
  P2P_ASSIGN(const auto document,
             origin::get_document(client_, request, attempt.retry_time, attempt.stop));
  if (document.answer.status == 404) return Observed();
  if (document.answer.status != 200) return refusal(document, attempt);
  P2P_ASSIGN(nlohmann::json object, parse_json(document.body));
  return Observed(std::in_place, std::move(object));
}

Result<bool> Api::apply(const Change& change, Attempt& attempt) {
  const WireForm form = wire_form(change);
  P2P_ASSIGN(origin::Request request, request_for(form.path));
  request.method = form.method;
  request.body = json_line(change.body);
  request.headers.emplace_back("Content-Type", form.content_type);

  P2P_ASSIGN(const auto document, origin::get_document(slow_client_, request, {}, attempt.stop));
  const int status = document.answer.status;
  if (status / 100 == 2) return true;
  if (has_lost_race(change.kind, status)) return false;
  return refusal(document, attempt);
}

Status Api::watch(const std::string& path, const std::function<Status(std::string_view)>& on_bytes,
                  Attempt& attempt) {
  P2P_ASSIGN(const origin::Request request,
             request_for(absl::StrCat(
                 path, "&watch=true&allowWatchBookmarks=true&timeoutSeconds=", kWatchSeconds)));
  P2P_ASSIGN(const auto response, slow_client_.open(request, attempt.stop));
  if (response->answer().status != 200) return refusal({response->answer(), ""}, attempt);
  return response->read([&](ByteView bytes) { return on_bytes(text_of(bytes)); }, attempt.stop);
}

template <typename Object>
Watch<Object>::Watch(Api& api, const std::string& collection, const std::string& selector,
                     Wakeup& wakeup, ListFrom list_from)
    : api_(api),
      collection_(collection),
      path_(absl::StrCat(collection, "?", selector)),
      list_from_(list_from),
      wakeup_(wakeup),
      thread_(std::bind_front(&Watch::run, this)) {
  wakeup.wait(kRequestTimeout, {});  // so that the first pass usually has the objects
}

template <typename Object>
auto Watch<Object>::objects() -> Result<std::shared_ptr<const Objects>> {
  const std::lock_guard lock(mutex_);
  if (!health_) return health_.error().prefixed("cannot watch " + collection_ + ": ");
  if (!snapshot_) snapshot_ = std::make_shared<const Objects>(cache_.objects());
  return snapshot_;
}

template <typename Object>
void Watch<Object>::run(const std::stop_token& stop) {
  using Clock = std::chrono::steady_clock;
  Random random(static_cast<std::uint64_t>(Clock::now().time_since_epoch().count()));
  Backoff backoff(std::chrono::milliseconds(500), std::chrono::seconds(15));
  Attempt attempt;
  do {
    attempt = {stop, kRequestTimeout};
    const auto start = Clock::now();
    const Status ended = list_and_watch(attempt);
    if (Clock::now() - start > kRequestTimeout) backoff.reset();
    if (ended || ended.error().cause == Cause::kSourceChanged) continue;
    const std::lock_guard lock(mutex_);
    health_ = ended;
    wakeup_.notify();
  } while (origin::pause_for(attempt.retry_after + with_jitter(backoff.next(), random), stop));
}

template <typename Object>
Status Watch<Object>::list_and_watch(Attempt& attempt) {
  ObjectCache<Object> listed;
  std::string token;
  do {
    std::string path =
        absl::StrCat(path_, "&limit=", kPageObjects, "&continue=", origin::encode_component(token));
    if (list_from_ == ListFrom::kCache && token.empty()) path += "&resourceVersion=0";
    P2P_ASSIGN(const Observed page, api_.get(path, attempt));
    P2P_ASSIGN(token, listed.add_page(page.value_or(nlohmann::json())));
  } while (!token.empty());
  {
    const std::lock_guard lock(mutex_);
    cache_ = std::move(listed);
    health_ = {};
    snapshot_.reset();
  }
  wakeup_.notify();
  const auto on_bytes = [this](std::string_view bytes) -> Status {
    const std::lock_guard lock(mutex_);
    P2P_ASSIGN(const bool has_changed, cache_.add_events(bytes));
    if (!has_changed) return {};
    snapshot_.reset();
    wakeup_.notify();
    return {};
  };
  // The pause slows the loop if a server ends each watch at once.
  do {
    cache_.on_new_watch();
    P2P_TRY(api_.watch(path_ + "&resourceVersion=" + origin::encode_component(cache_.version()),
                       on_bytes, attempt));
  } while (origin::pause_for(std::chrono::milliseconds(200), attempt.stop));
  return {};
}

template class Watch<Node>;
template class Watch<Pod>;
template class Watch<PodImages>;

}  // namespace p2p::kube
