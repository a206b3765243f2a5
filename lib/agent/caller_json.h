// A command's credentials for an origin, on their way to the agent.
#pragma once

#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>

#include "base/json_fields.h"
#include "net/jobs.h"
#include "origin/caller.h"

namespace p2p::origin {

void json_fields(auto& f, Credentials& r) {
  P2P_KEYS(kRequired, key_id, secret, session_token);
  P2P_KEYS(kSparse, sas);
}

// Without a store's credentials, which may block and have a key of their own in a request.
void json_fields(auto& f, Caller& r) {
  P2P_KEYS(kSparse, headers, login, endpoint, region, addressing_style);
  P2P_KEYS(kSparse, credential_names, has_other_route);
  auto certificates = r.certificates ? std::optional(*r.certificates) : std::nullopt;
  f("certificates", certificates, Presence::kSparse);
  if (kReadsJson<decltype(f)> && certificates)
    r.certificates = std::make_shared<const std::string>(*std::move(certificates));
}

}  // namespace p2p::origin

namespace p2p::agent {

// A request that was refused waits this long for the command's new credentials.
inline constexpr Duration kRenewalTimeout = std::chrono::seconds(10);

// The credentials that the command has sent last. Only the command can renew them.
class RelayedCredentials : public origin::CredentialSource {
 public:
  Result<origin::Credentials> get(const std::stop_token& stop) override;
  void on_expired(const origin::Credentials& rejected) override;

  void set(origin::Credentials credentials);
  // `request` asks the command for other credentials. It is called on any thread.
  void set_renewal(std::function<void()> request);

 private:
  std::mutex mutex_;
  std::condition_variable_any changed_;
  origin::Credentials credentials_;
  std::function<void()> request_renewal_;
  bool is_renewing_ = false;
};

// The command's end: reports the first credentials, and later ones as they are renewed.
class CredentialRelay {
 public:
  // Gets an error only if there are no credentials at first. It may destroy the relay.
  using OnChange = std::function<void(const Result<origin::Credentials>&)>;

  CredentialRelay(net::Loop& loop, std::shared_ptr<origin::CredentialSource> source,
                  OnChange on_change);
  ~CredentialRelay() { stop_.request_stop(); }

  // The origin has rejected the last credentials. A report follows, even if they are unchanged,
  // since the agent waits for one.
  void on_expired();

 private:
  void poll();

  net::Loop& loop_;
  const std::shared_ptr<origin::CredentialSource> source_;
  const OnChange on_change_;
  std::optional<origin::Credentials> last_, rejected_;
  bool is_polling_ = false;
  net::Timer timer_{loop_, [this] { poll(); }};
  std::stop_source stop_;
  net::Lifetime jobs_;
};

}  // namespace p2p::agent
