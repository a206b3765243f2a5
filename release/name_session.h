// NameSession: a connection to the owners of a name, which are the trackers of its link and the
// members that own it in the hash table (tracker/name_table.h). NameClient connects from this
// process, and release/agent_names.h through the host's agent.
//
// Records and reports are signed before they enter a session, so it needs no signing key.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "net/loop.h"
#include "release/name_link.h"
#include "release/release_list.h"
#include "tracker/messages.h"

namespace p2p::release {

struct SessionRequest {
  NameLink link;
  // Sent to owners that lack it. Records that are not newer are ignored.
  std::optional<SignedRecord> known = std::nullopt;
  // A long-lived session, which uses a few owners and replaces those that fail. Otherwise all
  // present owners are contacted.
  bool follows = false;
  // Besides those of the link. They are ranked separately, so that they cannot displace the
  // trackers that the publisher uses.
  std::vector<HostPort> trackers = {};
};

// Each may be null. None is called while the session is being opened, or may destroy it.
struct SessionEvents {
  // A verified record that is newer than all before it.
  std::function<void(const SignedRecord&, const ReleaseList&)> on_record = nullptr;
  std::function<void(ByteView sealed)> on_report = nullptr;  // for HostReport::open()
  std::function<void()> on_reports_end = nullptr;  // one owner has sent all of its reports
};

struct OwnerStatus {
  // Why no owner has acknowledged the newest record; empty if one has.
  std::string problem;
  // For a session that follows: the trackers in use, each with its problem or an empty string.
  std::map<std::string, std::string> trackers = {};
  // The rest is for sessions that do not follow.
  bool all_responded = false;
  bool all_refused = false;               // the owners use another cluster key, or none
  std::vector<std::string> lagging = {};  // owners that have not acknowledged the newest record
  std::size_t members = 0;                // grows while the member table is being downloaded

  bool operator==(const OwnerStatus&) const = default;
};

class NameSession {
 public:
  virtual ~NameSession() = default;

  // Replaces this host's report at the owners. `shown` is sent only under a cluster key.
  virtual void report(tracker::FollowerReport report) = 0;
  // Requests the followers' reports from every owner, so a host may be reported more than once.
  // With `only_canaries`, each owner sends at most kMaxJudgedHosts.
  virtual void request_reports(bool only_canaries) = 0;
  virtual OwnerStatus status() const = 0;
  // Returns how long the session and its loop should live on, to leave the gossip cluster.
  virtual Duration stop() = 0;
};

using OpenSession =
    std::function<std::unique_ptr<NameSession>(net::Loop&, SessionRequest, SessionEvents)>;

}  // namespace p2p::release
