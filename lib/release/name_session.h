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
#include "release/fleet_view.h"
#include "release/records.h"
#include "tracker/messages.h"

namespace p2p::release {

// How long to wait for an owner, which may be down, after another has responded.
inline constexpr Duration kOwnerTimeout = std::chrono::seconds(2);
// During a key rotation, a rejected key may be accepted once both sides have reloaded their files.
inline constexpr Duration kKeyReloadTime = std::chrono::seconds(3);

struct SessionRequest {
  NameLink link;
  // Sent to owners that lack it. A newer record replaces it.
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
  // Every record that differs from the known one. With concurrent publishers, it may be no newer.
  std::function<void(const VerifiedRecord&)> on_record = nullptr;
  std::function<void(ByteView sealed, const ReportLease&)> on_report = nullptr;
  std::function<void(const OwnersPoll&)> on_reports_end = nullptr;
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

  // Replaces this host's report at the owners. `shown` is sent only under a cluster key. A
  // follower uses only a few owners unless `to_all_owners` is set. An agent that is shut down
  // sends `last`, unless that is empty, as the sealed report.
  virtual void report(tracker::FollowerReport report, bool to_all_owners, Bytes last) = 0;
  // Sends a record, which becomes the known one, to all owners.
  virtual void publish(const SignedRecord& record) = 0;
  // Requests the followers' reports from every owner, so a host may be reported more than once.
  // It replaces an earlier request, and waits until an owner is connected. By on_reports_end an
  // owner has the known record, and those that have responded have sent any other record that they
  // hold.
  virtual void request_reports(FleetView::Scope scope) = 0;
  virtual OwnerStatus status() const = 0;
  // Returns how long the session and its loop should live on, to leave the gossip cluster.
  virtual Duration stop() = 0;
};

using OpenSession =
    std::function<std::unique_ptr<NameSession>(net::Loop&, SessionRequest, SessionEvents)>;

}  // namespace p2p::release
