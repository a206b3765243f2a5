#include "origin/client.h"

#include <curl/curl.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdlib>
#include <deque>
#include <mutex>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/optional_library.h"
#include "base/version.h"
#include "origin/headers.h"
#include "origin/shown_url.h"

namespace p2p::origin {
namespace {

using Clock = std::chrono::steady_clock;

// Sessions that wait for their next request, each with its open connections.
constexpr std::size_t kMaxIdleSessions = 16;
constexpr Duration kMaxIdleTime = std::chrono::minutes(1);
// Of one session: a registry's and that of the storage it redirects to, by name and by proxy.
constexpr long kMaxConnections = 4;
// The body of a redirect is read, so that its connection can be used again, up to this.
constexpr std::uint64_t kMaxRedirectBody = 64 * 1024;
constexpr long kReceiveBuffer = 256 * 1024;

// The functions of libcurl, as its header declares them.
struct Curl {
  decltype(&curl_global_init) global_init;
  decltype(&curl_easy_init) easy_init;
  decltype(&curl_easy_reset) easy_reset;
  decltype(&curl_easy_cleanup) easy_cleanup;
  decltype(&curl_easy_setopt) easy_setopt;
  decltype(&curl_easy_getinfo) easy_getinfo;
  decltype(&curl_easy_strerror) easy_strerror;
  decltype(&curl_multi_init) multi_init;
  decltype(&curl_multi_cleanup) multi_cleanup;
  decltype(&curl_multi_setopt) multi_setopt;
  decltype(&curl_multi_add_handle) multi_add_handle;
  decltype(&curl_multi_remove_handle) multi_remove_handle;
  decltype(&curl_multi_perform) multi_perform;
  decltype(&curl_multi_poll) multi_poll;
  decltype(&curl_multi_wakeup) multi_wakeup;
  decltype(&curl_multi_info_read) multi_info_read;
  decltype(&curl_slist_append) slist_append;
  decltype(&curl_slist_free_all) slist_free_all;
  decltype(&curl_url) url;
  decltype(&curl_url_cleanup) url_cleanup;
  decltype(&curl_url_get) url_get;
  decltype(&curl_url_set) url_set;
  decltype(&curl_free) free;
};

Result<Curl> open_curl(const std::vector<std::string>& names) {
  OptionalLibrary library(names);
  if (!library)
    return Error{ErrorCode::kUsage,
                 absl::StrCat("reading from HTTP servers needs libcurl, and this host has no ",
                              absl::StrJoin(names, " and no "),
                              ": install the package libcurl4 (Debian, Ubuntu) or libcurl")};

  Curl curl{};
  library.find(curl.global_init, "curl_global_init");
  library.find(curl.easy_init, "curl_easy_init");
  library.find(curl.easy_reset, "curl_easy_reset");
  library.find(curl.easy_cleanup, "curl_easy_cleanup");
  library.find(curl.easy_setopt, "curl_easy_setopt");
  library.find(curl.easy_getinfo, "curl_easy_getinfo");
  library.find(curl.easy_strerror, "curl_easy_strerror");
  library.find(curl.multi_init, "curl_multi_init");
  library.find(curl.multi_cleanup, "curl_multi_cleanup");
  library.find(curl.multi_setopt, "curl_multi_setopt");
  library.find(curl.multi_add_handle, "curl_multi_add_handle");
  library.find(curl.multi_remove_handle, "curl_multi_remove_handle");
  library.find(curl.multi_perform, "curl_multi_perform");
  library.find(curl.multi_poll, "curl_multi_poll");
  library.find(curl.multi_wakeup, "curl_multi_wakeup");
  library.find(curl.multi_info_read, "curl_multi_info_read");
  library.find(curl.slist_append, "curl_slist_append");
  library.find(curl.slist_free_all, "curl_slist_free_all");
  library.find(curl.url, "curl_url");
  library.find(curl.url_cleanup, "curl_url_cleanup");
  library.find(curl.url_get, "curl_url_get");
  library.find(curl.url_set, "curl_url_set");
  library.find(curl.free, "curl_free");
  if (!library.missing().empty())
    return Error{ErrorCode::kUsage,
                 absl::StrCat("this host's libcurl is too old, it has no ", library.missing(),
                              ": install 7.68 or a newer one")};

  // Older versions may not be started by two threads at once.
  static std::mutex starting;
  const std::lock_guard lock(starting);
  if (curl.global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
    return Error{ErrorCode::kIo, "libcurl cannot be started on this host"};
  return curl;
}

struct Url {
  std::string text;  // without credentials and fragment
  std::string host;  // with scheme and port: who gets credentials
  std::string user, password;

  bool is_https() const { return host.starts_with("https:"); }
};

// nullopt: no URL. `base`: what a relative one is relative to.
std::optional<Url> parse_url(const Curl& curl, const std::string& text, const std::string& base) {
  const std::unique_ptr<CURLU, decltype(curl.url_cleanup)> url(curl.url(), curl.url_cleanup);
  constexpr unsigned kLenient = CURLU_URLENCODE | CURLU_ALLOW_SPACE | CURLU_NON_SUPPORT_SCHEME;
  if (!url) return std::nullopt;
  if (!base.empty() && curl.url_set(url.get(), CURLUPART_URL, base.c_str(), 0) != CURLUE_OK)
    return std::nullopt;
  if (curl.url_set(url.get(), CURLUPART_URL, text.c_str(), kLenient) != CURLUE_OK)
    return std::nullopt;
  const auto part = [&](CURLUPart what, unsigned flags = 0) {
    char* value = nullptr;
    if (curl.url_get(url.get(), what, &value, flags) != CURLUE_OK) return std::string();
    std::string copy(value);
    curl.free(value);
    return copy;
  };
  Url parsed;
  parsed.host =
      absl::AsciiStrToLower(absl::StrCat(part(CURLUPART_SCHEME), "://", part(CURLUPART_HOST), ":",
                                         part(CURLUPART_PORT, CURLU_DEFAULT_PORT)));
  parsed.user = part(CURLUPART_USER, CURLU_URLDECODE);
  parsed.password = part(CURLUPART_PASSWORD, CURLU_URLDECODE);
  for (const CURLUPart what : {CURLUPART_USER, CURLUPART_PASSWORD, CURLUPART_FRAGMENT})
    curl.url_set(url.get(), what, nullptr, 0);
  parsed.text = part(CURLUPART_URL);
  if (parsed.text.empty()) return std::nullopt;
  return parsed;
}

bool is_http(const Url& url) { return url.is_https() || url.host.starts_with("http:"); }

// What libcurl needs for one request at a time, with the connections that it keeps.
struct Session {
  Session(const Curl& functions, std::string first_host)
      : curl(functions),
        easy(curl.easy_init()),
        multi(curl.multi_init()),
        host(std::move(first_host)) {
    if (multi != nullptr) curl.multi_setopt(multi, CURLMOPT_MAXCONNECTS, kMaxConnections);
  }
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;
  ~Session() {
    if (easy != nullptr) curl.easy_cleanup(easy);
    if (multi != nullptr) curl.multi_cleanup(multi);
  }

  const Curl& curl;
  CURL* const easy;
  CURLM* const multi;
  const std::string host;  // that its requests begin at
  Clock::time_point used_at;
};

bool is_redirect(const Answer& answer) {
  constexpr std::array kRedirects = {301, 302, 303, 307, 308};
  return std::find(kRedirects.begin(), kRedirects.end(), answer.status) != kRedirects.end() &&
         !answer.header("location").empty();
}

// One request to one host, and its answer.
class Exchange {
 public:
  Exchange(const Session& session, const ClientOptions& options, const Receiver& receiver,
           const std::stop_token& stop)
      : curl_(session.curl),
        session_(session),
        options_(options),
        receiver_(receiver),
        stop_(stop) {}
  Exchange(const Exchange&) = delete;
  Exchange& operator=(const Exchange&) = delete;
  ~Exchange() { curl_.slist_free_all(headers_); }

  // `is_first_host`: the one that the request names, which gets its credentials.
  Status run(const Request& request, const Url& url, bool is_first_host);

  const Answer& answer() const { return reader_.answer(); }
  // Did the receiver end it? Its error is passed on as it is.
  bool has_refused() const { return has_refused_; }

 private:
  void set_up(const Request& request, const Url& url, bool is_first_host);
  CURLcode transfer();
  Error error_of(CURLcode code) const;
  bool has_stalled();

  // What the functions below do when libcurl has something: false ends the transfer.
  bool on_header(std::string_view line);
  bool on_body(ByteView bytes);
  bool fail(Error error) {
    error_ = std::move(error);
    return false;
  }
  bool passed_on(Status status) {
    has_refused_ = !status;
    if (has_refused_) return fail(std::move(status).error());
    waits_since_ = Clock::now();
    return true;
  }

  // Returning fewer bytes than it got is how a callback ends a transfer.
  static std::size_t header_callback(char* data, std::size_t size, std::size_t count,
                                     void* self) noexcept {
    const std::size_t bytes = size * count;
    return static_cast<Exchange*>(self)->on_header({data, bytes}) ? bytes : 0;
  }
  static std::size_t body_callback(char* data, std::size_t size, std::size_t count,
                                   void* self) noexcept {
    const std::size_t bytes = size * count;
    return static_cast<Exchange*>(self)->on_body(bytes_of({data, bytes})) ? bytes : bytes + 1;
  }

  const Curl& curl_;
  const Session& session_;
  const ClientOptions& options_;
  const Receiver& receiver_;
  const std::stop_token& stop_;
  curl_slist* headers_ = nullptr;
  std::array<char, CURL_ERROR_SIZE> detail_{};
  HeaderReader reader_;
  std::uint64_t redirect_body_ = 0;
  bool has_enough_ = false;  // of a redirect's body
  bool has_refused_ = false;
  std::optional<Error> error_;
  std::optional<Clock::time_point> waits_since_;  // for the next byte
};

void Exchange::set_up(const Request& request, const Url& url, bool is_first_host) {
  CURL* const easy = session_.easy;
  const auto set = [&](CURLoption option, auto value) { curl_.easy_setopt(easy, option, value); };
  curl_.easy_reset(easy);  // keeps connections and TLS sessions
  set(CURLOPT_URL, url.text.c_str());
  set(CURLOPT_NOSIGNAL, 1L);
  set(CURLOPT_FOLLOWLOCATION, 0L);
  // A connection serves one request at a time here, and there HTTP/2 is only slower.
  set(CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
  set(CURLOPT_USERAGENT, absl::StrCat("p2p/", kProgramVersion).c_str());
  set(CURLOPT_BUFFERSIZE, kReceiveBuffer);
  set(CURLOPT_CONNECTTIMEOUT_MS,
      static_cast<long>(
          std::chrono::duration_cast<std::chrono::milliseconds>(options_.connect_time).count()));
  // Who stops while a name is looked up does not wait for that: libcurl lets its thread end alone.
  // Versions before 7.87 lack this, and wait.
  set(CURLOPT_QUICK_EXIT, 1L);
  set(CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);  // a proxy's are no answer
  set(CURLOPT_ERRORBUFFER, detail_.data());
  set(CURLOPT_HEADERFUNCTION, &header_callback);
  set(CURLOPT_HEADERDATA, static_cast<void*>(this));
  set(CURLOPT_WRITEFUNCTION, &body_callback);
  set(CURLOPT_WRITEDATA, static_cast<void*>(this));
  if (request.head) set(CURLOPT_NOBODY, 1L);
  if (request.first_byte > 0) set(CURLOPT_RANGE, absl::StrCat(request.first_byte, "-").c_str());
  if (!options_.ca_file.empty()) {
    set(CURLOPT_CAINFO, options_.ca_file.c_str());
    set(CURLOPT_CAPATH, static_cast<char*>(nullptr));  // else the system's roots count too
  }
  if (!url.user.empty() || !url.password.empty()) {
    set(CURLOPT_USERNAME, url.user.c_str());
    set(CURLOPT_PASSWORD, url.password.c_str());
  }
  for (const auto& [name, value] : request.headers) {
    if (!is_first_host && !goes_anywhere(name)) continue;
    // By libcurl's rules a header without a value ends in a semicolon.
    const std::string line =
        value.empty() ? absl::StrCat(name, ";") : absl::StrCat(name, ": ", value);
    headers_ = curl_.slist_append(headers_, line.c_str());
  }
  set(CURLOPT_HTTPHEADER, headers_);
}

bool Exchange::on_header(std::string_view line) {
  if (stop_.stop_requested()) return false;
  const bool was_whole = reader_.is_whole();
  if (Status status = reader_.add(line); !status) return fail(std::move(status).error());
  const bool is_last = !was_whole && reader_.is_whole() && !is_redirect(answer());
  return passed_on(is_last && receiver_.on_answer ? receiver_.on_answer(answer()) : Status());
}

bool Exchange::on_body(ByteView bytes) {
  if (stop_.stop_requested()) return false;
  if (is_redirect(answer())) {
    redirect_body_ += bytes.size();
    has_enough_ = redirect_body_ > kMaxRedirectBody;
    return !has_enough_;
  }
  return passed_on(receiver_.on_body ? receiver_.on_body(bytes) : Status());
}

bool Exchange::has_stalled() {
  if (!waits_since_) {
    // While it connects, connect_time counts.
    curl_off_t connected = 0;
    curl_.easy_getinfo(session_.easy, CURLINFO_PRETRANSFER_TIME_T, &connected);
    if (connected > 0) waits_since_ = Clock::now();
    return false;
  }
  return Clock::now() - *waits_since_ > options_.stall_time;
}

CURLcode Exchange::transfer() {
  constexpr int kLongestPoll = 1000;  // milliseconds
  const int poll = static_cast<int>(std::clamp<std::int64_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(options_.stall_time).count() / 4, 1,
      kLongestPoll));
  int running = 1;
  while (true) {
    if (curl_.multi_perform(session_.multi, &running) != CURLM_OK) return CURLE_FAILED_INIT;
    if (running == 0) break;
    if (stop_.stop_requested()) return CURLE_ABORTED_BY_CALLBACK;
    if (has_stalled()) {
      fail({ErrorCode::kUnreachable,
            absl::StrCat("not a byte came for ", to_seconds(options_.stall_time), " seconds")});
      return CURLE_OPERATION_TIMEDOUT;
    }
    curl_.multi_poll(session_.multi, nullptr, 0, poll, nullptr);
  }
  int left = 0;
  const CURLMsg* message = curl_.multi_info_read(session_.multi, &left);
  return message == nullptr ? CURLE_FAILED_INIT : message->data.result;
}

Status Exchange::run(const Request& request, const Url& url, bool is_first_host) {
  set_up(request, url, is_first_host);
  if (curl_.multi_add_handle(session_.multi, session_.easy) != CURLM_OK)
    return Error{ErrorCode::kIo, "libcurl does not take the request"};
  const CURLcode code = transfer();
  curl_.multi_remove_handle(session_.multi, session_.easy);
  if (error_) return *std::move(error_);
  if (stop_.stop_requested() && code != CURLE_OK)
    return Error{ErrorCode::kInterrupted, "interrupted"};
  if (code != CURLE_OK && !has_enough_) return error_of(code);
  if (!reader_.is_whole())
    return Error{ErrorCode::kUnreachable, "the connection ended within the headers"};
  return {};
}

Error Exchange::error_of(CURLcode code) const {
  std::string detail = detail_.data();
  if (detail.find_first_of("@?") != detail.npos || absl::StrContains(detail, "://"))
    // It quotes a URL: of those with secrets, a proxy's.
    detail = absl::StrContains(detail, "proxy")
                 ? "the proxy that http_proxy, https_proxy or all_proxy names cannot be used"
                 : "";
  if (detail.empty()) detail = curl_.easy_strerror(code);
  switch (code) {
    case CURLE_COULDNT_RESOLVE_PROXY:
    case CURLE_COULDNT_RESOLVE_HOST:
    case CURLE_COULDNT_CONNECT:
    case CURLE_OPERATION_TIMEDOUT:
    case CURLE_SSL_CONNECT_ERROR:
    case CURLE_GOT_NOTHING:
    case CURLE_SEND_ERROR:
    case CURLE_RECV_ERROR:
    case CURLE_PARTIAL_FILE:
      return {ErrorCode::kUnreachable, detail};
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_ISSUER_ERROR:
      return {ErrorCode::kRefused,
              absl::StrCat("its certificate is not trusted here (", detail,
                           "): install the package ca-certificates, or the certificate of who "
                           "issued it")};
    case CURLE_SSL_CACERT_BADFILE:
      return {ErrorCode::kUsage,
              options_.ca_file.empty()
                  ? "this host has no certificates to trust: install the package ca-certificates"
                  : absl::StrCat("there are no certificates in ", options_.ca_file,
                                 ": name a file of them in PEM")};
    case CURLE_UNSUPPORTED_PROTOCOL:  // HTTP/0.9, which is anything at all
    case CURLE_WEIRD_SERVER_REPLY:
    case CURLE_BAD_CONTENT_ENCODING:
      return {ErrorCode::kMalformed, absl::StrCat("what answers does not speak HTTP: ", detail)};
    case CURLE_OUT_OF_MEMORY:  // said of both
      return {ErrorCode::kLimit, "a line of its headers is too long, or memory has run out"};
    default:
      return {ErrorCode::kIo, detail};
  }
}

Status check_headers(const Headers& headers) {
  for (const auto& [name, value] : headers)
    if (name.empty() || name.find_first_of(":; \t\r\n") != name.npos ||
        value.find_first_of(std::string_view("\r\n\0", 3)) != value.npos)
      return Error{ErrorCode::kUsage, absl::StrCat("'", name.substr(0, name.find_first_of(":; ")),
                                                   "' is no header that can be sent: a name has "
                                                   "no blanks, a value is one line")};
  return {};
}

// The request, and those that redirects lead to.
Result<Answer> follow(const Session& session, const ClientOptions& options, const Request& request,
                      const Url& first, const Receiver& receiver, const std::stop_token& stop) {
  const std::stop_callback wake(stop, [&] { session.curl.multi_wakeup(session.multi); });
  Url url = first;
  for (int redirects = 0;; ++redirects) {
    const auto failed = [&](const Error& error) {
      const std::string way =
          redirects == 0 ? "" : absl::StrCat(", which redirects to ", shown_url(url.text));
      return Error{error.code,
                   absl::StrCat("cannot read ", shown_url(request.url), way, ": ", error.message)};
    };
    Exchange exchange(session, options, receiver, stop);
    const Status status = exchange.run(request, url, url.host == first.host);
    if (exchange.has_refused()) return status.error();
    if (!status) return failed(status.error());
    if (!is_redirect(exchange.answer())) return exchange.answer();
    if (receiver.on_redirect) receiver.on_redirect(exchange.answer());

    const std::string target(exchange.answer().header("location"));
    std::optional<Url> next = parse_url(session.curl, target, url.text);
    if (!next || !is_http(*next))
      return failed(
          {ErrorCode::kMalformed, absl::StrCat("it redirects to '", shown_url(target),
                                               "', and only http:// and https:// can be read")});
    if (url.is_https() && !next->is_https())
      return failed({ErrorCode::kRefused, absl::StrCat("it redirects to ", shown_url(next->text),
                                                       ", where nothing is encrypted")});
    if (redirects == kMaxRedirects)
      return failed(
          {ErrorCode::kLimit, absl::StrCat("it redirects more than ", kMaxRedirects, " times")});
    if (next->host == first.host && next->user.empty()) {
      next->user = first.user;
      next->password = first.password;
    }
    url = *std::move(next);
  }
}

}  // namespace

bool goes_anywhere(std::string_view name) {
  constexpr std::array<std::string_view, 6> kOpen = {
      "accept", "accept-encoding", "accept-language", "cache-control", "range", "user-agent"};
  const std::string lower = absl::AsciiStrToLower(std::string(name));
  return lower.starts_with("if-") || std::find(kOpen.begin(), kOpen.end(), lower) != kOpen.end();
}

std::string_view Answer::header(std::string_view name) const {
  for (const auto& [key, value] : headers)
    if (key == name) return value;
  return {};
}

struct Client::Impl {
  explicit Impl(ClientOptions given) : options(std::move(given)) {}

