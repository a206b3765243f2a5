// The login that `docker login`, `podman login` or a CI system has left for this user: finds it,
// and exchanges it for tokens.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/time.h"
#include "images/login_file.h"
#include "images/name.h"
#include "images/tokens.h"

namespace p2p::images {

inline constexpr std::size_t kMaxHelperOutputBytes = std::size_t{64} * 1024;

// May run a credential helper, which is terminated at `deadline`. A broken file or helper is
// skipped with a warning, since the image may be public.
std::optional<Login> find_login(const ImageName& image, Time deadline);

// The request for a token to pull the repository. kRefused if the challenge names no token server
// that may get the login.
Result<origin::Request> token_request(const Login& login, const Challenge& challenge,
                                      const RegistryAddress& registry,
                                      const std::string& repository);

// Turns a user's login into the Authorization header for one repository, and renews
// it. Calls block; thread-safe.
//
// It serves the user's own command, so like Docker it sends the login to the token server that the
// registry names, on any host. It never goes from https to http.
class LoginTokens : public origin::Authorizer {
 public:
  LoginTokens(Login login, RegistryAddress registry, std::string repository,
              std::shared_ptr<origin::Client> client)
      : login_(std::move(login)),
        registry_(std::move(registry)),
        repository_(std::move(repository)),
        client_(std::move(client)) {}

  const std::string& place() const { return login_.place; }
  Result<std::string> authorization(const std::stop_token& stop);
  // The registry has refused a request with this Authorization, which may be empty.
  void on_refused(const std::string& authorization, const origin::Answer& answer);

  Status authorize(origin::Request& request, const std::stop_token& stop) override;
  Result<bool> on_rejected(const origin::Request& sent, const origin::Answer& answer,
                           std::string_view body) override;

 private:
  // These need the mutex.
  void learn_challenges(const origin::Answer& answer);
  Result<Tokens::Token> log_in(const std::stop_token& stop);

  const Login login_;
  const RegistryAddress registry_;
  const std::string repository_;
  const std::shared_ptr<origin::Client> client_;
  std::mutex mutex_;
  // Guarded by mutex_.
  std::vector<Challenge> challenges_;
  std::optional<Tokens::Token> token_;
};

}  // namespace p2p::images
