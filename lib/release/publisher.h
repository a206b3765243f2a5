// Publisher: carries out Publications. It signs their records, and exchanges them with the owners.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>

#include "release/name_owners.h"
#include "release/publication.h"
#include "release/publisher_key.h"

namespace p2p::release {

class Publisher {
 public:
  using OnDone = std::function<void(const Result<Published>&)>;

  // Reads the name's list from its owners and from `records`, the folder in which this machine
  // keeps what it has signed. Blocks. Fails if `change` cannot be made; with kRefused if the root
  // has appointed a newer key.
  static Result<Publisher> open(PublisherKey key, NameOwners owners,
                                const std::optional<std::filesystem::path>& records,
                                ListChange change, Duration reconnect_time);

  const NameLink& link() const { return link_; }
  const OpenSession& sessions() const { return sessions_; }
  // The result of a dry run of the change.
  const Published& plan() const { return plan_; }
  // As of open(), or of the last change.
  const ReleaseList& releases() const { return releases_; }
  // A change was sent and has not succeeded, so the owners may have other releases than these.
  bool is_in_doubt() const { return is_in_doubt_; }
  // Some change has succeeded.
  bool has_committed() const { return has_committed_; }
  const std::optional<VerifiedRecord>& record() const { return record_; }

  // The change runs while the result lives, which must not outlive this object. `on_done` never
  // runs within the call, and may destroy the result.
  std::shared_ptr<void> start(net::Loop& loop, ListChange change, OnDone on_done);
  // Repeats the dry run of a change on the owners' present state. Blocks, until Ctrl-C at most.
  Result<Published> dry_run(ListChange change);

 private:
  class Job;
  Publisher(PublisherKey key, NameLink link, OpenSession sessions, Duration timeout);
  Result<Published> run(net::SteppedLoop& loop, const ListChange& change);

  PublisherKey key_;
  NameLink link_;
  OpenSession sessions_;
  Duration timeout_, reconnect_time_{};
  std::optional<std::filesystem::path> record_file_;
  bool has_own_record_ = false, is_in_doubt_ = false, has_committed_ = false;
  Published plan_;
  std::optional<VerifiedRecord> record_;
  ReleaseList releases_;
  std::optional<Time> watching_since_;
};

}  // namespace p2p::release
