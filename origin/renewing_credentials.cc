#include "origin/renewing_credentials.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <utility>

namespace p2p::origin {
namespace {

class RenewingCredentials : public CredentialSource {
 public:
  RenewingCredentials(IssuedCredentials first, CredentialProvider provider,
                      std::function<WallTime()> now)
      : provider_(std::move(provider)), now_(std::move(now)) {
    accept(std::move(first));
  }

  Result<AwsCredentials> get(const std::stop_token& stop) override {
    std::unique_lock lock(mutex_);
    if (!renewed_.wait(lock, stop, [this] { return !is_renewing_ || is_usable(); }))
      return Error{ErrorCode::kInterrupted, "interrupted"};
    if (!is_renewing_ && now_() >= renew_at_) {
      is_renewing_ = true;
      lock.unlock();
      auto issued = provider_(stop);
      lock.lock();
      is_renewing_ = false;
      renewed_.notify_all();
      if (issued) {
        accept(*std::move(issued));
      } else if (stop.stop_requested()) {
        return issued.error();
      } else {
        failure_ = issued.error();
        renew_at_ = now_() + kRenewalPause;
      }
    }
    if (failure_ && !is_usable()) return *failure_;
    // If they only seem to have expired, our clock is wrong. The server decides.
    return current_.credentials;
  }

  void on_expired(const AwsCredentials& rejected) override {
    const std::lock_guard lock(mutex_);
    if (rejected != current_.credentials || rejected == rejected_) return;
    rejected_ = rejected;
    renew_at_ = now_();
  }

 private:
  bool is_usable() const {
    return current_.credentials != rejected_ && (!current_.expiry || now_() < *current_.expiry);
  }

  void accept(IssuedCredentials issued) {
    current_ = std::move(issued);
    failure_.reset();
    const WallTime now = now_();
    if (!is_usable())
      renew_at_ = now + kRenewalPause;
    else if (current_.expiry)
      renew_at_ = *current_.expiry - std::min(kRenewalMargin, (*current_.expiry - now) / 2);
    else
      renew_at_ = WallTime::max();
  }

  const CredentialProvider provider_;
  const std::function<WallTime()> now_;
  std::mutex mutex_;
  std::condition_variable_any renewed_;
  IssuedCredentials current_;
  AwsCredentials rejected_;
  WallTime renew_at_;
  std::optional<Error> failure_;  // of the last renewal
  bool is_renewing_ = false;
};

}  // namespace

WallTime wall_time() {
  return std::chrono::time_point_cast<std::chrono::seconds>(std::chrono::system_clock::now());
}

std::shared_ptr<CredentialSource> renewing_credentials(IssuedCredentials first,
                                                       CredentialProvider provider,
                                                       std::function<WallTime()> now) {
  return std::make_shared<RenewingCredentials>(std::move(first), std::move(provider),
                                               std::move(now));
}

}  // namespace p2p::origin
