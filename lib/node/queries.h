// Read-only queries about a cluster: its members, which of them respond, and who has a content.
// Each runs the given loop until it has its result.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "content/link.h"
#include "crypto/keyring.h"
#include "gossip/member_table.h"
#include "net/stepped_loop.h"
#include "tracker/messages.h"

namespace p2p::node {

struct QueryConfig {
  Keyring keys;  // empty for an open cluster
  std::vector<HostPort> join;
  std::vector<Endpoint> known;  // where members may be, see known_on_this_host()
  Duration timeout{0};          // for each step
  bool watches = false;         // a lookup makes the peers report, and gets their figures
};

struct MemberList {
  std::vector<gossip::MemberTable::Member> members;
  std::size_t pinged = 0;
  std::vector<std::string> warnings;
};

// Sorted by address. `statuses` filters by gossip::name_of(); empty means all.
Result<MemberList> list_members(net::SteppedLoop& loop, const QueryConfig& config,
                                const std::vector<std::string>& statuses);
// Returns the TCP addresses of the live members that run a version before 0.9.0. Gossip does not
// tell a version, so this takes a handshake with each. It ends after kVersionSurveyTime.
Result<std::vector<HostPort>> find_too_old_members(net::SteppedLoop& loop, const Keyring& keys,
                                                   const MemberList& list);
inline constexpr Duration kVersionSurveyTime = std::chrono::seconds(1);
// Pings every live member, and returns those that do not respond.
Result<MemberList> find_silent_members(net::SteppedLoop& loop, const QueryConfig& config);
// Since its start for a live member, otherwise since its status changed.
Duration age_of(const gossip::MemberTable::Member& member);

struct LookupResult {
  struct Owner {
    std::string name;  // a member's id, otherwise the address
    HostPort address;
    std::string status;  // a member's status, "tracker" or "seeder"
    bool asked = false, responded = false;
    std::string response;  // "3 peers", or an error message
  };
  struct Peer {
    bool complete = false;
    std::optional<std::uint8_t> have_percent;
    std::vector<std::string> told_by;
    std::optional<tracker::PeerFigures> figures;  // the best that an owner has sent
  };

  SwarmId swarm;
  std::vector<Owner> owners;
  std::multimap<Endpoint, Peer> peers;
  std::optional<std::uint32_t> unlisted;  // further peers; set if an owner has sent figures
  std::vector<std::string> warnings;
};

// Asks the gossip cluster of `config`, the link's trackers and `host_trackers`. Asks the link's
// seeders too if the link names neither trackers nor members, or if no other owner is found.
Result<LookupResult> look_up_peers(net::SteppedLoop& loop, const QueryConfig& config,
                                   const Link& link, const std::vector<HostPort>& host_trackers);

}  // namespace p2p::node
