// Registry: asks one registry about its images, and finds out whether they are public. Calls block;
// thread-safe.
//
// Registries want a token even for public images. So a repository is public if an anonymous token
// opens it. The caller's own credentials are used whenever that fails, and are never kept.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <variant>

#include "base/id.h"
#include "images/buffer.h"
#include "images/name.h"
#include "images/tokens.h"

namespace p2p::images {

// Whether a repository is public is remembered for this long, and only until the next refusal.
inline constexpr Duration kAccessTime = std::chrono::minutes(1);
// Some registries and hubs hide a private repository behind 404.
inline bool may_refuse_access(int status) {
  return status == 401 || status == 403 || status == 404;
}
inline constexpr std::size_t kMaxKnownRepositories = 10'000;
// A registry that takes connections and responds to nothing for this long is down.
inline constexpr Duration kRegistryDownTime = std::chrono::seconds(15);
// nginx's rate limit responds with 503, so that is an outage only if all requests fail this long.
inline constexpr Duration kBusyTime = std::chrono::seconds(4);
// An ingress that has lost its backend responds with 404 too, but without a registry's headers.
bool is_plain_404(const UpstreamReply& reply);

// The client on whose behalf a registry is asked.
struct Caller {
  std::string authorization = {};  // goes to the image's own registry alone
  std::string accept = {};         // the formats of manifests; empty: all that runtimes use
  bool head = false;               // it needs no body of an error
  bool retries_upstream = false;   // see Route::has_ns
  std::stop_token stop = {};
  bool records_tag = true;
  bool needs_exchange = false;  // it sends a password, and cannot get a token for it itself
};

struct Item {
  bool is_manifest = false;
  ImageName name;
  std::optional<std::uint64_t> bytes = std::nullopt;  // as a manifest states it
  bool expects_refusal = false;  // so a success needs proof, whatever its Content-Type
};

// A registry's description of a manifest or blob.
struct Described {
  bool is_closed = false;  // only the caller's credentials opened it
  // A part that is missing could not be found out, so the item can only be forwarded.
  std::optional<Sha256> digest = std::nullopt;
  std::optional<std::uint64_t> bytes = std::nullopt;
  std::string type = {};         // of a manifest
  SharedText body = nullptr;     // of a manifest, if it had to be read
  origin::Request request = {};  // reads it by its digest, with credentials
};

class Registry {
 public:
  Registry(RegistryAddress address, const std::shared_ptr<origin::Client>& client);

  const RegistryAddress& address() const { return address_; }
  Upstream& upstream() { return upstream_; }

  // The registry is down while its token server is.
  UpstreamReport report() const;
  // See Upstream::recheck().
  void recheck();

  // Calls `on_not_public` if the registry has said that the item is absent or needs a login.
  std::variant<Described, UpstreamReply> describe(const Item& item, const Caller& caller, Wait wait,
                                                  const std::function<bool()>& has_copy,
                                                  const std::function<void()>& on_not_public);
  // Without a request: nothing unless the repository is known to be public and the registry to be
  // up. The item needs a digest.
  std::optional<Described> describe_public(const Item& item, const Caller& caller) const;
  // Asks with none of a caller's headers, which might provoke a failure. A challenge counts as a
  // response even while the token server fails.
  bool is_down(const Item& item, const std::stop_token& stop);
  // Whether the registry has last demanded a login for a repository that it had served before.
  bool needs_login(const std::string& repository) const { return access(repository).needs_login; }
  // Whether it has granted any request for an image.
  bool has_served() const;
  // After a refusal, the repository no longer counts as public.
  void on_response(const std::string& repository, int status);
  // Sends a client's request. If it has no credentials, an anonymous token is tried first.
  UpstreamReply forward(origin::Request request, const Caller& caller,
                        const std::string& repository, const Upstream::Options& options);

 private:
  struct Access {
    std::optional<bool> is_public = std::nullopt;  // access() resets it after `until`
    Time until{};
    bool needs_login = false;  // does not expire
  };
  using Open = std::function<UpstreamReply(origin::Request)>;

  std::variant<Described, UpstreamReply> describe_by(const Open& open, const Item& item,
                                                     const Caller& caller, bool retries_503) const;
  bool may_be_busy(const UpstreamReply& reply) const;
  UpstreamReply open_anonymously(origin::Request request, const std::string& repository,
                                 const Upstream::Options& options, bool& may_renew,
                                 const std::stop_token& stop);
  UpstreamReply open_as_caller(const origin::Request& request, const std::string& repository,
                               Caller& caller, const Upstream::Options& options);
  bool proves_not_public(const UpstreamReply& reply, const std::string& repository) const;
  origin::Request request_for(const Item& item, const Caller& caller) const;
  void complete(Described& described, Item item, const Caller& caller) const;
  Access access(const std::string& repository) const;
  void set_public(const std::string& repository, bool is_public);

  const RegistryAddress address_;
  Upstream upstream_;
  const std::shared_ptr<Tokens> tokens_;
  mutable std::mutex mutex_;
  Recent<std::string, Access> access_{kMaxKnownRepositories};  // guarded by mutex_
};

}  // namespace p2p::images
