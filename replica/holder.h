// Holder: an agent's side of replication, without I/O. It stores the requests that planners send
// it, keeps the copies that they order, and reports both to every planner.
//
//   StartCopy   respond with on_complete() or on_failed(); on_damaged() if it is complete no more
//   DropCopy    the data becomes an ordinary cache entry
//   Purge       evict the data, unless it is pinned or in use
//   Save        write stored() to disk, and respond with on_saved()
//
// Nothing is reported before it is on disk. A copy is dropped when its request is withdrawn, or
// when all connected planners have released it. Without a planner nothing changes.
//
// A planner may count on a host that has just died. So a complete copy is dropped only after the
// releases have stood for longer than planners need to notice that.
#pragma once

#include <deque>
#include <map>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "replica/client.h"
#include "replica/footprint.h"

namespace p2p::replica {

// Copies that are fetched at once. Urgent ones have a limit of their own.
inline constexpr std::size_t kRepairsAtOnce = 4;
inline constexpr std::size_t kUrgentCopiesAtOnce = 16;
// After a failure, the host is not chosen for the request again for this long.
inline constexpr Duration kFirstCopyRetry = std::chrono::minutes(1);
inline constexpr Duration kLastCopyRetry = std::chrono::minutes(10);

struct StoredRequest {
  RequestPtr request;
  bool is_held = false;
};

// Replaces an earlier StartCopy of the same id.
struct StartCopy {
  RequestPtr request;
  bool is_urgent = false;
};
struct DropCopy {
  RequestId id;
};
struct Purge {
  RequestPtr request;
};
struct Save {};
using HolderAction = std::variant<StartCopy, DropCopy, Purge, Save>;

class Holder : public Client {
 public:
  // The first actions start all held copies.
  Holder(Hello hello, const std::vector<StoredRequest>& stored, Time now);

  void on_connected(SessionId session, Time now) override;
  void on_message(SessionId session, const Message& message, Time now) override;
  void on_closed(SessionId session, Time now) override;
  std::optional<Message> poll(SessionId session) override;
  Time next_timeout() const override;
  void on_timeout(Time now) override;

  // With less space, the planners move copies away.
  void set_space(std::uint64_t space);
  void on_complete(const RequestId& id);
  void on_damaged(const RequestId& id);
  void on_failed(const RequestId& id, const Error& why, Time now);
  void on_saved(const Status& saved, Time now);
  std::optional<HolderAction> poll_action();

  std::vector<StoredRequest> stored() const;
  std::uint64_t space() const { return hello_.space; }
  const Footprint& footprint() const { return footprint_; }
  std::size_t count(CopyState state) const;
  bool has_unsaved_changes() const { return !unsaved_.empty() || saving_since_.has_value(); }

 private:
  struct Slot {
    RequestPtr request;
    CopyState state = CopyState::kNone;
    std::string problem = {};
    bool is_started = false, is_urgent = false;
    bool is_checking = false;  // a complete copy is examined before a new version is reported
    std::uint32_t complete_elsewhere = 0;
    Duration retry = kFirstCopyRetry;
    Time retry_at = kNever;

    bool is_held() const { return state == CopyState::kFetching || state == CopyState::kComplete; }
  };
  struct Session {
    bool owes_hello = true, owes_synced = true, owes_ping = false;
    std::set<RequestId> unreported = {};
    std::map<RequestId, Time> released = {};
  };

  void on_order(Session& session, const Order& order, Time now);
  Slot& merge(const RequestPtr& request, Time now);
  void hold(Slot& slot, Time now);
  void set_state(Slot& slot, CopyState state);
  void fail(Slot& slot, const Error& why, Time now);
  void drop_if_released(const RequestId& id);
  void report(const RequestId& id);
  std::optional<StartCopy> next_start();

  Hello hello_;
  std::map<RequestId, Slot> slots_;
  std::map<SessionId, Session> sessions_;
  Footprint footprint_;
  std::set<RequestId> fetching_, unsaved_, saving_;
  std::set<std::pair<Time, RequestId>> retries_;
  std::set<std::pair<std::uint64_t, RequestId>> withdrawals_;  // by version
  Time now_, next_ping_;
  std::optional<Time> saving_since_;
  std::deque<HolderAction> actions_;
};

}  // namespace p2p::replica
