// Client: requests to HTTP servers (registries, web servers, model hubs) by libcurl. That is opened
// at run time: a host without it can do all else, and an error says what to install.
//
// Calls block, also in their callbacks, so they are made on threads that may wait. Connections are
// kept and used again. Proxies are taken from the environment, as curl does. Bodies come as they
// are: nothing is decompressed, and no server is asked to compress. The process has to ignore
// SIGPIPE.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"

namespace p2p::origin {

// From https to http none is followed, except by Request::follows_to_plain_http.
inline constexpr int kMaxRedirects = 10;

using Headers = std::vector<std::pair<std::string, std::string>>;

class Authorizer;

// A file that the caller has already, in memory or on disk.
struct LocalFile {
  std::uint64_t bytes = 0;
  std::function<Status(std::uint64_t offset, MutableBytes out)> read;  // thread-safe
};

struct Request {
  std::string url;  // http:// or https://; may hold user:password@
  bool head = false;
  // What may be secret goes to the url's own host (and port, and scheme) alone, not to where it
  // redirects: "Authorization", "Cookie", and all that goes_anywhere() does not name.
  Headers headers;
  std::uint64_t first_byte = 0;                          // above 0: asked for by Range
  std::optional<std::uint64_t> end_byte = std::nullopt;  // the Range ends before this byte
  std::string method = {};  // if not GET or HEAD; its redirects are never followed
  std::string body = {};
  bool follows_redirects = true;
  bool keeps_dot_segments = false;  // "." and ".." in the path are sent as they are
  std::shared_ptr<Authorizer> authorizer = nullptr;
  // PEM certificates that replace the system's roots. Those of ClientOptions::ca_file still count.
  std::shared_ptr<const std::string> certificates = nullptr;
  std::optional<Duration> connect_time = std::nullopt;  // overrides that of ClientOptions
  // If set, the response is made of it, and nothing is sent.
  std::shared_ptr<const LocalFile> local_file = nullptr;
  // The Authorization header is from netrc. It does not follow a redirect to a presigned URL.
  bool uses_netrc = false;
  // It is of netrc's default entry. It follows no redirect, and without TLS it passes no proxy.
  bool uses_default_login = false;
  bool awaits_quota = true;  // see rate_limit_pause()
  // A store that decompresses an object by default is asked again, for the bytes that it lists.
  bool wants_stored_bytes = false;
  // If the server redirects anonymous callers to a registry, that one stands in for it: it gets a
  // bearer token, and its response does not count as redirected.
  bool follows_to_registry = false;
  // Only for a file that a digest checks. From that redirect on, no server gets credentials.
  bool follows_to_plain_http = false;
  // For the authorizer of an object store: the object's key or the listed prefix, and the ETag that
  // the object must have, if that is known.
  std::string key = {}, version = {};
  bool is_listing = false;
  bool reports_proxy_refusal = false;  // any 4xx to CONNECT has Cause::kProxy, not only 407

  // As in the Range header, without "bytes="; empty for the whole file.
  std::string range() const;
};

struct Answer {
  int status = 0;
  Headers headers;  // names in lower case; of the last answer, where there were redirects
  // Of the body, or, where that is a part or there is no such part (416), of the whole file.
  std::optional<std::uint64_t> file_bytes;
  std::uint64_t first_byte = 0;  // that the body begins with: 0 where the server ignored the Range
  // Set if redirects have led to another host. It may be presigned, so keep it out of messages.
  std::string redirected_to = {};
  bool is_redirected = false;  // also within the host

  // Of the first header with this name (in lower case); empty where there is none.
  std::string_view header(std::string_view name) const;
};

// An Authorizer sees at least this much of an error's body.
inline constexpr std::size_t kInspectedBodyBytes = 16 * 1024;
inline constexpr int kMaxAuthorizerRetries = 3;

// Supplies credentials that expire, or that depend on the request. Must be thread-safe; may block.
class Authorizer {
 public:
  virtual ~Authorizer() = default;
  // Called before each attempt, with a copy of the request. It may also change its source.
  virtual Status authorize(Request& request, const std::stop_token& stop) = 0;
  // Called for a final status of 300 or more. True repeats the request, and an error ends it.
  virtual Result<bool> on_rejected(const Request& sent, const Answer& answer,
                                   std::string_view body) = 0;
  // Called for a lower status. It may translate the headers.
  virtual Status on_accepted(const Request& /*sent*/, Answer&) { return {}; }
  // Called if an attempt gets no response, unless it was stopped.
  virtual void on_failure(const Error&) {}
};

// A response whose headers have arrived. Destroying it before the end of its body closes the
// connection. It may outlive its client, and move between threads.
class Response {
 public:
  virtual ~Response() = default;
  virtual const Answer& answer() const = 0;
  // Passes the whole body on. Call it once. An error of `on_body` is returned as it is.
  virtual Status read(const std::function<Status(ByteView)>& on_body,
                      const std::stop_token& stop) = 0;
};

// Both may take their time: the server waits. An error ends the request, and is what it returns.
struct Receiver {
  // Once, when the headers of the last answer are here, whatever its status.
  std::function<Status(const Answer&)> on_answer = nullptr;
  std::function<Status(ByteView)> on_body = nullptr;
  std::function<void(const Answer&)> on_redirect = nullptr;
};

// Passes an open response to the receiver.
Result<Answer> receive(Response& response, const Receiver& receiver, const std::stop_token& stop);

struct ClientOptions {
  // PEM, in place of the system's roots. Empty: what the variable SSL_CERT_FILE names, or those.
  std::string ca_file;
  // Includes the name lookup, in which each dead name server costs 5 seconds.
  Duration connect_time = std::chrono::seconds(15);
  // Without a byte from the server. The time that a Receiver takes does not count.
  Duration stall_time = std::chrono::seconds(30);
  // The first of these that is there; both have the same functions, and differ in their TLS.
  std::vector<std::string> libraries = {"libcurl.so.4", "libcurl-gnutls.so.4"};
  bool uses_proxies = true;
};

// May a request's header go to other hosts, where its own redirects? `name` in any case.
bool goes_anywhere(std::string_view name);

class Client {
 public:
  explicit Client(ClientOptions options = {});
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  // Opens libcurl, as the first request does. kUsage says what to install.
  Status load();

  // Redirects are followed. An answer of any status is a result: errors are for what got no whole
  // answer. kUnreachable: no connection, or it broke; kRefused: TLS does not trust the server;
  // kMalformed: that is no HTTP; kInterrupted: `stop`; kUsage: no libcurl, or no such URL.
  // Thread-safe. Credentials, and what follows '?' in a URL, are in no message.
  Result<Answer> perform(const Request& request, const Receiver& receiver,
                         const std::stop_token& stop = {});

  // The first half of perform().
  Result<std::unique_ptr<Response>> open(
      const Request& request, const std::stop_token& stop = {},
      const std::function<void(const Answer&)>& on_redirect = nullptr);

 private:
  class Exchange;
  struct Impl;
  std::shared_ptr<Impl> impl_;
};

}  // namespace p2p::origin
