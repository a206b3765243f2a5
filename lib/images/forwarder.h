// Forwarder: passes a request on to a registry or hub, and streams the response back. Calls block;
// thread-safe.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "base/id.h"
#include "images/buffer.h"
#include "images/output.h"
#include "net/transport/bandwidth.h"

namespace p2p::images {

// The longest body that Relay::on_whole gets. A hub keeps files up to 10 MB in git.
inline constexpr std::size_t kMaxRelayedWholeBytes = std::size_t{12} * 1024 * 1024;

// The client's request for this URL: its method, body and end-to-end headers, but no cookies.
origin::Request forwarded_request(const http::HttpRequest& request, std::string url);

// Maps URLs of an upstream to those of the mirror.
struct UrlMap {
  std::string upstream;        // "https://registry.example"
  std::string from, to;        // prefixes of paths: "/v2/" becomes "/v2/registry.example/"
  std::string parameter = {};  // added to the query

  // Other URLs stay as they are. A relative URL stays relative, and an absolute one gets `host`.
  std::string apply(std::string_view url, std::string_view host) const;
  // The same for each URL of a Link header.
  std::string apply_to_links(std::string_view links, std::string_view host) const;
};

// The end-to-end headers of a response, without Content-Length. Names are in lower case.
http::HttpHeaders forwarded_headers(const origin::Answer& answer, const UrlMap& urls,
                                    std::string_view host);

struct Relay {
  UrlMap urls;
  // A whole file completes only if it has this SHA-256.
  std::optional<Sha256> digest = std::nullopt;
  // If set, the body of a 200 is read first, and this returns the one to send. It is not called if
  // the body does not fit a Buffer.
  std::function<SharedText(SharedText body)> on_whole = nullptr;
  std::function<void(http::HttpHeaders&)> edit_headers = nullptr;
};

// The agent's limits, which layers and large files count towards while they are forwarded.
struct ForwardLimits {
  std::shared_ptr<net::Bandwidth> bandwidth = std::make_shared<net::Bandwidth>();
  // See net::OriginHost::forwarded.
  std::shared_ptr<std::atomic<unsigned>> connections = std::make_shared<std::atomic<unsigned>>();
};

class Forwarder {
 public:
  Forwarder(std::shared_ptr<Counter> counter, ForwardLimits limits)
      : counter_(std::move(counter)), limits_(std::move(limits)) {}

  // An error means that nothing was sent. A body that fails later cuts the connection.
  Status relay(Call& call, origin::Response& response, const Relay& how) const;
  // Reads the body of a layer or a large file, within the agent's download limits.
  Status read_limited(origin::Response& response, const std::function<Status(ByteView)>& on_bytes,
                      const std::stop_token& stop) const;

 private:
  Status stream_checked(Call& call, origin::Response& response, const Sha256& digest,
                        Output& output) const;

  const std::shared_ptr<Counter> counter_;
  const ForwardLimits limits_;
};

}  // namespace p2p::images
