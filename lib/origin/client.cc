#include "origin/client.h"

#include <curl/curl.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdlib>
#include <deque>
#include <fstream>
#include <iterator>
#include <mutex>
#include <sstream>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/optional_library.h"
#include "base/version.h"
#include "crypto/digest.h"
#include "origin/environment.h"
#include "origin/headers.h"
#include "origin/request_url.h"
#include "origin/trust_store.h"
#include "origin/url.h"
#include "os/rooted.h"

namespace p2p::origin {
namespace {

// CURLE_TOO_LARGE. The libcurl that is loaded may be newer than the headers of the build.
constexpr auto kCurlTooLarge = static_cast<CURLcode>(100);
// CURLE_PEER_FAILED_VERIFICATION before version 7.62.
constexpr auto kCurlWrongHostName = static_cast<CURLcode>(51);
// Headers before version 7.87 lack these.
constexpr auto kOptionCaCacheTimeout = static_cast<CURLoption>(CURLOPTTYPE_LONG + 321);
constexpr auto kOptionQuickExit = static_cast<CURLoption>(CURLOPTTYPE_LONG + 322);
constexpr auto kInfoCaFile = static_cast<CURLINFO>(CURLINFO_STRING + 61);
constexpr auto kInfoCaFolder = static_cast<CURLINFO>(CURLINFO_STRING + 62);

using Clock = std::chrono::steady_clock;

// Sessions that wait for their next request, each with its open connections.
constexpr std::size_t kMaxIdleSessions = 64;
constexpr Duration kMaxIdleTime = std::chrono::minutes(1);
// Of one session: a registry's and that of the storage it redirects to, by name and by proxy.
constexpr long kMaxConnections = 4;
// The body of a redirect is read, so that its connection can be used again, up to this.
constexpr std::uint64_t kMaxRedirectBody = 64 * 1024;
constexpr long kReceiveBuffer = 256 * 1024;
// CURLMOPT_QUICK_EXIT of libcurl 8.20, which older headers lack and older libraries refuse.
constexpr auto kMultiQuickExit = static_cast<CURLMoption>(CURLOPTTYPE_LONG + 21);
// OPENSSL_INIT_NO_ATEXIT.
constexpr std::uint64_t kOpenSslNoAtExit = 0x80000;

#define P2P_CURL_FUNCTION(name) \
  decltype(&curl_##name) name = library.find<decltype(name)>("curl_" #name)  // NOLINT

// The functions of libcurl, as its header declares them.
struct Curl {
  OptionalLibrary library;
  P2P_CURL_FUNCTION(global_init);
  P2P_CURL_FUNCTION(easy_init);
  P2P_CURL_FUNCTION(easy_reset);
  P2P_CURL_FUNCTION(easy_cleanup);
  P2P_CURL_FUNCTION(easy_setopt);
  P2P_CURL_FUNCTION(easy_getinfo);
  P2P_CURL_FUNCTION(easy_pause);
  P2P_CURL_FUNCTION(easy_strerror);
  P2P_CURL_FUNCTION(multi_init);
  P2P_CURL_FUNCTION(multi_cleanup);
  P2P_CURL_FUNCTION(multi_setopt);
  P2P_CURL_FUNCTION(multi_add_handle);
  P2P_CURL_FUNCTION(multi_remove_handle);
  P2P_CURL_FUNCTION(multi_perform);
  P2P_CURL_FUNCTION(multi_wait);
  P2P_CURL_FUNCTION(multi_info_read);
  P2P_CURL_FUNCTION(slist_append);
  P2P_CURL_FUNCTION(slist_free_all);
  P2P_CURL_FUNCTION(version_info);
  std::optional<SystemOpenSsl> openssl = std::nullopt;
};

Result<Curl> open_curl(const std::vector<std::string>& names) {
  const OptionalLibrary library(names);
  if (!library)
    return usage_error(Cause::kUnsupported,
                       "reading from HTTP servers needs libcurl, and this host has no ",
                       absl::StrJoin(names, " and no "),
                       "; install the package libcurl4 (Debian, Ubuntu) or libcurl");

  Curl curl{library};
  if (!curl.library.missing().empty())
    return usage_error(Cause::kUnsupported, "this host's libcurl is too old: it lacks ",
                       curl.library.missing(), "; install version 7.61 or later");

  // Older versions may not be started by two threads at once.
  static std::mutex starting;
  const std::lock_guard lock(starting);
  // By default libcurl's OpenSSL frees its state in exit(), while detached threads may still use it
  // or be about to free their own part. Only its first initialization can turn that off.
  if (const auto init =
          curl.library.find<int (*)(std::uint64_t, const void*)>("OPENSSL_init_crypto"))
    init(kOpenSslNoAtExit, nullptr);
  if (curl.global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK)
    return io_error("cannot initialize libcurl");
  curl.openssl = SystemOpenSsl::of(library, curl.version_info(CURLVERSION_FIRST)->ssl_version);
  return curl;
}

// What libcurl needs for one request at a time, with the connections that it keeps.
struct Session {
  Session(const Curl& functions, std::string first_host)
      : curl(functions),
        easy(curl.easy_init()),
        multi(curl.multi_init()),
        host(std::move(first_host)) {
    if (multi == nullptr) return;
    curl.multi_setopt(multi, CURLMOPT_MAXCONNECTS, kMaxConnections);
    curl.multi_setopt(multi, kMultiQuickExit, 1L);
  }
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;
  ~Session() {
    if (easy != nullptr) curl.easy_cleanup(easy);
    if (multi != nullptr) curl.multi_cleanup(multi);
  }

  void wait(int milliseconds) const {
    curl_waitfd woken{wakeup.get(), CURL_WAIT_POLLIN, 0};
    curl.multi_wait(multi, &woken, 1, milliseconds, nullptr);
    if (eventfd_t count = 0; woken.revents != 0) eventfd_read(wakeup.get(), &count);
  }

  const Curl& curl;
  CURL* const easy;
  CURLM* const multi;
  const Fd wakeup{eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};  // ends a wait for the server
  const std::string host;                                   // that its requests begin at
  Clock::time_point used_at;
  // Of all its requests. Not every TLS backend of libcurl takes certificates from memory.
  std::shared_ptr<const std::string> certificates;
  Fd certificate_file;
  std::string certificate_key;      // a hash of that file
  std::optional<TrustStore> trust;  // nothing if its connections cannot share one
};

bool is_redirect(const Answer& answer) {
  constexpr std::array kRedirects = {301, 302, 303, 307, 308};
  return std::ranges::count(kRedirects, answer.status) > 0 && !answer.header("location").empty();
}

bool is_challenge_of_other_registry(const Answer& answer) {
  const auto url = split_url(answer.redirected_to);
  return answer.status == 401 && url && url->path.starts_with("/v2/") &&
         !answer.header("www-authenticate").empty();
}

// Google Cloud Storage says so. Other stores weaken the ETag.
bool may_be_decompressed(const Answer& answer) {
  if (!is_file(answer) || !answer.header("content-encoding").empty()) return false;
  if (answer.header("x-goog-stored-content-encoding") == "gzip") return true;
  return !answer.file_bytes && answer.header("etag").starts_with("W/");
}

Status check_headers(const Headers& headers) {
  for (const auto& [name, value] : headers)
    if (name.empty() || name.find_first_of(":; \t\r\n") != name.npos ||
        value.find_first_of(std::string_view("\r\n\0", 3)) != value.npos)
      return usage_error("'", name.substr(0, name.find_first_of(":; ")),
                         "' is not a valid header: the name must have no "
                         "spaces, and the value must be one line");
  return {};
}

Result<RequestUrl> redirect_target(const RequestUrl& first, const RequestUrl& url,
                                   const Answer& answer) {
  const std::string target(answer.header("location"));
  std::optional<RequestUrl> next = resolve_location(url, target);
  if (!next)
    return malformed_error("it redirects to '", shown_url(target),
                           "', but only http:// and https:// are supported");
  if (next->host == first.host && next->user.empty()) {
    next->user = first.user;
    next->password = first.password;
  }
  return *std::move(next);
}

Status set_certificate_file(Session& session, const std::string& more_path) {
  std::ostringstream more;
  more << std::ifstream(more_path).rdbuf();
  const std::string pem = *session.certificates + "\n" + more.str();
  Fd file(memfd_create("certificates", MFD_CLOEXEC));
  if (!file || write(file.get(), pem.data(), pem.size()) != std::ssize(pem))
    return limit_error(Cause::kOutOfResources,
                       "cannot load the certificates: out of memory or file descriptors");
  session.certificate_file = std::move(file);
  session.certificate_key = chunk_digest(bytes_of(pem)).hex();
  return {};
}

// The file and folder of the system's certificates. libcurl names them from version 7.84 on.
std::vector<std::string> system_certificate_paths(const Session& session) {
  std::vector<std::string> paths;
  for (const CURLINFO which : {kInfoCaFile, kInfoCaFolder}) {
    char* path = nullptr;
    if (session.curl.easy_getinfo(session.easy, which, &path) != CURLE_OK)
      return {"/etc/ssl/certs", "/etc/ssl/certs/ca-certificates.crt",
              "/etc/pki/tls/certs/ca-bundle.crt"};
    if (path != nullptr) paths.emplace_back(path);
  }
  return paths;
}

std::string trust_key_for(const Session& session, const std::string& ca_file) {
  if (session.certificates) return session.certificate_key;
  if (!ca_file.empty()) return trust_key_of({ca_file});
  return trust_key_of(system_certificate_paths(session));
}

// Such a proxy is verified against other certificates, and libcurl's callback does not tell its
// connection from the server's.
bool has_tls_proxy() {
  return std::ranges::any_of(kProxyVariables, [](const char* name) {
    return absl::StartsWithIgnoreCase(first_variable({name}), "https:");
  });
}

CURLcode on_ssl_context(CURL*, void* context, void* trust) noexcept {
  return static_cast<TrustStore*>(trust)->on_connection(context) ? CURLE_OK
                                                                 : CURLE_SSL_CONNECT_ERROR;
}

// See Request::local_file.
class LocalResponse : public Response {
 public:
  explicit LocalResponse(const Request& request) : file_(request.local_file) {
    end_ = std::min(request.end_byte.value_or(UINT64_MAX), file_->bytes);
    answer_.file_bytes = file_->bytes;
    answer_.first_byte = std::min(request.first_byte, end_);
    answer_.status = request.first_byte > 0 || request.end_byte ? 206 : 200;
    if (request.head) end_ = 0;
  }
  const Answer& answer() const override { return answer_; }
  Status read(const std::function<Status(ByteView)>& on_body,
              const std::stop_token& stop) override {
    Bytes block;
    for (std::uint64_t at = answer_.first_byte; at < end_ && on_body; at += block.size()) {
      if (stop.stop_requested()) return interrupted_error("interrupted");
      block.resize(std::min<std::uint64_t>(kReceiveBuffer, end_ - at));
      P2P_TRY(file_->read(at, block));
      P2P_TRY(on_body(block));
    }
    return {};
  }

 private:
  const std::shared_ptr<const LocalFile> file_;
  Answer answer_;
  std::uint64_t end_;
};

}  // namespace

bool goes_anywhere(std::string_view name) {
  constexpr std::array<std::string_view, 6> kOpen = {
      "accept", "accept-encoding", "accept-language", "cache-control", "range", "user-agent"};
  const std::string lower = absl::AsciiStrToLower(std::string(name));
  return lower.starts_with("if-") || std::find(kOpen.begin(), kOpen.end(), lower) != kOpen.end();
}

std::string Request::range() const {
  if (end_byte) return absl::StrCat(first_byte, "-", *end_byte - 1);
  return first_byte > 0 ? absl::StrCat(first_byte, "-") : "";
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
    if (!curl) P2P_SET(curl, open_curl(options.libraries));
    return &*curl;
  }

