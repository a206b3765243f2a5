// Holder: an agent's side of replication, without I/O. It stores the requests that planners send
// it, keeps the copies that they order, and reports both to every planner.
//
//   StartCopy   respond with on_complete() or on_failed(); on_damaged() if it is complete no more
//   DropCopy    the data becomes an ordinary cache entry
//   Purge       evict the data, or respond with on_kept() why it stays for now
//   Refusal     log that a version lacks its signature
//   Save        write stored() to disk, and respond with on_saved()
//
// A change is reported after the attempt to save it. A copy that was once complete is dropped only
// when its request is withdrawn, or when all connected planners have released it, and never for a
// failure. Without a planner nothing changes.
//
// A planner may count on a host that has just died. So a complete copy is dropped only after the
// releases have stood for longer than planners need to notice that.
#pragma once

#include <deque>
#include <map>
#include <set>
#include <string>
#include <variant>

#include "base/backoff.h"
#include "replica/authority.h"
#include "replica/holder_file.h"
#include "replica/placement.h"
#include "replica/stream.h"

namespace p2p::replica {

// Copies that are fetched at once. Urgent ones have a limit of their own.
inline constexpr std::size_t kRepairsAtOnce = 4;
inline constexpr std::size_t kUrgentCopiesAtOnce = 16;
inline constexpr std::size_t kChecksAtOnce = 2;
inline constexpr Duration kSaveRetry = std::chrono::seconds(10);
// A host that first hears of a request after its expiry may have the wrong time. It agrees after
// the request's lifetime, or after this many seconds.
inline constexpr std::int64_t kMaxExpiryDoubt = std::int64_t{24} * 3600;
// After a failure, the host is not chosen for the request again for this long.
inline constexpr Duration kFirstCopyRetry = std::chrono::minutes(1);
inline constexpr Duration kLastCopyRetry = std::chrono::minutes(10);

struct HostClock {
  std::int64_t unix_time = 0;
  std::int64_t uptime = 0;  // seconds that agents have run with this store; nobody can set it
};

// Replaces an earlier StartCopy of the same id.
struct StartCopy {
  RequestPtr request;
  bool is_urgent = false;
  // If set, each stored item needs a rehash that has begun after this time.
  std::optional<Time> verifies_after = std::nullopt;
};
struct DropCopy {
  RequestId id;
};
struct Purge {
  RequestPtr request;
};
struct Refusal {
  RequestPtr request;
};
struct Save {};
using HolderAction = std::variant<StartCopy, DropCopy, Purge, Refusal, Save>;

class Holder : public Client {
 public:
  // The first actions start all held copies.
  Holder(Hello hello, const HolderState& stored, Time now, HostClock clock = {});

  void on_connected(SessionId session, Time now) override;
  void on_message(SessionId session, const Message& message, Time now) override;
  void on_closed(SessionId session, Time now) override;
  std::optional<Message> poll(SessionId session) override;
  Time next_timeout() const override;
  void on_timeout(Time now) override;

  // With less space, the planners move copies away.
  void set_space(std::uint64_t space);
  void set_draining(bool is_draining);
  // The agent is about to exit. It should go on serving until handover() has nothing moving.
  void set_stopping();
  void set_health(const Health& health);
  // Call it regularly.
  void set_clock(HostClock clock);
  void on_kept(const RequestId& id, const std::string& why);
  void on_complete(const RequestId& id);
  void on_damaged(const RequestId& id);
  void on_failed(const RequestId& id, const Error& why, Time now);
  void on_saved(const Status& saved, Time now);
  std::optional<HolderAction> poll_action();

  HolderState stored() const;
  // Null if this host does not store it.
  RequestPtr request(const RequestId& id) const;
  std::uint64_t space() const { return space_; }
  Role role() const { return hello_.role; }
  bool is_draining() const { return is_draining_; }
  // While it drains, it may be switched off once nothing remains. While it stops, the result is
  // empty until it has a planner, and all have responded.
  std::optional<Handover> handover() const;
  const Footprint& footprint() const { return footprint_; }
  // Not for CopyState::kNone.
  std::size_t count(CopyState state) const;
  bool has_unsaved_changes() const { return !unsaved_.empty() || saving_since_.has_value(); }

 private:
  // The copies that are being fetched, of one urgency.
  struct FetchQueue {
    std::set<std::pair<std::uint32_t, RequestId>> waiting;  // by Slot::rank()
    std::size_t running = 0;
  };
  struct Slot {
    RequestPtr request;
    CopyState state = CopyState::kNone;
    std::string problem = {};
    bool is_started = false, is_urgent = false;
    bool is_checking = false;  // a complete copy is examined before a new version is reported
    bool has_data = false;     // it was complete, or may have been before a restart
    bool has_expired = false;
    std::int64_t expires_at_uptime = 0;
    std::uint32_t complete_elsewhere = 0;
    Backoff retry{kFirstCopyRetry, kLastCopyRetry};
    Time retry_at = kNever;
    Time check_ordered = {};

    // Repairs go by how few copies are left. Those with none come last, as their search may be in
    // vain.
    std::uint32_t rank() const { return complete_elsewhere == 0 ? UINT32_MAX : complete_elsewhere; }
    bool is_held() const { return has_data || state == CopyState::kFetching; }
  };
  struct Session {
    bool owes_hello = true, owes_synced = true, owes_health = true, owes_ping = false;
    std::set<RequestId> unreported = {};
    std::set<RequestId> awaiting_check = {}, verified = {};
    std::optional<Pong> pong = std::nullopt;
    std::int64_t clock_lag = 0;  // seconds that the planner's clock is behind
    std::map<RequestId, Time> released = {};
    std::map<RequestId, std::uint64_t> refused = {};  // the last such version
  };

  void update_hello();
  void watch_expiry(Slot& slot, std::optional<std::int64_t> at_uptime = std::nullopt);
  StartCopy start_of(const Slot& slot) const;
  void on_order(Session& session, const Order& order, Time now);
  bool refuses(Session& session, const RequestPtr& request);
  Slot& merge(const RequestPtr& request, Time now);
  void hold(Slot& slot, Time now);
  // A slot leaves its FetchQueue before its state, urgency, rank or `is_started` changes.
  void dequeue(const Slot& slot);
  void enqueue(const Slot& slot);
  void set_started(Slot& slot, bool is_started);
  void set_state(Slot& slot, CopyState state);
  void fail(Slot& slot, const Error& why, Time now);
  void drop_if_released(const RequestId& id);
  void report(const RequestId& id);
  std::optional<StartCopy> next_start();

  Hello hello_;
  const Authority authority_{hello_.operators};
  Health health_;
  HostClock clock_;
  std::uint64_t space_;
  bool is_draining_;
  std::map<RequestId, Slot> slots_;
  std::map<SessionId, Session> sessions_;
  Footprint footprint_;
  std::map<CopyState, std::size_t> counts_;  // without kNone
  FetchQueue urgent_, repairs_;
  std::set<std::pair<std::int64_t, RequestId>> expiring_;  // by uptime
  std::set<RequestId> unchecked_, checking_;               // copies to rehash: waiting and running
  std::set<RequestId> unsaved_, saving_, unwritten_;       // the last: their Save has failed
  std::set<std::pair<Time, RequestId>> retries_;
  std::set<std::pair<std::uint64_t, RequestId>> withdrawals_;  // by version
  Time now_, next_ping_, save_retry_at_ = kNever;
  std::optional<Time> saving_since_;
  std::deque<HolderAction> actions_;
};

}  // namespace p2p::replica
