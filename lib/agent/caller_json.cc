#include "agent/caller_json.h"

#include <utility>

#include "net/log.h"

namespace p2p::agent {
namespace {

constexpr Duration kCredentialCheck = std::chrono::seconds(1);

}  // namespace

Result<origin::Credentials> RelayedCredentials::get(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  changed_.wait_for(lock, stop, kRenewalTimeout, [this] { return !is_renewing_; });
  is_renewing_ = false;
  return credentials_;
}

void RelayedCredentials::on_expired(const origin::Credentials& rejected) {
  const std::lock_guard lock(mutex_);
  if (rejected == credentials_ && request_renewal_ && !std::exchange(is_renewing_, true))
    request_renewal_();
}

void RelayedCredentials::set_renewal(std::function<void()> request) {
  const std::lock_guard lock(mutex_);
  request_renewal_ = std::move(request);
}

void RelayedCredentials::set(origin::Credentials credentials) {
  const std::lock_guard lock(mutex_);
  credentials_ = std::move(credentials);
  is_renewing_ = false;
  changed_.notify_all();
}

CredentialRelay::CredentialRelay(net::Loop& loop, std::shared_ptr<origin::CredentialSource> source,
                                 OnChange on_change)
    : loop_(loop), source_(std::move(source)), on_change_(std::move(on_change)) {
  poll();
}

// The agent holds back all requests until the report, and a denied object must not stall them.
void CredentialRelay::on_expired() {
  rejected_ = last_;
  if (!is_polling_) timer_.arm(net::Loop::now());
}

void CredentialRelay::poll() {
  is_polling_ = true;
  const auto rejected = std::exchange(rejected_, std::nullopt);
  run_job(
      loop_,
      [source = source_, rejected, stop = stop_.get_token()] {
        if (rejected) source->on_expired(*rejected);
        return source->get(stop);
      },
      jobs_.guard([this, rejected, report = on_change_](const Result<origin::Credentials>& now) {
        is_polling_ = false;
        timer_.arm(net::Loop::now() + (rejected_ ? Duration::zero() : kCredentialCheck));
        // After a failed renewal the last credentials may still work.
        if (!now && rejected) {
          net::log_warn(now.error().message);
          return report(*rejected);
        }
        if (now ? std::exchange(last_, *now) != *now || rejected : !last_) report(now);
      }));
}

}  // namespace p2p::agent
