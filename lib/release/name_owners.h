// NameOwners: blocking requests to all owners of a name. Each fails with kUnreachable if no owner
// responds within the timeout, with kRefused if all reject the cluster key, and with kInterrupted
// after SIGINT or SIGTERM.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "net/stepped_loop.h"
#include "release/name_session.h"
#include "release/records.h"

namespace p2p::release {

// In place of a release number: the newest release, whatever its state.
inline constexpr std::uint64_t kNewestRelease = std::uint64_t{1} << 53;

struct NameState {
  std::optional<VerifiedRecord> record;  // none if nothing was published
  ReleaseList releases;                  // in the states that the reports imply
  FleetView fleet{FleetView::Scope::kAll};
  std::string halted = {};  // as `--wait` shows it; only from query()
};

class NameOwners {
 public:
  // `fallback` may be null. It is used if all owners refuse the key of `open`, as open trackers do
  // with an agent that has a cluster key. A refusal by all owners is final after `refusal_timeout`.
  NameOwners(NameLink link, OpenSession open, OpenSession fallback, Duration timeout,
             Duration refusal_timeout);

  // For readers: they are asked if no owner of the link responds, as after those were replaced.
  void set_spare_trackers(std::vector<HostPort> trackers) { spare_ = std::move(trackers); }
  const NameLink& link() const { return link_; }

  Duration timeout() const { return timeout_; }
  net::SteppedLoop& loop() { return *loop_; }

  // Finds out whether the fallback is needed.
  Result<OpenSession> sessions();
  Result<NameState> query();
  // The link of a release; 0 is the last good one. kUsage if there is no such release.
  Result<Link> resolve(std::uint64_t number);

 private:
  // Reads the record and these reports, through the fallback if the owners refuse.
  Result<NameState> read(FleetView::Scope scope);
  Result<NameState> read_once(FleetView::Scope scope);

  NameLink link_;
  std::vector<HostPort> spare_;
  OpenSession open_, fallback_;
  Duration timeout_, refusal_timeout_;
  std::unique_ptr<net::SteppedLoop> loop_ = std::make_unique<net::SteppedLoop>();
};

}  // namespace p2p::release
