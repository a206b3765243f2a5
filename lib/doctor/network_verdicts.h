// Judges what was observed of trackers, members, this host's port and a content's peers. No I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/endpoint.h"
#include "base/id.h"
#include "doctor/finding.h"

namespace p2p::doctor {

// Object stores reject requests from 5 to 15 minutes on; logs of hosts mislead much earlier.
inline constexpr std::int64_t kMaxClockSkewSeconds = 60;

// One connection to a tracker, member or peer.
struct Contact {
  enum class Outcome {
    kOk,
    kUnresolved,
    kRefused,  // nothing listens
    kTimeout,
    kUnreachable,  // no route, or the other side is busy
    kNotP2p,
    kTooOld,
    kWrongKey,
    kOpenCluster,  // it has no cluster key, and this host has one
    kRejected,     // the handshake succeeded, but it does not answer lookups
  };
  struct ConnectBack {
    Endpoint dialled;
    bool reached = false;
    bool is_own_address = false;  // false behind NAT
    std::int64_t clock_lead = 0;  // seconds by which its clock is ahead
  };

  std::string address;
  Outcome outcome = Outcome::kOk;
  std::string detail = {};  // the error's text
  bool is_local = false;    // it runs on this host
  bool is_loopback = false;
  std::optional<ConnectBack> connect_back = std::nullopt;
  Endpoint remote = {};  // if the handshake succeeded
  PeerId peer = {};      // likewise
  // For a tracker: the ids that later connections reached, one after the other.
  std::vector<PeerId> later_peers = {};

  bool is_ok() const { return outcome == Outcome::kOk; }
};

enum class KeyState {
  kNone,
  kPresent,
  kUnavailable,  // the cluster may have a key that this process cannot read
};

struct NetworkFacts {
  struct Join {
    enum class State { kAlive, kSelf, kUnresolved, kRefused, kDead, kSilent };
    std::string address;
    State state = State::kAlive;
  };

  // How the cluster lists this host's agent.
  enum class Standing { kAlive, kUnlisted, kSuspected, kDead };

  KeyState key = KeyState::kNone;
  std::vector<Contact> trackers;
  std::vector<Join> joins;
  std::size_t live_members = 0, failed_members = 0;  // other than this host
  std::vector<Contact> members;                      // the TCP ports of a few
  Standing standing = Standing::kAlive;
  std::uint16_t gossip_port = 0;
  bool is_agent = false, has_just_started = false;
  std::optional<Endpoint> listen;  // nothing: inbound connections were not tested
  std::string listen_failure;
  std::vector<Contact> advertised;  // dialled from this host; kOk means that it leads to `listen`
  // Closed trackers hand these out in place of the address that they observe.
  std::vector<Endpoint> announced;
  // A link's trackers and seeders. Only their connect-backs are judged here.
  std::vector<Contact> link_witnesses;
};
Findings judge_network(const NetworkFacts& facts);

// The result of a request for one chunk.
struct ReadFacts {
  // The disk space that the content needs, if a peer sent the manifest.
  std::optional<std::uint64_t> bytes;
  bool has_chunk = false;  // it arrived intact
  // Why no peer sends the chunk. Empty if the peers were only slow.
  std::string failure;
  std::string mute_peer;  // see node::SwarmSession::mute_peer()
};

struct SwarmFacts {
  KeyState key = KeyState::kNone;
  bool has_link_secret = false;
  bool is_blob = false;           // any host can read it from its origin
  bool is_complete = false;       // in this host's agent
  bool is_like_grant = false;     // the link has a secret and no addresses
  std::vector<Contact> trackers;  // that only the link names
  std::string lookup_failure;
  bool has_owner = false;  // a tracker, member or seeder answered the lookup
  // Other hosts, as owners list them.
  std::size_t peers = 0, complete_peers = 0;
  std::vector<Contact> contacts;  // a few of those, and the link's seeders
  ReadFacts read;                 // of those peers; of this host, if it is complete
};
Findings judge_swarm(const SwarmFacts& facts);
// False if the findings already show that no peer will send the manifest.
bool may_have_manifest(const Findings& of_swarm);
// Adds the result of asking the peers for the manifest; `failure` is empty after a success.
void judge_manifest(Findings& of_swarm, const std::string& failure);

}  // namespace p2p::doctor
