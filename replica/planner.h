// Planner: decides which agents keep which copies. Every tracker with a cluster key has one, and
// every agent or node that is a gossip member. It does no I/O, and stores nothing on disk.
//
//   1. Call on_message() and on_closed() for the sessions, and on_timeout() when it is due.
//   2. After each call, take_ready() names the sessions for which poll() has new messages.
//
// Planners do not talk to each other. They agree because they get the same reports and choose by
// rendezvous hashing. If they disagree, there are more copies: a holder keeps a copy until all its
// planners have released it.
//
// - A complete copy is released only when all the wanted copies are complete elsewhere.
// - The copies of a host that is down count until its grace time is over.
// - A request that is learnt from a host, as after a restart, is left alone for that grace time.
// - Besides its holders, witnesses store each request and each withdrawal, and report it again.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "replica/ledger.h"

namespace p2p::replica {

inline constexpr std::size_t kMaxHosts = 20'000;
// Hosts that are up and store a request, holders included.
inline constexpr std::size_t kWitnesses = 5;
// Agents reconnect within tracker::kLastRetry.
inline constexpr Duration kReconnectTime = std::chrono::seconds(22);
// Agents find a member that has become a planner within this time.
inline constexpr Duration kHandoverTime = std::chrono::seconds(3);
inline constexpr std::size_t kRequestsInPage = 64;

struct Clock {
  Time now;
  std::uint64_t unix_ms = 0;  // for versions and expiry only
};

class Planner {
 public:
  explicit Planner(Clock clock);

  // After an error the session is closed.
  Status on_message(SessionId session, const Message& message, Clock clock);
  void on_closed(SessionId session, Clock clock);
  Time next_timeout() const;
  void on_timeout(Clock clock);

  std::set<SessionId> take_ready() { return std::exchange(ready_, {}); }
  std::optional<Message> poll(SessionId session);

  Overview overview() const;
  std::size_t request_count() const { return ledger_.entries.size() - withdrawals_.size(); }
  // The requests with fewer complete copies than wanted.
  const std::set<RequestId>& short_requests() const { return short_; }
  const Ledger& ledger() const { return ledger_; }

 private:
  struct Session {
    std::optional<HostNumber> host;
    std::deque<Message> replies;
    bool owes_pong = false;
  };

  void advance(Clock clock);
  Status handle(SessionId id, Session& session, const Message& message);
  Status on_hello(SessionId id, Session& session, const Hello& hello);
  void on_report(HostNumber number, const Report& report);
  void on_synced(HostNumber number);
  Status on_submit(const Submit& submit);
  void on_query(Session& session, const Query& query);

  void set_up(HostNumber number, bool is_up);
  void find_excess(Host& host);
  void check_hosts();
  void hold(Entry& entry, Duration grace);
  bool is_settled() const;

  // Returns the entry of the request's id, with the newer of the two versions.
  Entry& merge(const RequestPtr& request);
  void forget_old_withdrawals();
  void set_state(Entry& entry, HostNumber number, CopyState state);
  void remove_copy(Entry& entry, HostNumber number);
  void order(Entry& entry, HostNumber number, std::optional<Verdict> verdict = std::nullopt);

  void plan(Entry& entry);
  // These return whether more hosts or more room could improve the result.
  bool place(Entry& entry);
  bool add_witnesses(Entry& entry);

  Clock clock_;
  const Time started_;
  Time active_since_;  // of the first session, or of the first host after there was none
  Time next_check_;
  Ledger ledger_;
  std::map<SessionId, Session> sessions_;
  std::multimap<PeerId, HostNumber> numbers_;
  HostNumber next_host_ = 0;
  std::size_t hosts_up_ = 0, hosts_connected_ = 0, hosts_expected_ = 0;
  Zones zones_;  // of the hosts that are up and offer space
  std::set<RequestId> dirty_, improvable_, short_;
  bool has_new_room_ = false;
  std::set<std::pair<Time, RequestId>> holds_;
  std::set<std::pair<std::int64_t, RequestId>> expiries_;
  std::set<std::pair<std::uint64_t, RequestId>> withdrawals_;  // by version
  std::set<SessionId> ready_;
};

}  // namespace p2p::replica
