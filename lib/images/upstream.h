// Upstream: sends the mirror's requests to one registry or hub, and waits for each as long as
// its CircuitBreaker allows. Calls block; thread-safe.
#pragma once

#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <string_view>
#include <variant>

#include "images/circuit_breaker.h"
#include "net/disk_thread.h"
#include "net/service_health.h"
#include "origin/client.h"

namespace p2p::images {

// The reasons why a caller does not get an image or a file.
enum class Refusal {
  kNoImage,     // the path is none of a registry
  kNotListed,   // the registry is not among those of --registry
  kAbsent,      // the registry does not have it, or not for this caller
  kLogin,       // the registry wants a login
  kOutage,      // the registry is down or busy, and the cluster does not have it
  kIncomplete,  // the registry is down, and the cluster lacks parts of the image
  kFailed,      // it could not be read
  kLate,        // the registry did not respond in time
};
inline constexpr Refusal kRefusals[] = {
    Refusal::kNoImage, Refusal::kNotListed,  Refusal::kAbsent, Refusal::kLogin,
    Refusal::kOutage,  Refusal::kIncomplete, Refusal::kFailed, Refusal::kLate};
std::string_view refusal_name(Refusal refusal);  // "not-listed"

struct Refused {
  Refusal reason;
  std::string why;  // a sentence for the person
  // At most one of these says what the client gets in place of the mirror's own error:
  std::shared_ptr<origin::Response> response = nullptr;  // the upstream's, with its body unread
  std::string redirect = {};    // to the upstream's storage, which this host cannot reach
  bool should_forward = false;  // the upstream has it, in a form that the mirror cannot use
  Cause cause = Cause::kUnknown;
};

template <typename T>
using Outcome = std::variant<T, Refused>;

// One failed request is no outage, so another one follows after this pause.
inline constexpr Duration kConfirmationPause = std::chrono::milliseconds(100);

struct UpstreamReport {
  std::string kind;  // "registry" or "hub"
  std::string name;
  net::ServiceHealth health;
};

struct UpstreamReply {
  std::unique_ptr<origin::Response> response;  // null if there is a fault
  Fault fault = Fault::kNone;
  std::string why = {};
  std::string redirect = {};  // see Refused
  Cause cause = Cause::kUnknown;

  int status() const { return response ? response->answer().status : 0; }
  // Also if the server reports a failure of its own. A rate limit is none.
  bool is_down() const;
  // There is no response, or one that a later request may not get.
  bool is_unavailable() const;
  // For a reply that is not the wanted file.
  Refused refusal() &&;
};

class Upstream {
 public:
  struct Config {
    std::string kind, name;  // as in UpstreamReport
    std::string url;         // of the server; redirects to other places lead to its storage
    std::string ping_url;    // empty: that of the waiting request
    Duration down_time;      // a server that is silent for this long is down
  };
  struct Options {
    Wait wait = Wait::kFull;
    bool may_redirect = false;  // the client can be sent to the storage
    std::string storage = {};   // set if the request goes straight to this URL of the storage
    // A front end may respond while its backend hangs. So at `due`, the request ends if has_copy().
    Time due = kNever;
    std::function<bool()> has_copy = nullptr;
    std::shared_ptr<origin::Authorizer> anonymous = nullptr;  // for recheck() to repeat it
  };

  Upstream(Config config, std::shared_ptr<origin::Client> client);
  ~Upstream();

  UpstreamReply open(origin::Request request, const Options& options, const std::stop_token& stop);
  // Call regularly; does not block. Pings a failing server now and then, so that its recovery shows
  // without another request.
  void recheck();
  UpstreamReport report() const;

 private:
  struct Pending;
  struct State;
  // Both may release the lock for a while.
  void take_step(Pending& pending, const Options& options, std::unique_lock<std::mutex>& lock,
                 const std::stop_token& stop);
  void check_for_copy(Pending& pending, const Options& options, std::unique_lock<std::mutex>& lock);
  void ping(const std::string& url);

  const std::shared_ptr<State> state_;  // shared with the threads
  net::DiskThread threads_;
};

}  // namespace p2p::images
