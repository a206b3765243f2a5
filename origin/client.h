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

// From https to http none is followed.
inline constexpr int kMaxRedirects = 10;

using Headers = std::vector<std::pair<std::string, std::string>>;

struct Request {
  std::string url;  // http:// or https://; may hold user:password@
  bool head = false;
  // What may be secret goes to the url's own host (and port, and scheme) alone, not to where it
  // redirects: "Authorization", "Cookie", and all that goes_anywhere() does not name.
  Headers headers;
  std::uint64_t first_byte = 0;  // above 0: asked for by Range
};

struct Answer {
  int status = 0;
  Headers headers;  // names in lower case; of the last answer, where there were redirects
  // Of the body, or, where that is a part or there is no such part (416), of the whole file.
  std::optional<std::uint64_t> file_bytes;
  std::uint64_t first_byte = 0;  // that the body begins with: 0 where the server ignored the Range

  // Of the first header with this name (in lower case); empty where there is none.
  std::string_view header(std::string_view name) const;
};

// Both may take their time: the server waits. An error ends the request, and is what it returns.
struct Receiver {
  // Once, when the headers of the last answer are here, whatever its status.
  std::function<Status(const Answer&)> on_answer = nullptr;
  std::function<Status(ByteView)> on_body = nullptr;
  std::function<void(const Answer&)> on_redirect = nullptr;
};

struct ClientOptions {
  // PEM, in place of the system's roots. Empty: what the variable SSL_CERT_FILE names, or those.
  std::string ca_file;
  Duration connect_time = std::chrono::seconds(5);
  // Without a byte from the server. The time that a Receiver takes does not count.
  Duration stall_time = std::chrono::seconds(30);
  // The first of these that is there; both have the same functions, and differ in their TLS.
  std::vector<std::string> libraries = {"libcurl.so.4", "libcurl-gnutls.so.4"};
};

// May a request's header go to other hosts, where its own redirects? `name` in any case.
bool goes_anywhere(std::string_view name);

class Client {
 public:
  explicit Client(ClientOptions options = {});
  ~Client();
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  // Redirects are followed. An answer of any status is a result: errors are for what got no whole
  // answer. kUnreachable: no connection, or it broke; kRefused: TLS does not trust the server;
  // kMalformed: that is no HTTP; kInterrupted: `stop`; kUsage: no libcurl, or no such URL.
  // Thread-safe. Credentials, and what follows '?' in a URL, are in no message.
  Result<Answer> perform(const Request& request, const Receiver& receiver,
                         const std::stop_token& stop = {});

  struct Whole {
    Answer answer;
    Bytes body;
  };
  // For what is small: kLimit where the body is longer.
  Result<Whole> get(const Request& request, std::size_t most_bytes,
                    const std::stop_token& stop = {});

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace p2p::origin
