// Publication: makes one change to the release list of a name. It does no I/O.
//
//   read        poll the owners. After their restart, wait until the hosts can have come back.
//               Fail if a host runs a release that the history lacks
//   commit      sign the changed list, and read it back until all owners agree
//
// Owners keep the record with the highest rank, so concurrent publishers can overwrite each other.
// Each therefore merges the releases of every record that it sees, and signs again.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "base/random.h"
#include "release/fleet_view.h"

namespace p2p {

// A tracker may load the record from its shared store just after its first response.
inline constexpr Duration kSharedStoreDelay = std::chrono::milliseconds(300);
// A record is read back after this long, so that a concurrent one has arrived by then.
inline constexpr Duration kReadBackDelay = std::chrono::milliseconds(250);
inline constexpr int kMaxCommitAttempts = 10;
// Concurrent publishers fork the history until they have merged, which takes less than this.
inline constexpr Duration kForkTimeout = std::chrono::seconds(5);

struct ListChange {
  enum class Kind {
    kNone,      // only reads
    kPublish,   // adds `release`
    kRollBack,  // adds an earlier release again, with the note and stage of `release`
    kPromote,   // forces the newest release, which must have the content of `release`, if set
    kConfirm,   // signs the list again
    kOutcome,   // applies `outcome` to `release`
  };
  Kind kind = Kind::kNone;
  Release release = {};
  ReleaseEvent outcome = ReleaseEvent::kPassed;
  // Of kRollBack and kPromote. 0: the last good release, or the newest.
  std::uint64_t target = 0;
  bool starts_over = false;  // kPublish: drops the history, also on hosts that have another one
  // Shares of the live hosts: of the canary stages after the first, and in place of
  // Release::max_unavailable.
  std::vector<std::uint16_t> wave_permilles = {};
  std::uint16_t unavailable_permille = 0;
  bool is_dry_run = false;  // ends before the first write, with the release that would be published

  // Whether hosts would act on the earlier releases, so that a stale list could mislead them.
  bool depends_on_history() const {
    if (kind == Kind::kPublish) return release.canary && !starts_over;
    return kind == Kind::kRollBack || kind == Kind::kPromote;
  }
};

struct PublicationConfig {
  std::string name;
  // The creation time of the signing key's appointment, in microseconds of Unix time.
  std::uint64_t serial = 0;
  // A point in time, and the wall clock at it.
  Time epoch{};
  std::int64_t epoch_unix_ms = 0;
  // When this command first reached the owners, if that was in an earlier Publication.
  std::optional<Time> watching_since = std::nullopt;
  bool has_own_record = false;               // this machine has published under the name before
  Duration reconnect_time = kReconnectTime;  // the longest wait after an owner's restart
};

struct Published {
  ReleaseList releases;
  std::optional<Release> release;  // that the change was about, as it is listed now
  bool is_repeated = false;        // the history had this order already
  // Of a dry run: followers may have the content on disk, even if no peer serves it.
  bool may_be_on_hosts = false;
  // A dry run lists the contents that hosts run, and the fallback and last proven one after it.
  std::set<ContentId> in_use = {};
};

// Respond with on_report() for each report, then on_poll_end().
struct PollOwners {
  FleetView::Scope scope;
};
// Sign the list with this number, and send it to all owners.
struct WriteRecord {
  std::uint64_t number = 0;
  ReleaseList releases;
};
struct PublicationNotice {
  std::string text;
};
// The last action.
struct PublicationEnd {
  Result<Published> result;
};
using PublicationAction = std::variant<PollOwners, WriteRecord, PublicationNotice, PublicationEnd>;

class Publication {
 public:
  using Rank = RecordRank;

  Publication(PublicationConfig config, ListChange change, Random random, Time now);

  // Every record that an owner has sent, whatever its rank. The same one may come again.
  void on_record(Rank rank, const ReleaseList& releases);
  void on_report(const HostReport& report, Time now, const ReportLease& lease = tracker::Lease()) {
    fleet_.add(report, now, lease);
  }
  void on_poll_end(const OwnersPoll& poll, Time now);

  Time next_timeout() const { return poll_at_; }
  void on_timeout(Time now);
  std::optional<PublicationAction> poll_action();

 private:
  enum class Step { kRead, kCommit, kDone };

  std::int64_t unix_ms() const;
  Duration time_to_settle(const OwnersPoll& poll) const;
  void after_read(const OwnersPoll& poll);
  bool may_be_on_hosts() const;
  std::set<ContentId> contents_in_use() const;
  std::optional<Error> find_fork() const;
  Status prepare(const OwnersPoll& poll);
  Status prepare_promotion(const ReleaseList& list);
  Status prepare_plan(const OwnersPoll& poll);
  void set_limit();
  void notify(std::string text);
  Status prepare_roll_back(const ReleaseList& list);
  void draw_canaries();
  void after_read_back();
  bool is_lost_history(const ReleaseList& other) const;
  ReleaseList merged() const;
  void append(ReleaseList& list, Release release) const;
  Result<ReleaseList> changed(ReleaseList list) const;
  bool adds_release() const;
  Rank next_rank() const;
  void write(ReleaseList list);
  void finish(Result<Published> result);

  PublicationConfig config_;
  ListChange change_;
  Random random_;
  Time now_;
  Step step_ = Step::kRead;
  FleetView fleet_;
  Time poll_at_ = kNever;
  bool has_announced_wait_ = false;

  std::optional<Rank> rank_;  // the highest, with its list
  ReleaseList top_;
  bool is_split_ = false;  // another record has the same rank
  ReleaseList base_;       // the list at the end of the step kRead
  std::optional<Rank> base_rank_;
  std::vector<ReleaseList> others_;     // of at least its rank
  std::vector<Release> failed_;         // the releases that this change marks as failed
  std::optional<Release> established_;  // the newest promoted one that most hosts run, healthy once
  bool is_stable_ = false;              // the newest release of the base may become the fallback
  bool is_repeated_ = false;
  Time forked_at_ = kNever;
  bool owners_are_steady_ = false;  // all have been up since before the base was signed
  int attempts_ = 0;
  bool has_backed_off_ = false;
  std::deque<PublicationAction> actions_;
};

// How often all reports can be read without exceeding an owner's rate limit.
Duration full_poll_interval(const FleetView& fleet, Duration least);

}  // namespace p2p
