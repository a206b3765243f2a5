// The client that runs a command's change of a request at the planners.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "replica/authority.h"
#include "replica/stream.h"
#include "replica/version_stamp.h"

namespace p2p::replica {

// A shortage of hosts must last this long, since agents may be just starting.
inline constexpr Duration kShortageTime = std::chrono::seconds(3);

// A request whose only source is the command expires after this time, unless the command renews it
// or a first copy exists. So a job that is killed leaves no request that can never be met.
inline constexpr Duration kLease = std::chrono::minutes(5);

struct Change {
  // All but `version` and `expires`. A withdrawal needs no items.
  Request request;
  // If set, the name or id prefix of an existing request, which gives the id, name and data.
  std::string text = {};
  Duration lifetime = Duration::zero();  // 0: for ever
  bool waits = false;                    // for complete copies, not only for a stored request
  Duration timeout = Duration::zero();   // 0: none
  // The data is gone when the command ends, so a request without any copy must not stay.
  bool is_only_source = false;
  // A release is published only with all its copies, so its lease lasts until they exist.
  bool needs_all = false;
  std::string sender = {};      // this host's name
  bool is_by_operator = false;  // not by a publisher
  bool is_seed = false;         // its user may not know that others have requested the data too
  std::optional<Signer> signer = std::nullopt;      // used if the cluster has operators
  std::optional<Signer> own_signer = std::nullopt;  // see agent::ReplicateRequest
  bool is_import = false;                           // it comes from `images import`
  std::string source = {};  // if set, the imported tag or digest that gives the items
  std::string series = {};  // of a seeded path; see seed_series()

  // An import or a seed never shortens an expiry, since another job may have asked for it.
  bool keeps_later_expiry() const { return is_import || (is_seed && is_by_operator); }
};

// Makes, changes or withdraws one request, and follows its copies. It does no I/O.
//
//   1. It looks up the present version at the planners, and waits until one of them is settled.
//   2. It submits the next version to all of them, and polls.
//   3. If the cluster cannot hold the copies, it restores what was there before.
//
// The requests of other owners for the same content stay, unless the change is a purge. In a
// cluster with operators, each other signer has its own request, which an operator's replaces
// unless it is a seed.
//
// The requester believes the planner that knows the most hosts. outcome() is set once.
class Requester : public Client {
 public:
  Requester(Change change, Time now);

  void on_connected(SessionId session, Time now) override;
  void on_message(SessionId session, const Message& message, Time now) override;
  void on_closed(SessionId id, Time) override { sessions_.erase(id); }
  std::optional<Message> poll(SessionId session) override;
  Time next_timeout() const override;
  void on_timeout(Time now) override;

  // Ends with this error. `outcome()` may follow later, if a request has to be taken back.
  void give_up(Error why, Time now);

  // The latest state of the submitted request.
  const std::optional<Tally>& progress() const { return progress_; }
  // Null if the planners knew no request of this id.
  const RequestPtr& previous() const { return previous_; }
  bool was_requested() const {
    return (previous_ && !previous_->is_withdrawn()) || !replaced_.empty();
  }
  // The active requests of other owners, from before the change.
  const std::vector<RequestPtr>& others() const { return others_; }
  const std::vector<RequestPtr>& replaced() const { return replaced_; }
  bool has_submitted() const { return submitted_ != nullptr; }
  const std::optional<Result<Tally>>& outcome() const { return outcome_; }

 private:
  // kUnrestricted: the cluster has no operators.
  enum class Role { kUnrestricted, kOperator, kSigner, kUnsigned };
  struct Answer {
    std::vector<Tally> tallies;
    Overview overview;
    Time received;
  };
  struct Session {
    bool owes_submit = false, owes_query = true, is_queried = false;
    bool is_outdated = false;  // the open query was sent before the last Submit
    // Before the first Submit, an answer also has the related requests, each from its own query.
    std::vector<RequestId> related = {};
    std::size_t overridden = 0;  // of `overrides_`
    std::vector<Tally> incoming = {};
    std::optional<Answer> answer = std::nullopt;
  };

  std::optional<RequestId> next_related(const Session& session) const;
  std::map<RequestId, RequestPtr> newest_versions() const;
  RequestPtr newest_version(const RequestId& id) const;
  Status take_source(Request& request, const Overview& overview) const;
  void stamp_untagged_digest(const Request& next);
  void stamp_seed(const Request& next);
  void expect_tag(const Overview& overview);
  const Answer* best_answer(Time now) const;
  void decide(Time now);
  Status submit_first(const Overview& overview, Time now);
  Role role_in(const Overview& overview) const;
  Result<Request> next_version(const Overview& overview);
  Status check_rights(const Request& request) const;
  void override_others(const std::vector<RequestPtr>& requests);
  RequestPtr sealed(Request request, const RequestId& base) const;
  std::int64_t expiry(const Overview& overview) const;
  void submit(Request request);
  void query_again();
  bool update_lease(const Tally& tally, const Overview& overview, Time now);
  void follow(const Answer& answer, Time now);
  void take_back(Error why, Time now);
  void finish(Result<Tally> result) { outcome_ = std::move(result); }

  Change change_;
  const Time started_;
  std::map<SessionId, Session> sessions_;
  RequestPtr previous_, submitted_;
  std::vector<RequestPtr> others_;
  std::vector<RequestPtr> replaced_;   // active requests of other signers with the same base
  std::vector<RequestPtr> overrides_;  // withdrawals of those, purges, or a stamped digest
  std::optional<VersionStamp> stamp_;  // for each version that is submitted
  RequestId base_;
  Role role_ = Role::kUnrestricted;
  std::uint64_t first_version_ = 0;  // that was submitted
  std::optional<Tally> progress_;
  std::optional<Error> failure_;  // set while the request is taken back
  Error taken_back_;              // replaces it once the planners confirm that
  Time next_query_, deadline_;
  Time settled_since_ = kNever, short_since_ = kNever;
  std::optional<Time> leased_at_;
  std::int64_t earlier_expiry_ = 0;  // than that of `previous_`; it applies only after success
  std::optional<Result<Tally>> outcome_;
};

}  // namespace p2p::replica
