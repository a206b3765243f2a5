// Coordinator: runs one `p2p cp`. It has no sockets, threads or clock.
//
// Each participant is a `p2p cp-host` behind a shell: number 0 is the source, the others are hosts.
//
//   1. Call on_timeout() at once, and then every kCoordinatorTick. It calls `start`, which
//      replaces an earlier shell of that participant.
//   2. For each started shell, call on_activity() whenever bytes move, on_ready() once p2p runs
//      there, then on_frame(), and on_closed() at any point.
//   3. When is_finished(), close all shells.
//
// The handlers must not call back.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <vector>

#include "copy/login_queue.h"
#include "copy/messages.h"
#include "copy/round_tracker.h"

namespace p2p::copy {

inline constexpr Duration kCoordinatorTick = std::chrono::milliseconds(100);
inline constexpr Duration kPingInterval = std::chrono::seconds(1);
// In stall timeouts: hosts that respond fail if none of them has got on for this long.
inline constexpr int kStuckTimeouts = 4;
// Hosts that receive nothing for this long cannot get from each other what the source has lost.
inline constexpr Duration kRevisionDelay = std::chrono::seconds(3);

class Coordinator {
 public:
  struct Plan {
    std::vector<std::string> names;  // of the participants
    std::vector<SeedJob> seeds;
    FetchJob fetch;    // without what depends on the source
    Duration timeout;  // for a silent participant; 0: none
    LoginRules logins = {};
    std::shared_ptr<const Bytes> objects = nullptr;  // encoded, for FetchJob::listed
  };
  struct Handlers {
    std::function<void(std::size_t)> start, kill;
    std::function<void(std::size_t, const Frame&)> send;
    std::function<void(std::size_t, const PendingChange&)> on_change;
    // Once for each host, with a Done for each source. An error can follow a success, if a
    // later change of the source fails on that host.
    std::function<void(std::size_t, const Result<std::vector<Done>>&)> on_outcome;
    std::function<void(std::optional<std::size_t> sender, const std::string&)> warn;
    std::function<void(std::size_t, const std::string& reason)> on_left_agent = nullptr;
    // Whether this host is known to be cut off from some others. A host that has received nothing
    // then fails after one timeout without progress.
    std::function<bool()> is_cut_off = [] { return false; };
  };
  struct Totals {
    std::size_t hosts = 0, done = 0, failed = 0;
    std::uint64_t bytes = 0, total = 0;  // of the hosts that have not failed; or of the hashing
    std::size_t slowest = 0;             // the host that lacks most; 0: none
  };

  Coordinator(Plan plan, Handlers handlers, Time now);

  void on_timeout(Time now);
  void on_activity(std::size_t number, Time now);
  void on_ready(std::size_t number, Time now);
  void on_frame(std::size_t number, Frame frame, Time now);
  void on_closed(std::size_t number, const Error& why, LoginFailure login = LoginFailure::kFinal);

  bool is_finished() const;
  // Ends the job; the hosts that were at work get no outcome.
  const std::optional<Error>& source_failure() const { return source_failure_; }
  // Once all are seeded. Of several sources, it has only the sums of bytes and skipped paths, and
  // their number as the name.
  const std::optional<Seeding>& source() const { return source_; }
  Totals totals() const;

 private:
  enum class State { kQueued, kStarting, kReady, kClosed };
  struct Member {
    State state = State::kQueued;
    Time heard = {};
    bool is_done = false, has_failed = false, is_tunnelled = false;
    bool has_outcome = false;
    std::size_t complete_sources = 0;
    Progress progress = {};
    std::set<std::uint32_t> streams = {};  // of its tunnel
  };

  void start_more(Time now);
  void send_jobs(std::size_t number, Time now);
  void send_job(std::size_t number, RoundTracker& source, Time now);
  void begin_copy(Time now);
  void advance_rounds(Time now);
  void on_later_offer(const Seeding& offer, Time now);
  Result<std::vector<Done>> outcome_of(std::size_t host) const;
  void finish(std::size_t number);
  void forward(std::size_t number, Frame frame);
  void send(std::size_t number, const Frame& frame);
  void on_message(std::size_t number, const Seeding& seeding, Time now);
  void on_message(std::size_t number, const Vanished& vanished, Time now);
  void on_message(std::size_t number, const Stale& stale, Time now);
  void on_message(std::size_t number, const Shrunk& shrunk, Time now);
  void on_message(std::size_t number, const Copies& copies, Time now);
  void on_message(std::size_t number, const Kept& kept, Time now);
  void on_message(std::size_t number, const Progress& progress, Time now);
  void on_message(std::size_t number, const Listening& listening, Time now);
  void on_message(std::size_t number, const LeftAgent& left, Time now);
  void on_message(std::size_t number, const Moved& moved, Time now);
  void on_message(std::size_t number, const Probed& probed, Time now);
  void on_message(std::size_t number, const PendingChange& change, Time now);
  void on_message(std::size_t number, const Marker& marker, Time now);
  void on_message(std::size_t number, const Done& done, Time now);
  void on_message(std::size_t number, const Warning& warning, Time now);
  void on_message(std::size_t number, const Failed& failed, Time now);

  Plan plan_;
  const Handlers handlers_;
  std::vector<Member> members_;
  LoginQueue logins_{members_.size(), plan_.logins};
  std::size_t ended_ = 0, unreadable_sources_ = 0;
  std::vector<std::string> vanished_sources_;
  Time now_;
  std::vector<RoundTracker> seeded_;
  std::map<std::string, decltype(FetchJob::namesakes)> namesakes_;  // by the sources' names
  std::optional<Seeding> source_;
  std::optional<Moved> moved_;  // overrides the addresses of earlier offers
  std::optional<Error> source_failure_;
  Time next_ping_, progressed_, received_;
  // For a warning, each host tests whether it reaches the first.
  std::optional<std::pair<std::size_t, Listening>> first_;
  std::set<std::size_t> probing_;
  bool has_warned_ = false;
};

}  // namespace p2p::copy
