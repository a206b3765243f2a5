// NamePoller: reads the hosts' reports from all owners of a name, and sends them records. It opens
// a new session when owners are missing, since other members may own the name by then.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "net/service_health.h"
#include "release/name_session.h"
#include "release/records.h"
#include "release/rollout_observer.h"

namespace p2p::release {

struct PollerEvents {
  // Every verified record that differs from the known one, whatever its rank.
  std::function<void(const VerifiedRecord&)> on_record;
  std::function<void(const HostReport&, const ReportLease&)> on_report;
  // kUnreachable if no owner has responded for the timeout. It may destroy the poller.
  std::function<void(const Result<OwnersPoll>&)> on_poll_end;
};

class NamePoller {
 public:
  struct Timeouts {
    Duration response, refusal = kKeyReloadTime;
  };
  NamePoller(net::Loop& loop, OpenSession open, SessionRequest request, Timeouts timeouts,
             PollerEvents events);
  ~NamePoller();

  void poll(FleetView::Scope scope);
  void publish(const SignedRecord& record);
  // The record with the highest rank.
  const std::optional<SignedRecord>& known() const { return request_.known; }
  OwnerStatus status() const { return session_->status(); }

 private:
  void open();
  void check();

  net::Loop& loop_;
  OpenSession open_;
  SessionRequest request_;
  Timeouts timeouts_;
  PollerEvents events_;
  std::unique_ptr<NameSession> session_;
  Time opened_at_, deadline_;
  std::size_t members_ = 0;
  bool misses_owners_ = false;
  bool was_accepted_ = false;  // a poll has succeeded, so an earlier refusal means nothing
  std::optional<OwnersPoll> ended_;
  net::Timer timer_;
};

// RolloutWatch: polls the owners of a name for a RolloutObserver. While it lives, owners that
// restart get the record again.
class RolloutWatch {
 public:
  // `on_progress` runs after each poll, and may destroy the watch. Polls are at least `interval`
  // apart.
  RolloutWatch(net::Loop& loop, OpenSession open, const NameLink& link,
               const VerifiedRecord& record, const Release& release, Duration interval,
               std::function<void(const RolloutProgress&)> on_progress);

 private:
  void on_poll_end(const Result<OwnersPoll>& poll);

  Duration interval_;
  std::function<void(const RolloutProgress&)> on_progress_;
  RolloutObserver observer_;
  net::ServiceHealth health_;
  NamePoller poller_;
  net::Timer timer_;
};

}  // namespace p2p::release
