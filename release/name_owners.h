// NameOwners: blocking requests to all owners of a name. Each fails with kUnreachable if no owner
// responds within the timeout, and with kInterrupted after SIGINT or SIGTERM.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "net/stepped_loop.h"
#include "release/host_report.h"
#include "release/name_session.h"
#include "release/records.h"

namespace p2p::release {

struct NameState {
  std::optional<SignedRecord> record;  // none if nothing was published
  ReleaseList releases;
  std::vector<HostReport> hosts;  // sorted by host name
};

class NameOwners {
 public:
  // `fallback` may be null. It is used if all owners refuse the key of `open`, as open trackers do
  // with an agent that has a cluster key.
  NameOwners(NameLink link, OpenSession open, OpenSession fallback, Duration timeout);

  const NameLink& link() const { return link_; }

  // The newest record, which may be `known`, and the followers' reports.
  Result<NameState> query(const std::optional<VerifiedRecord>& known = std::nullopt);
  // The link of a release; 0 is the newest. kUsage if it is not listed.
  Result<Link> resolve(std::uint64_t number);
  // Succeeds once an owner has the record. kExists if an owner has a newer one.
  Status publish(const SignedRecord& record);

 private:
  // Exchanges records with the owners, and keeps the newest in `state`, which must outlive the
  // session.
  Result<std::unique_ptr<NameSession>> synchronize(NameState& state, SessionEvents events = {});
  Result<OwnerStatus> wait_for_owners(const NameSession& session, const NameState& state);

  NameLink link_;
  OpenSession open_, fallback_;
  Duration timeout_;
  std::unique_ptr<net::SteppedLoop> loop_ = std::make_unique<net::SteppedLoop>();
};

}  // namespace p2p::release
