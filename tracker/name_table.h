// NameTable: the latest record of each name that an owner was told of (crypto/signed_record.h), and
// who is connected to hear of the next.
//
// Who follows a name sends its record with every announce, so that an owner that has forgotten it,
// or never heard it, has it from the first follower that comes.
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "base/bytes.h"
#include "base/endpoint.h"
#include "base/id.h"
#include "base/time.h"
#include "crypto/signed_record.h"
#include "tracker/messages.h"
#include "tracker/peer_table.h"
#include "tracker/rollout_board.h"

namespace p2p::tracker {

inline constexpr std::size_t kMaxNames = 10'000;
// Of these that one address was the first to follow; of IPv6, a network.
inline constexpr std::size_t kMaxNamesOfAddress = 1000;
// Of a name that nobody follows, since somebody last spoke of it.
inline constexpr Duration kNameLife = std::chrono::hours(24 * 30);
// Reports of a name; TableLimits has the totals. The oldest free space, since a restarted follower
// leaves its report behind, and a running one repeats it with each announce.
inline constexpr std::size_t kMaxReportsOfName = 20'000;
inline constexpr Duration kReportLife = std::chrono::hours(24);
// Followers may claim any release number. A NameView has those with the most hosts.
inline constexpr std::size_t kMaxShownReleases = 64;
inline constexpr std::size_t kMaxShownProblems = 20;

// How the followers of a name stand, as far as they tell a tracker that holds the cluster's key.
struct NameView {
  SwarmId name;
  std::string shown_name;
  std::size_t hosts = 0;  // that are connected, and tell
  struct Hosts {
    // That are to have it, in each state (tracker/follower_state.h).
    std::map<std::uint8_t, std::size_t> states;
    std::size_t others = 0;  // that run it, and are to have another
  };
  std::map<std::uint64_t, Hosts> releases;

  // The rest is about the newest release.
  std::uint64_t newest = 0;
  std::optional<ShownRollout> rollout = {};  // merged from those of its hosts
  std::size_t failed = 0, behind = 0;
  Duration stalled{};  // for how long no host has moved on, beyond the bake time
  struct Problem {
    std::string host, why;
  };
  std::vector<Problem> problems = {};  // of hosts that have failed, are forked, or hold it up
  bool is_halted = false;              // some of these hosts, without evidence against the release
};

// A ReportsRequest after this id asks how long the owner has been running.
PeerId uptime_cursor();
std::optional<Duration> uptime_in(const Reports& response);

class NameTable {
 public:
  enum class Heard {
    kNothing,  // nothing that is not known, or older
    kNews,     // it is the latest record now
    kFalse,    // nobody who may speak for the name has said it
    kFull,     // there are too many names that somebody follows, or of this address
  };

  explicit NameTable(const TableLimits& limits = {}, Time now = {})
      : limits_(limits), started_(now) {}

  // The connection follows the name from now on. `signed_record`: the last that it knows; empty:
  // none. `founder`: whose name it is to count as where nobody follows it yet; nothing: nobody's.
  Heard hear(const SwarmId& name, ByteView signed_record, ConnectionId from,
             const std::optional<IpAddress>& founder, Time now);
  // The same of a record that nobody who is connected has said. Of a name that is not known:
  // nothing.
  Heard hear_stored(const SwarmId& name, ByteView signed_record, Time now);
  void leave(const SwarmId& name, ConnectionId connection, const PeerId& follower);

  // How a follower stands: the last that it said, also when it has gone.
  // `source`: the network whose limit it counts against, if any.
  void report(const SwarmId& name, const PeerId& follower, const FollowerReport& report,
              const std::optional<IpAddress>& source, Time now,
              std::optional<ConnectionId> from = {});
  void on_publisher(const SwarmId& name) { names_.at(name).board.on_publisher(); }
  // Of those that were heard within kReportLife.
  Reports reports(const ReportsRequest& request, Time now, const PeerId& asker = {}) const;

  struct Retired {
    std::uint32_t removed = 0, connected = 0;
  };
  // Removes the reports of the followers on this host that are no longer connected.
  Retired retire(const std::string& host, Time now);

  // Adds a name from an earlier run. False if the record is invalid, or the name is known.
  bool restore(ByteView signed_record, RolloutBoard::Outcome outcome, Time now);
  const RolloutBoard::Outcome& outcome(const SwarmId& name) const {
    return names_.at(name).board.outcome();
  }
  // Rises with each new signed record or outcome.
  std::uint64_t changes() const { return changes_; }

  // Empty: none.
  const Bytes& signed_record(const SwarmId& name) const;
  const std::set<ConnectionId>& followers(const SwarmId& name) const;
  std::size_t size() const { return names_.size(); }
  bool contains(const SwarmId& name) const { return names_.contains(name); }
  std::vector<SwarmId> all() const;
  std::size_t follower_count() const { return follower_count_; }
  // Up to `most` of those whose followers tell what they are called, those with most of them first.
  std::vector<NameView> views(std::size_t most, Time now = {}) const;

 private:
  using Serial = std::uint64_t;  // of a report, in order of arrival
  struct StoredReport {
    Bytes sealed;
    Time heard, changed;
    Serial serial = 0;
    std::optional<IpAddress> source;
    std::optional<ConnectionId> connection;
    std::optional<ShownFollower> shown;
  };
  struct Name {
    Bytes signed_record;
    std::pair<std::uint64_t, std::uint64_t> rank;
    std::set<ConnectionId> followers;
    std::map<PeerId, StoredReport> reports;
    std::set<Serial> serials;
    std::set<PeerId> first;  // whose reports are of the canary stage: all who wait ask for these
    RolloutBoard board;
    Time spoken_of, moved;  // `moved`: a host has last changed its release or stage
    std::optional<IpAddress> founder;
  };

  // Sets `later` where the record is later than the one that is known, and genuine. kFalse: it is
  // not.
  Heard check(const Name* known, const SwarmId& name, ByteView signed_record,
              std::optional<SignedRecord>& later) const;
  Heard take(Name& name, ByteView signed_record, const std::optional<SignedRecord>& later);
  bool free_space(Time now);
  void erase(const SwarmId& name);
  void erase_report(Serial serial, bool is_replaced = false);
  static NameView view_of(const SwarmId& id, const Name& name, Time now);

  TableLimits limits_;
  Time started_;
  absl::flat_hash_map<SwarmId, Name> names_;
  absl::flat_hash_map<IpAddress, std::size_t> names_of_;  // by founder
  std::size_t follower_count_ = 0;
  std::map<Serial, std::pair<SwarmId, PeerId>> all_reports_;
  absl::flat_hash_map<IpAddress, std::set<Serial>> reports_of_;  // by source
  Serial next_serial_ = 0;
  std::uint64_t changes_ = 0;
};

}  // namespace p2p::tracker
