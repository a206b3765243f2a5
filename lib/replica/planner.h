// Planner: decides which agents keep which copies. Every tracker with a cluster key has one, and
// every agent or node that is a gossip member. It does no I/O.
//
//   1. Call on_message() and on_closed() for the sessions, and on_timeout() when it is due.
//   2. After each call, take_ready() names the sessions for which poll() has new messages.
//   3. When changes() has risen, save requests(). Pass them to the next planner's constructor.
//
// Planners do not talk to each other. They agree because they get the same reports and choose by
// rendezvous hashing. If they disagree, there are more copies: a holder keeps a copy until all its
// planners have released it.
//
// - A complete copy is released only when the wanted copies elsewhere have just been rehashed.
// - The copies of a host that is down count for its grace time, which shrinks as copies go.
// - A request that is learnt from a host, as after a restart, is left alone for that grace time,
//   unless its last copy is at stake.
// - A request expires only when most hosts that store it agree.
// - A purge goes to every agent, whenever it connects.
// - Besides its holders, witnesses store each request and each withdrawal, and report it again.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "replica/authority.h"
#include "replica/ledger.h"
#include "tracker/announcer.h"

namespace p2p::replica {

inline constexpr std::size_t kMaxHosts = 20'000;
// Hosts that are up and store a request, holders included.
inline constexpr std::size_t kWitnesses = 5;
// Agents reconnect within tracker::kLastRetry.
inline constexpr Duration kAgentReturnTime = tracker::kLastRetry + std::chrono::seconds(2);
// Agents find a member that has become a planner within this time.
inline constexpr Duration kHandoverTime = std::chrono::seconds(3);
inline constexpr std::size_t kRequestsInPage = 64;
// The bytes that other hosts rehash for one that stops. More would not finish before it exits.
inline constexpr std::uint64_t kMaxCheckedAtStop = std::uint64_t{1} << 30;
// Hosts whose grace time is over stay in the list of hosts for this long.
inline constexpr Duration kGoneHostLife = std::chrono::hours(24);
inline constexpr std::size_t kMaxGoneHosts = 1000;

struct Clock {
  Time now;
  std::uint64_t unix_ms = 0;  // for versions and expiry only
  std::int64_t unix_time() const { return static_cast<std::int64_t>(unix_ms / 1000); }
};

class Planner {
 public:
  // Gets each lost copy, expiry, withdrawal, purge and refusal.
  using Log = std::function<void(bool is_loss, const std::string& text)>;

  explicit Planner(Clock clock, const std::vector<RequestPtr>& saved = {}, Log log = nullptr,
                   Operators operators = {});
  // Merges requests from a file that has only now been read.
  void restore(const std::vector<RequestPtr>& saved);

  // After an error the session is closed.
  Status on_message(SessionId session, const Message& message, Clock clock);
  // `is_farewell`: the other side has ended the stream, as an agent does when it changes its key or
  // its planners.
  void on_closed(SessionId session, Clock clock, bool is_farewell = false);
  Time next_timeout() const;
  void on_timeout(Clock clock);

  std::set<SessionId> take_ready() { return std::exchange(ready_, {}); }
  std::optional<Message> poll(SessionId session);

  std::uint64_t changes() const { return changes_; }
  std::vector<RequestPtr> requests() const;

  Overview overview() const;
  std::vector<HostRow> hosts() const;
  std::size_t request_count() const { return ledger_.entries.size() - withdrawals_.size(); }
  // The requests with fewer complete copies than wanted.
  const std::set<RequestId>& short_requests() const { return short_; }
  const Ledger& ledger() const { return ledger_; }
  const Authority& authority() const { return authority_; }

 private:
  struct Session {
    std::optional<HostNumber> host;
    std::deque<Message> replies;
    bool owes_pong = false;
  };
  struct GoneHost {
    HostRow row;
    Time heard;
  };

  void advance(Clock clock);
  Status handle(SessionId id, Session& session, const Message& message);
  Status on_hello(SessionId id, Session& session, const Hello& hello);
  void on_report(HostNumber number, const Report& report);
  void on_synced(HostNumber number);
  Status on_submit(const Submit& submit);
  void on_query(Session& session, const Query& query);

  void check_last_copies(HostNumber stopping);
  DownHosts down_hosts_for(const Request& request) const;
  void retire(Session& session, const Query& query);
  Pong pong_for(HostNumber number);

  void set_session(Host& host, std::optional<SessionId> session, const Hello& hello);
  void set_up(HostNumber number, bool is_up);
  void find_excess(Host& host);
  void check_hosts();
  void remove_host(HostNumber number, HostRow::State state);
  void hold(Entry& entry, Duration grace);
  bool is_settled() const;
  const Operators& known_operators() const;

  // Returns the entry of the request's id, with the version that counts.
  // `by` names the origin of a change, for the log.
  Entry& merge(const RequestPtr& request, const std::string& by);
  void log_refusal(const Request& request, const std::string& by) const;
  void log_loss(const Entry& entry, HostNumber number, const std::string& why) const;
  void forget_old_withdrawals();
  void set_state(Entry& entry, HostNumber number, CopyState state);
  void remove_copy(Entry& entry, HostNumber number);
  void order(Entry& entry, HostNumber number, std::optional<Verdict> verdict = std::nullopt);

  void order_check(Entry& entry, HostNumber number);

  void plan_if_outdated(Entry& entry);
  void plan(Entry& entry);
  void expire(Entry& entry);
  void release_surplus(Entry& entry, const std::vector<Candidate>& targets);
  // Returns whether more hosts or more space could improve the result.
  bool place(Entry& entry);
  // Returns whether witnesses are still missing.
  bool add_witnesses(Entry& entry);

  Clock clock_;
  const Time started_;
  const Authority authority_;
  Log log_;
  std::uint64_t changes_ = 0;
  Time active_since_;  // of the first session, or of the first host after there was none
  Time next_check_;
  Ledger ledger_;
  std::map<SessionId, Session> sessions_;
  std::multimap<PeerId, HostNumber> numbers_;
  HostNumber next_host_ = 0;
  std::map<PeerId, GoneHost> gone_;
  std::size_t hosts_up_ = 0, hosts_expected_ = 0;  // in the role kHolder
  std::size_t hosts_connected_ = 0;                // in any role but kCache
  Zones zones_;                                    // of the hosts that are up and offer space
  std::set<RequestId> dirty_, improvable_, short_, purges_;
  // In a small cluster these are all requests, so only a new host makes them due again.
  std::set<RequestId> lacking_witnesses_;
  bool has_new_space_ = false;
  std::set<std::pair<Time, RequestId>> wakeups_;
  std::set<std::pair<std::int64_t, RequestId>> expiries_;
  std::set<std::pair<std::uint64_t, RequestId>> withdrawals_;  // by version
  std::set<SessionId> ready_;
};

}  // namespace p2p::replica