  // One that has a connection to this host, where there is one.
  Result<std::unique_ptr<Session>> take(const Curl& functions, const std::string& host,
                                        const std::shared_ptr<const std::string>& certificates) {
    {
      const std::lock_guard lock(mutex);
      const auto found = std::find_if(idle.rbegin(), idle.rend(), [&](const auto& session) {
        return session->host == host && session->certificates == certificates;
      });
      if (found != idle.rend()) {
        std::unique_ptr<Session> session = std::move(*found);
        idle.erase(std::next(found).base());
        return session;
      }
    }
    auto session = std::make_unique<Session>(functions, host);
    if (session->easy == nullptr || session->multi == nullptr || !session->wakeup)
      return limit_error(Cause::kOutOfResources,
                         "cannot start a request: out of memory or file descriptors");
    session->certificates = certificates;
    if (certificates) P2P_TRY(set_certificate_file(*session, options.ca_file));
    if (functions.openssl && !has_tls_proxy()) session->trust.emplace(*functions.openssl);
    return session;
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

// A request and its redirects, on one session.
class Client::Exchange : public Response {
 public:
  Exchange(std::shared_ptr<Impl> client, std::unique_ptr<Session> session)
      : client_(std::move(client)),
        session_(std::move(session)),
        curl_(session_->curl),
        options_(client_->options) {}
  ~Exchange() override {
    end_hop();
    client_->give_back(std::move(session_));
  }

  static Result<std::unique_ptr<Exchange>> open(
      const std::shared_ptr<Impl>& client, const Request& request, const std::stop_token& stop,
      const std::function<void(const Answer&)>& on_redirect);
  // The same, with the second request that some of the request's options call for.
  static Result<std::unique_ptr<Exchange>> negotiate(
      const std::shared_ptr<Impl>& client, const Request& request, const std::stop_token& stop,
      const std::function<void(const Answer&)>& on_redirect);

  const Answer& answer() const override { return answer_; }
  Answer& answer() { return answer_; }
  Status read(const std::function<Status(ByteView)>& on_body, const std::stop_token& stop) override;
  // The first `bytes` of the body or more, if it has them. They stay for read(), as does an error.
  std::string_view peek(std::size_t bytes, const std::stop_token& stop) {
    run_until([&] { return hop_.body.size() >= bytes; }, stop);
    return hop_.body;
  }

 private:
  // The state of one request to one host.
  struct Hop {
    bool reports_proxy_refusal = false;
    curl_slist* headers = nullptr;
    HeaderReader reader;
    std::string body;  // that has arrived before read()
    bool is_added = false, is_paused = false, has_ended = false;
    std::optional<Error> error;
    std::optional<Clock::time_point> waits_since;  // for the next byte
  };

  // `is_first_host`: the one that the request names, which gets its credentials.
  Status begin_hop(const Request& request, const RequestUrl& url, bool is_first_host,
                   const std::stop_token& stop);
  void end_hop();
  void set_up(const Request& request, const RequestUrl& url, bool is_first_host);
  void run_until(const std::function<bool()>& has_enough, const std::stop_token& stop);
  Cause connection_cause(CURLcode code) const;
  Error error_of(CURLcode code) const;
  Error with_url(const Error& error) const {
    return error.reworded("cannot read ", shown_, ": ", error.message);
  }
  bool has_stalled();

  // What the functions below do when libcurl has something: false ends the transfer.
  bool on_header(std::string_view line);
  bool on_body(ByteView bytes);
  void fail(const Error& error) {
    if (!hop_.error) hop_.error = with_url(error);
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
    Exchange& exchange = *static_cast<Exchange*>(self);
    // From a fast server, one call of libcurl would bring megabytes before read().
    exchange.hop_.is_paused = !exchange.sink_ && exchange.hop_.body.size() >= kMaxRedirectBody;
    if (exchange.hop_.is_paused) return CURL_WRITEFUNC_PAUSE;
    return exchange.on_body(bytes_of({data, bytes})) ? bytes : bytes + 1;
  }

  const std::shared_ptr<Impl> client_;
  std::unique_ptr<Session> session_;
  const Curl& curl_;
  const ClientOptions& options_;
  std::string shown_;
  std::array<char, CURL_ERROR_SIZE> detail_{};
  Hop hop_;
  Answer answer_;
  std::function<Status(ByteView)> sink_;  // during read()
};

void Client::Exchange::set_up(const Request& request, const RequestUrl& url, bool is_first_host) {
  CURL* const easy = session_->easy;
  const auto set = [&](CURLoption option, auto value) { curl_.easy_setopt(easy, option, value); };
  set(CURLOPT_URL, url.text.c_str());
  if (request.keeps_dot_segments) set(CURLOPT_PATH_AS_IS, 1L);
  const bool exposes_login = request.uses_default_login && !url.is_https();
  if (!options_.uses_proxies || exposes_login) set(CURLOPT_PROXY, "");
  set(CURLOPT_NOSIGNAL, 1L);
  set(CURLOPT_FOLLOWLOCATION, 0L);
  // A connection serves one request at a time here, and there HTTP/2 is only slower.
  set(CURLOPT_HTTP_VERSION, static_cast<long>(CURL_HTTP_VERSION_1_1));
  set(CURLOPT_USERAGENT, absl::StrCat("p2p/", kProgramVersion).c_str());
  set(CURLOPT_BUFFERSIZE, kReceiveBuffer);
  set(CURLOPT_CONNECTTIMEOUT_MS,
      static_cast<long>(std::chrono::duration_cast<std::chrono::milliseconds>(
                            request.connect_time.value_or(options_.connect_time))
                            .count()));
  // Who stops while a name is looked up does not wait for that: libcurl lets its thread end alone.
  // Versions before 7.87 lack this, and wait.
  set(kOptionQuickExit, 1L);
  set(CURLOPT_SUPPRESS_CONNECT_HEADERS, 1L);  // a proxy's are no answer
  set(CURLOPT_ERRORBUFFER, detail_.data());
  set(CURLOPT_HEADERFUNCTION, &header_callback);
  set(CURLOPT_HEADERDATA, static_cast<void*>(this));
  set(CURLOPT_WRITEFUNCTION, &body_callback);
  set(CURLOPT_WRITEDATA, static_cast<void*>(this));
  if (request.head) set(CURLOPT_NOBODY, 1L);
  if (const std::string range = request.range(); !range.empty()) set(CURLOPT_RANGE, range.c_str());
  if (!request.method.empty()) {
    set(CURLOPT_CUSTOMREQUEST, request.method.c_str());
    set(CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(request.body.size()));
    set(CURLOPT_COPYPOSTFIELDS, request.body.c_str());
    // These lines remove headers that libcurl would add by itself.
    for (const char* line : {"Expect:", "Content-Type:"})
      hop_.headers = curl_.slist_append(hop_.headers, line);
  }
  const std::string ca_file = session_->certificate_file
                                  ? absl::StrCat("/proc/self/fd/", session_->certificate_file.get())
                                  : options_.ca_file;
  if (!ca_file.empty()) {
    set(CURLOPT_CAINFO, ca_file.c_str());
    set(CURLOPT_CAPATH, static_cast<char*>(nullptr));  // else the system's roots count too
  }
  if (auto& trust = session_->trust; trust && url.is_https()) {
    set(CURLOPT_SSL_CTX_FUNCTION, &on_ssl_context);
    set(CURLOPT_SSL_CTX_DATA, static_cast<void*>(&*trust));
    set(kOptionCaCacheTimeout, 0L);  // libcurl's own cache misses a change of the file
    if (trust->begin(trust_key_for(*session_, options_.ca_file)))
      for (const CURLoption option : {CURLOPT_CAINFO, CURLOPT_CAPATH})
        set(option, static_cast<char*>(nullptr));
  }
  if (!url.user.empty() || !url.password.empty()) {
    set(CURLOPT_USERNAME, url.user.c_str());
    set(CURLOPT_PASSWORD, url.password.c_str());
  }
  for (const auto& [name, value] : request.headers) {
    if (!is_first_host && !goes_anywhere(name)) continue;
    if (request.uses_netrc && name == "Authorization" && is_presigned(url.text)) continue;
    // By libcurl's rules a header without a value ends in a semicolon.
    const std::string line =
        value.empty() ? absl::StrCat(name, ";") : absl::StrCat(name, ": ", value);
    hop_.headers = curl_.slist_append(hop_.headers, line.c_str());
  }
  set(CURLOPT_HTTPHEADER, hop_.headers);
}

bool Client::Exchange::on_header(std::string_view line) {
  if (const Status added = hop_.reader.add(line); !added) fail(added.error());
  hop_.waits_since = Clock::now();
  return !hop_.error;
}

bool Client::Exchange::on_body(ByteView bytes) {
  if (!hop_.reader.is_whole())  // libcurl before 7.66 takes anything for HTTP/0.9
    fail(malformed_error("invalid HTTP response: it has no headers"));
  else if (!sink_)
    hop_.body.append(text_of(bytes));
  else if (Status taken = sink_(bytes); !taken)
    hop_.error = std::move(taken).error();
  hop_.waits_since = Clock::now();
  return !hop_.error;
}

bool Client::Exchange::has_stalled() {
  if (!hop_.waits_since) {
    // While it connects, connect_time counts.
    curl_off_t connected = 0;
    curl_.easy_getinfo(session_->easy, CURLINFO_PRETRANSFER_TIME_T, &connected);
    if (connected > 0) hop_.waits_since = Clock::now();
    return false;
  }
  return Clock::now() - *hop_.waits_since > options_.stall_time;
}

void Client::Exchange::run_until(const std::function<bool()>& has_enough,
                                 const std::stop_token& stop) {
  constexpr int kLongestPoll = 1000;  // milliseconds
  const int poll = static_cast<int>(std::clamp<std::int64_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(options_.stall_time).count() / 4, 1,
      kLongestPoll));
  const std::stop_callback wake(stop, [this] { eventfd_write(session_->wakeup.get(), 1); });
  if (hop_.waits_since) hop_.waits_since = Clock::now();
  for (bool is_first = true; !hop_.has_ended && !hop_.error && !has_enough(); is_first = false) {
    if (!is_first) session_->wait(poll);
    if (stop.stop_requested()) return fail(interrupted_error("interrupted"));
    int running = 0;
    hop_.has_ended = curl_.multi_perform(session_->multi, &running) != CURLM_OK || running == 0;
    if (hop_.has_ended) {
      const CURLMsg* message = curl_.multi_info_read(session_->multi, &running);
      const CURLcode code = message == nullptr ? CURLE_FAILED_INIT : message->data.result;
      if (code != CURLE_OK) fail(error_of(code));
    } else if (has_stalled()) {
      fail(unreachable_error(Cause::kTimeout, "timed out: no data received for ",
                             to_seconds(options_.stall_time), " seconds"));
    }
  }
}

Status Client::Exchange::begin_hop(const Request& request, const RequestUrl& url,
                                   bool is_first_host, const std::stop_token& stop) {
  end_hop();
  set_up(request, url, is_first_host);
  hop_.reports_proxy_refusal = request.reports_proxy_refusal;
  if (request.end_byte || request.first_byte > 0) hop_.reader.expect_part();
  hop_.is_added = curl_.multi_add_handle(session_->multi, session_->easy) == CURLM_OK;
  if (!hop_.is_added) return with_url(io_error("libcurl rejected the request"));
  run_until([this] { return hop_.reader.is_whole(); }, stop);
  if (!hop_.reader.is_whole())
    fail(unreachable_error(Cause::kConnectionLost,
                           "the connection closed in the middle of the response headers"));
  // If the connection broke within the body, read() passes on what came before.
  if (hop_.error && (!hop_.reader.is_whole() || hop_.error->code != ErrorCode::kUnreachable))
    return *hop_.error;
  if (session_->trust && url.is_https()) session_->trust->on_verified();
  answer_ = hop_.reader.answer();
  if (!is_first_host) answer_.redirected_to = url.text;
  return {};
}

void Client::Exchange::end_hop() {
  if (hop_.is_added) curl_.multi_remove_handle(session_->multi, session_->easy);
  curl_.easy_reset(session_->easy);  // keeps connections and TLS sessions
  curl_.slist_free_all(hop_.headers);
  hop_ = {};
}

Status Client::Exchange::read(const std::function<Status(ByteView)>& on_body,
                              const std::stop_token& stop) {
  const auto sink = [&](ByteView bytes) -> Status {
    if (stop.stop_requested()) return with_url(interrupted_error("interrupted"));
    return on_body ? on_body(bytes) : Status();
  };
  if (const std::string early = std::move(hop_.body); !early.empty())
    P2P_TRY(sink(bytes_of(early)));
  sink_ = sink;
  if (std::exchange(hop_.is_paused, false))
    if (const CURLcode code = curl_.easy_pause(session_->easy, CURLPAUSE_CONT); code != CURLE_OK)
      fail(error_of(code));
  run_until([] { return false; }, stop);
  sink_ = nullptr;
  return hop_.error ? *hop_.error : Status();
}

Cause Client::Exchange::connection_cause(CURLcode code) const {
  long proxy_status = 0, number = 0;
  curl_off_t lookup_time = 0;
  curl_.easy_getinfo(session_->easy, CURLINFO_HTTP_CONNECTCODE, &proxy_status);
  curl_.easy_getinfo(session_->easy, CURLINFO_OS_ERRNO, &number);
  curl_.easy_getinfo(session_->easy, CURLINFO_NAMELOOKUP_TIME_T, &lookup_time);
  if (code == CURLE_COULDNT_RESOLVE_PROXY || proxy_status == 407) return Cause::kProxy;
  if (hop_.reports_proxy_refusal && proxy_status >= 300 &&
      (proxy_status < 500 || proxy_status == 511))
    return Cause::kProxy;
  // By other statuses, a working proxy reports that the server is down or blocked.
  if (proxy_status >= 300) return Cause::kUnknown;
  if (code == CURLE_COULDNT_RESOLVE_HOST) return Cause::kDns;
  if (code == CURLE_OPERATION_TIMEDOUT) return lookup_time == 0 ? Cause::kDns : Cause::kTimeout;
  if (code == CURLE_COULDNT_CONNECT) return cause_of_errno(static_cast<int>(number));
  return code == CURLE_SSL_CONNECT_ERROR ? Cause::kUnknown : Cause::kConnectionLost;
}

Error Client::Exchange::error_of(CURLcode code) const {
  std::string detail = detail_.data();
  const auto says = [&](const char* text) { return absl::StrContains(detail, text); };
  // A quoted URL may have secrets. libcurl has no code of its own for an invalid proxy URL.
  const bool has_url = detail.find_first_of("@?") != detail.npos || says("://");
  const bool is_bad_proxy = has_url && says("proxy");
  if (has_url)
    detail = is_bad_proxy ? "cannot use the proxy set in http_proxy, https_proxy or all_proxy" : "";
  if (detail.empty()) detail = curl_.easy_strerror(code);
  if (code == CURLE_SSL_CONNECT_ERROR && says("wrong version number"))
    return unreachable_error(Cause::kUnsupported,
                             "the server does not use TLS on this port; try http://");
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
      return unreachable_error(is_bad_proxy ? Cause::kProxy : connection_cause(code), detail);
    case CURLE_PROXY:
      return io_error(Cause::kProxy, detail);
    case CURLE_PEER_FAILED_VERIFICATION:
    case kCurlWrongHostName:
    case CURLE_SSL_ISSUER_ERROR:
      return refused_error(Cause::kCertificate, "certificate verification failed (", detail,
                           says("has expired") || says("not yet valid")
                               ? "); renew the server's certificate, or check this host's clock"
                               : "); install the package ca-certificates, or set SSL_CERT_FILE to "
                                 "the issuer's certificate (for S3, also AWS_CA_BUNDLE)");
    case CURLE_SSL_CACERT_BADFILE:
      if (session_->certificates)
        return usage_error(Cause::kCertificate,
                           "the file of trusted certificates (SSL_CERT_FILE) is not valid PEM");
      return usage_error(
          Cause::kCertificate,
          options_.ca_file.empty()
              ? "no CA certificates found on this host; install the package ca-certificates"
              : absl::StrCat("there are no certificates in ", options_.ca_file,
                             "; expected a PEM file"));
    case CURLE_UNSUPPORTED_PROTOCOL:  // HTTP/0.9, which is anything at all
    case CURLE_WEIRD_SERVER_REPLY:
    case CURLE_BAD_CONTENT_ENCODING:
      return malformed_error("invalid HTTP response: ", detail);
    case kCurlTooLarge:
      return limit_error("the response's headers are too large: ", detail);
    case CURLE_OUT_OF_MEMORY:  // said of both
      return limit_error("a response header is too long, or out of memory");
    default:
      return io_error(detail);
  }
}

Result<std::unique_ptr<Client::Exchange>> Client::Exchange::open(
    const std::shared_ptr<Impl>& client, const Request& request, const std::stop_token& stop,
    const std::function<void(const Answer&)>& on_redirect) {
  P2P_ASSIGN(const Curl* const curl, client->library());
  P2P_TRY(check_headers(request.headers));
  const std::optional<RequestUrl> first =
      parse_request_url(request.url, request.keeps_dot_segments);
  if (!first)
    return usage_error("'", shown_url(request.url),
                       "' is not a valid URL; write http://HOST/PATH or https://HOST/PATH");
  P2P_ASSIGN(auto session, client->take(*curl, first->host, request.certificates));
  auto exchange = std::make_unique<Exchange>(client, std::move(session));
  RequestUrl url = *first;
  std::optional<Request> without_login;  // for the redirects
  bool has_left_tls = false;             // anybody on the path may have written the responses since
  for (int redirects = 0;; ++redirects) {
    exchange->shown_ = shown_url(request.url);
    if (redirects > 0)
      absl::StrAppend(&exchange->shown_, ", which redirects to ", shown_url(url.text));
    if (redirects == 1 && request.uses_default_login) {
      std::erase_if(without_login.emplace(request).headers,
                    [](const auto& header) { return header.first == "Authorization"; });
      without_login->uses_default_login = false;
    }
    P2P_TRY(exchange->begin_hop(without_login ? *without_login : request, url,
                                url.host == first->host && !has_left_tls, stop));
    if (has_left_tls)
      std::erase_if(exchange->answer_.headers,
                    [](const auto& header) { return header.first == "www-authenticate"; });
    exchange->answer_.is_redirected = redirects > 0;
    const Answer& answer = exchange->answer();
    if (!request.follows_redirects || !request.method.empty() || !is_redirect(answer))
      return exchange;
    exchange->peek(kMaxRedirectBody, stop);
    if (on_redirect) on_redirect(answer);
    Result<RequestUrl> next = redirect_target(*first, url, answer);
    if (!next) return exchange->with_url(next.error());
    has_left_tls |= url.is_https() && !next->is_https();
    if (has_left_tls && !request.follows_to_plain_http)
      return exchange->with_url(
          {ErrorCode::kRefused,
           absl::StrCat("it redirects to ", shown_url(next->text), ", which is not encrypted")});
    if (has_left_tls) next->user = next->password = "";
    if (redirects == kMaxRedirects)
      return exchange->with_url(
          {ErrorCode::kLimit, absl::StrCat("it redirects more than ", kMaxRedirects, " times")});
    url = *std::move(next);
  }
}

Result<std::unique_ptr<Client::Exchange>> Client::Exchange::negotiate(
    const std::shared_ptr<Impl>& client, const Request& request, const std::stop_token& stop,
    const std::function<void(const Answer&)>& on_redirect) {
  P2P_ASSIGN(auto first, open(client, request, stop, on_redirect));
  if (request.wants_stored_bytes && may_be_decompressed(first->answer_)) {
    Request compressed = request;
    compressed.headers.emplace_back("Accept-Encoding", "gzip");
    P2P_ASSIGN(auto second, open(client, compressed, stop, on_redirect));
    // A proxy that compresses on the fly keeps the ETag weak.
    return std::move(is_file(second->answer_) && strong_etag(second->answer_).empty() ? first
                                                                                      : second);
  }
  if (!request.follows_to_registry || !is_challenge_of_other_registry(first->answer_)) return first;
  Request next = request;
  const auto is_login = [](const auto& each) { return each.first == "authorization"; };
  if (std::erase_if(next.headers, is_login) > 0) {
    first->peek(kMaxRedirectBody, stop);
    P2P_ASSIGN(auto anonymous, open(client, next, stop, nullptr));
    if (!is_challenge_of_other_registry(anonymous->answer_)) return first;
    first = std::move(anonymous);
  }
  next.url = std::exchange(first->answer_.redirected_to, {});
  const auto login = std::ranges::find_if(request.headers, is_login);
  if (login == request.headers.end() || !absl::StartsWithIgnoreCase(login->second, "bearer "))
    return first;
  first->peek(kMaxRedirectBody, stop);
  next.headers.push_back(*login);
  return open(client, next, stop, on_redirect);
}

Client::Client(ClientOptions options) {
  // OpenSSL's own variable, which libcurl does not look at.
  const char* const of_environment = std::getenv("SSL_CERT_FILE");
  if (options.ca_file.empty() && of_environment != nullptr) options.ca_file = of_environment;
  impl_ = std::make_shared<Impl>(std::move(options));
}

Status Client::load() {
  P2P_TRY(impl_->library());
  return {};
}

Result<std::unique_ptr<Response>> Client::open(
    const Request& request, const std::stop_token& stop,
    const std::function<void(const Answer&)>& on_redirect) {
  Authorizer* const authorizer = request.authorizer.get();
  for (int retries = 0;; ++retries) {
    Request sent = request;
    if (authorizer != nullptr) P2P_TRY(authorizer->authorize(sent, stop));
    if (sent.local_file) return {std::make_unique<LocalResponse>(sent)};
    auto opened = Exchange::negotiate(impl_, sent, stop, on_redirect);
    if (!opened && authorizer != nullptr && !stop.stop_requested())
      authorizer->on_failure(opened.error());
    P2P_ASSIGN(auto exchange, std::move(opened));
    if (authorizer != nullptr && exchange->answer().status >= 300) {
      P2P_ASSIGN(const bool repeats,
                 authorizer->on_rejected(sent, exchange->answer(),
                                         exchange->peek(kInspectedBodyBytes, stop)));
      if (repeats && retries < kMaxAuthorizerRetries) continue;
    } else if (authorizer != nullptr) {
      P2P_TRY(authorizer->on_accepted(sent, exchange->answer()));
    }
    return {std::move(exchange)};
  }
}

Result<Answer> Client::perform(const Request& request, const Receiver& receiver,
                               const std::stop_token& stop) {
  P2P_ASSIGN(const auto response, open(request, stop, receiver.on_redirect));
  return receive(*response, receiver, stop);
}

Result<Answer> receive(Response& response, const Receiver& receiver, const std::stop_token& stop) {
  if (receiver.on_answer) P2P_TRY(receiver.on_answer(response.answer()));
  P2P_TRY(response.read(receiver.on_body, stop));
  return response.answer();
}

}  // namespace p2p::origin