  // Tried anew until it is there: somebody may install it while we run.
  Result<const Curl*> library() {
    const std::lock_guard lock(mutex);
    if (!curl) {
      P2P_ASSIGN(curl, open_curl(options.libraries));
    }
    return &*curl;
  }

  // One that has a connection to this host, where there is one.
  std::unique_ptr<Session> take(const Curl& functions, const std::string& host) {
    {
      const std::lock_guard lock(mutex);
      const auto found = std::find_if(idle.rbegin(), idle.rend(),
                                      [&](const auto& session) { return session->host == host; });
      if (found != idle.rend()) {
        std::unique_ptr<Session> session = std::move(*found);
        idle.erase(std::next(found).base());
        return session;
      }
    }
    return std::make_unique<Session>(functions, host);
  }

  void give_back(std::unique_ptr<Session> session) {
    std::vector<std::unique_ptr<Session>> old;  // closed when others can go on
    const std::lock_guard lock(mutex);
    session->used_at = Clock::now();
    idle.push_back(std::move(session));
    while (idle.size() > kMaxIdleSessions ||
           idle.back()->used_at - idle.front()->used_at > kMaxIdleTime) {
      old.push_back(std::move(idle.front()));
      idle.pop_front();
    }
  }

  const ClientOptions options;
  std::mutex mutex;
  std::optional<Curl> curl;
  std::deque<std::unique_ptr<Session>> idle;  // who was used last is last
};

Client::Client(ClientOptions options) {
  // OpenSSL's own variable, which libcurl does not look at.
  const char* const of_environment = std::getenv("SSL_CERT_FILE");
  if (options.ca_file.empty() && of_environment != nullptr) options.ca_file = of_environment;
  impl_ = std::make_unique<Impl>(std::move(options));
}
Client::~Client() = default;

Result<Answer> Client::perform(const Request& request, const Receiver& receiver,
                               const std::stop_token& stop) {
  P2P_ASSIGN(const Curl* const curl, impl_->library());
  P2P_TRY(check_headers(request.headers));
  const std::optional<Url> url = parse_url(*curl, request.url, "");
  if (!url || !is_http(*url))
    return Error{ErrorCode::kUsage, absl::StrCat("'", shown_url(request.url),
                                                 "' is no URL that can be read: write "
                                                 "http://HOST/PATH or https://HOST/PATH")};
  std::unique_ptr<Session> session = impl_->take(*curl, url->host);
  if (session->easy == nullptr || session->multi == nullptr)
    return Error{ErrorCode::kLimit, "libcurl has no memory or files left for one more request"};
  Result<Answer> answer = follow(*session, impl_->options, request, *url, receiver, stop);
  impl_->give_back(std::move(session));
  return answer;
}

Result<Client::Whole> Client::get(const Request& request, std::size_t most_bytes,
                                  const std::stop_token& stop) {
  Whole whole;
  const auto on_body = [&](ByteView bytes) -> Status {
    if (bytes.size() > most_bytes - whole.body.size())
      return Error{ErrorCode::kLimit,
                   absl::StrCat("the answer is longer than ", most_bytes, " bytes")};
    whole.body.insert(whole.body.end(), bytes.begin(), bytes.end());
    return {};
  };
  P2P_ASSIGN(whole.answer, perform(request, {.on_body = on_body}, stop));
  return whole;
}

}  // namespace p2p::origin
