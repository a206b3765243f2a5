// VersionPruner: withdraws a repository's oldest untagged digests, for `images import --keep`.
// It does no I/O.
//
// It lists the requests of every planner, and then withdraws one digest at a time. A listing is no
// snapshot, so each withdrawal directly follows the listed version, and loses against any change
// made since. Commands change a digest's request before they move a tag to it or away from it.
#pragma once

#include <deque>
#include <map>
#include <utility>

#include "replica/requester.h"

namespace p2p::replica {

// The pruner fails after this long without progress.
inline constexpr Duration kPruneStallTime = std::chrono::seconds(10);

// One planner's active requests of a repository.
using ListedVersions = std::map<RequestId, RequestPtr>;

struct PrunePlan {
  std::deque<RequestPtr> surplus;  // the oldest first
  std::size_t exempt = 0;          // untagged digests without a valid VersionStamp
};
// A tag counts if any planner lists it, and a digest only if all agree on it. `listings` must not
// be empty. `unix_ms` is the earliest of the planners' clocks.
PrunePlan plan_pruning(const std::vector<ListedVersions>& listings, std::uint64_t keep,
                       std::uint64_t unix_ms, const Authority& authority);

class VersionPruner : public Client {
 public:
  // `change` has the signers, the sender, and the repository as its request's name.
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
  // The names of the digests whose withdrawal was confirmed since the last call.
  std::vector<std::string> take_withdrawn() { return std::exchange(withdrawn_, {}); }
  // On success, PrunePlan::exempt.
  const std::optional<Result<std::size_t>>& outcome() const { return outcome_; }

 private:
  struct Session {
    enum class State { kWaiting, kUnsettled, kAnswered };
    State state = State::kWaiting;
    std::deque<Message> outbox = {Query{Query::Kind::kPage}};
    ListedVersions requests = {};
    RequestPtr last = nullptr;  // of the latest response
    Overview overview = {};
  };

  Status make_plan();
  Status confirm_withdrawal();
  void submit_withdrawal();

  const Change change_;
  const std::uint64_t keep_;
  std::map<SessionId, Session> sessions_;
  std::optional<PrunePlan> plan_;  // its first digest is being withdrawn
  std::optional<Signer> signer_;
  std::vector<std::string> withdrawn_;
  Time deadline_, relist_at_ = kNever;
  std::optional<Result<std::size_t>> outcome_;
};

}  // namespace p2p::replica
