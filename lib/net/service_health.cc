#include "net/service_health.h"

#include "absl/strings/str_cat.h"
#include "base/redact.h"
#include "base/units.h"

namespace p2p::net {

ServiceHealth::ServiceHealth(std::string name, Log log)
    : name_(std::move(name)), log_(std::move(log)) {}

void ServiceHealth::on_success(Time now) {
  if (std::exchange(outage_logged_, false))
    log_(LogLevel::kInfo, name_ + " has recovered after " + format_duration(down_for(now)));
  state_ = State::kUp;
  reason_.clear();
}

void ServiceHealth::on_failure(std::string_view reason, Time now) {
  ++failures_;
  if (!is_down()) down_since_ = now;
  state_ = State::kDown;
  reason_ = redact_secrets(reason).substr(0, kMaxReasonBytes);
  if (warned_at_ && now - *warned_at_ < (outage_logged_ ? kReminderInterval : kMinWarningGap))
    return;
  warned_at_ = now;
  if (!std::exchange(outage_logged_, true)) return log_(LogLevel::kWarn, warning());
  log_(LogLevel::kWarn,
       name_ + " is still failing after " + format_duration(down_for(now)) + ": " + reason_);
}

const char* ServiceHealth::state_name() const {
  if (state_ == State::kUnknown) return "unknown";
  return is_down() ? "down" : "up";
}

std::string ServiceHealth::warning() const {
  return is_down() ? name_ + " is failing: " + reason_ : "";
}

void ServiceTable::update(const ServiceChecks& checks, Time now) {
  std::erase_if(services_, [&](const auto& service) { return !checks.contains(service.first); });
  for (const auto& [address, problem] : checks) {
    ServiceHealth& health =
        services_.try_emplace(address, absl::StrCat(kind_, " ", address)).first->second;
    if (problem) problem->empty() ? health.on_success(now) : health.on_failure(*problem, now);
  }
}

}  // namespace p2p::net
