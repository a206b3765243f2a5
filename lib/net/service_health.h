// ServiceHealth: whether a remote service (a tracker, a member, a registry) works, for the log,
// `p2p status` and the metrics. It logs the start of an outage, reminders, and the recovery.
// Not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/time.h"
#include "net/log.h"

namespace p2p::net {

class ServiceHealth {
 public:
  enum class State { kUnknown, kUp, kDown };
  using Log = std::function<void(LogLevel, const std::string&)>;

  // Between two warnings about one outage.
  static constexpr Duration kReminderInterval = std::chrono::minutes(10);
  // Between any two warnings, so that a flapping service does not flood the log.
  static constexpr Duration kMinWarningGap = std::chrono::seconds(30);
  // Longer reasons are cut, since they may quote the service.
  static constexpr std::size_t kMaxReasonBytes = 1000;

  // `name` starts each message: "tracker a.example:7000". `log` replaces the process's log.
  explicit ServiceHealth(std::string name, Log log = write_log);

  void on_success(Time now);
  // There is no timer: a reminder is logged by the first failure after it is due.
  void on_failure(std::string_view reason, Time now);

  State state() const { return state_; }
  bool is_down() const { return state_ == State::kDown; }
  // "unknown", "up" or "down".
  const char* state_name() const;
  // The reason of the last failure, without secrets. Empty unless the service is down.
  const std::string& reason() const { return reason_; }
  // "NAME is failing: REASON". Empty unless the service is down.
  std::string warning() const;
  Duration down_for(Time now) const { return is_down() ? now - down_since_ : Duration::zero(); }
  std::uint64_t failures() const { return failures_; }  // never reset

 private:
  std::string name_;
  Log log_;
  State state_ = State::kUnknown;
  std::string reason_;
  Time down_since_;
  std::optional<Time> warned_at_;
  bool outage_logged_ = false;
  std::uint64_t failures_ = 0;
};

// By address: why the service is down, an empty string if it is up, nothing if that is not known.
using ServiceChecks = std::map<std::string, std::optional<std::string>>;

class ServiceTable {
 public:
  // `kind` precedes the address in messages: "tracker".
  explicit ServiceTable(std::string kind) : kind_(std::move(kind)) {}

  // Call regularly. A service without a result keeps its state; one that is not listed is removed.
  void update(const ServiceChecks& checks, Time now);
  void remove(const std::string& address) { services_.erase(address); }
  const std::map<std::string, ServiceHealth>& services() const { return services_; }

 private:
  std::string kind_;
  std::map<std::string, ServiceHealth> services_;
};

}  // namespace p2p::net
