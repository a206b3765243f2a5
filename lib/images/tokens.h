// Tokens: the anonymous bearer tokens of one registry, by repository. Calls block; thread-safe.
#pragma once

#include <array>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/recent.h"
#include "images/upstream.h"

namespace p2p::images {

// A registry's authentication challenge, from WWW-Authenticate (RFC 9110, 11.6.1).
struct Challenge {
  std::string scheme;                                           // in lower case: "bearer", "basic"
  std::vector<std::pair<std::string, std::string>> parameters;  // names in lower case

  std::string_view parameter(std::string_view name) const;  // empty where it has none
  bool operator==(const Challenge&) const = default;
};

// Malformed parts of the header are skipped.
std::vector<Challenge> parse_challenges(std::string_view header);

// Adds the scope for pulling the repository to a header that is one bearer challenge without any.
// Clients would derive it from the name that they use, which at a mirror is another one.
std::string with_pull_scope(std::string header, const std::string& repository);

// Where a token is to be had without credentials, by the registries' token specification. Nothing
// where the challenge asks for something else, or leads from an encrypted registry to a server that
// is not.
std::optional<std::string> token_url(const Challenge& challenge, bool is_encrypted);

// Cached tokens of one registry: those of some thousand repositories.
inline constexpr std::size_t kMaxCachedTokenBytes = std::size_t{16} * 1024 * 1024;
inline constexpr std::size_t kMaxTokenBytes = 64 * 1024;  // a response with a token

class Tokens {
 public:
  // `server`: for the requests to the registry's token server.
  Tokens(Upstream::Config server, bool is_encrypted, std::shared_ptr<origin::Client> client,
         std::string scope_prefix = "")
      : is_encrypted_(is_encrypted),
        scope_prefix_(std::move(scope_prefix)),
        server_(std::move(server), std::move(client)) {}

  Upstream& server() { return server_; }

  // The value of an Authorization header; empty if there is no valid token.
  std::string authorization(const std::string& repository) const;
  // The URL of a new token, if the response is a refusal that asks for one.
  std::optional<std::string> url_of(const origin::Answer& answer,
                                    const std::string& repository) const;
  // Replaces the token that was `rejected`, unless another thread just has. Returns the token
  // server's reply if it gives none.
  std::optional<UpstreamReply> renew(const std::string& repository, const std::string& rejected,
                                     const std::string& url, Wait wait,
                                     const std::stop_token& stop);
  // A token for a caller's own login, as an Authorization header; empty if there is none. It is not
  // kept.
  std::string log_in(const std::string& login, const std::string& url, Wait wait,
                     const std::stop_token& stop);

  struct Token {
    std::string authorization;
    Time until;
  };
  // Nothing unless the token server's reply has one.
  static std::optional<Token> read_token(const UpstreamReply& reply, const std::stop_token& stop);

 private:
  const bool is_encrypted_;
  const std::string scope_prefix_;  // see RegistryAddress::scope_of()
  Upstream server_;
  std::array<std::mutex, 16> renewing_;  // by the hash of the repository
  mutable std::mutex mutex_;
  Recent<std::string, Token> tokens_{kMaxCachedTokenBytes};  // guarded by mutex_
};

// Adds the repository's token to each request, and renews it when the registry rejects it.
std::shared_ptr<origin::Authorizer> token_authorizer(std::shared_ptr<Tokens> tokens,
                                                     std::string repository);

}  // namespace p2p::images
