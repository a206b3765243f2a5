// VersionPruner: withdraws the oldest versions of a job, for --keep: the untagged digests of an
// imported repository, or the earlier contents of a seeded path. It does no I/O.
//
// It lists the requests of every planner, and then withdraws one version at a time. A listing is no
// snapshot, so each withdrawal directly follows the listed version, and loses against any change
// made since. Commands change a digest's request before they move a tag to it or away from it.
#pragma once

#include <deque>
#include <map>
#include <set>
#include <utility>

#include "replica/requester.h"

namespace p2p::replica {

// The pruner fails after this long without progress.
inline constexpr Duration kPruneStallTime = std::chrono::seconds(10);

// As `keep` for a seed, it only counts the versions. That needs just one planner.
inline constexpr std::uint64_t kKeepAll = UINT64_MAX;

// One planner's active requests of a repository, or of a seeded path under any key.
using ListedVersions = std::map<RequestId, RequestPtr>;

struct PrunePlan {
  std::deque<RequestPtr> surplus;  // the oldest first
  std::vector<RequestPtr> kept;    // the newest first, without the current version
  // Untagged digests without a valid VersionStamp, or the seeds with another key.
  std::size_t exempt = 0;
};
// A tag counts if any planner lists it, and a digest only if all agree on it. `listings` must not
// be empty. `unix_ms` is the earliest of the planners' clocks.
PrunePlan plan_pruning(const std::vector<ListedVersions>& listings, std::uint64_t keep,
                       std::uint64_t unix_ms, const Authority& authority);

struct SeedVersions {
  std::string series;
  ContentId current;
  std::uint64_t seeded_ms = UINT64_MAX;  // of `current`; later seeds are not its to withdraw
  std::set<RequestId> with_copies = {};  // the others displace no version
  std::optional<SignerId> signer = {};   // set if the cluster has operators
};
PrunePlan plan_seed_pruning(const std::vector<ListedVersions>& listings, std::uint64_t keep,
                            const SeedVersions& seed, const Authority& authority);

class VersionPruner : public Client {
 public:
  // `change` has the signers and the sender. It also has the repository as its request's name, or
  // else a series, and the request of the current version.
  VersionPruner(Change change, std::uint64_t keep, Time now)
      : change_(std::move(change)), keep_(keep), deadline_(now + kPruneStallTime) {}

  void on_connected(SessionId id, Time) override;
  void on_message(SessionId id, const Message& message, Time now) override;
  void on_closed(SessionId id, Time) override;
  std::optional<Message> poll(SessionId id) override;
  Time next_timeout() const override { return outcome_ ? kNever : std::min(deadline_, relist_at_); }
  void on_timeout(Time now) override;

  // Call it after any input. `planners` includes those that are not connected.
  void advance(std::size_t planners);
  // The requests whose withdrawal was confirmed since the last call.
  std::vector<RequestPtr> take_withdrawn() { return std::exchange(withdrawn_, {}); }
  // On success, the plan without its surplus.
  const std::optional<Result<PrunePlan>>& outcome() const { return outcome_; }

 private:
  struct Session {
    // kChecking: it asks for the copies of a seed's current version.
    enum class State { kChecking, kWaiting, kUnsettled, kAnswered };
    State state = State::kWaiting;
    std::deque<Message> outbox = {};
    ListedVersions requests = {};
    std::set<RequestId> with_copies = {};
    std::vector<Tally> current = {};  // the requests for a seed's current content
    RequestPtr last = nullptr;        // of the latest response
    Overview overview = {};
  };

  bool is_seed() const { return !change_.series.empty(); }
  bool only_counts() const { return is_seed() && keep_ == kKeepAll; }
  Query page_after(const RequestId& id) const;
  Session new_session() const;
  void on_tally(Session& session, const Tally& tally) const;
  Result<SeedVersions> seed_versions(const Authority& authority) const;
  Status make_plan();
  Status confirm_withdrawal();
  void submit_withdrawal();

  const Change change_;
  const std::uint64_t keep_;
  std::map<SessionId, Session> sessions_;
  std::optional<PrunePlan> plan_;  // its first version is being withdrawn
  std::optional<Signer> signer_;
  std::vector<RequestPtr> withdrawn_;
  Time deadline_, relist_at_ = kNever;
  std::optional<Result<PrunePlan>> outcome_;
};

}  // namespace p2p::replica
