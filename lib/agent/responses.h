// The events of the ops in agent/store_service.h, without the key "event".
#pragma once

#include "agent/requests.h"
#include "engine/engine.h"

namespace p2p::engine {

void json_fields(auto& f, ListedContent& r) {
  P2P_KEYS(kOptional, id, swarm, name, source, state, activity, access, problem, problem_kind,
           bytes, bytes_verified, bytes_older, peers, added, last_used, idle_seconds,
           bytes_per_second, open, pinned, in_use, replica, owners, pins);
}

// The response to pin, unpin and rm.
void json_fields(auto& f, Changed& r) {
  P2P_KEYS(kOptional, id, owners);
  f("pinned_content", r.pinned_title, Presence::kSparse);
}

}  // namespace p2p::engine

namespace p2p::node {
void json_fields(auto& f, Fetcher& r) { P2P_KEYS(kRequired, address, share, of_part); }
}  // namespace p2p::node

namespace p2p::agent {

// The health of a tracker, a member or a registry.
struct ServiceRow {
  std::string kind, address, state, problem;
  double down_seconds = 0;
  friend void json_fields(auto& f, ServiceRow& r) {
    P2P_KEYS(kRequired, kind, address, state, problem, down_seconds);
  }
};

// That of a grant port has only `instance` and `understands`.
struct AgentStatus {
  std::string brief;  // see StatusRequest
  std::optional<Requests> understands;
  std::uint64_t instance = 0;
  std::vector<HostPort> trackers, join;
  std::optional<HostPort> gossip;  // its own address as a member
  std::vector<ServiceRow> services;
  std::string zone, store, key_file_problem;
  std::int64_t pid = 0;
  bool stopping = false;
  std::vector<std::string> settings;   // the network flags that it has a value for
  std::vector<std::string> key_hints;  // as `p2p keys list` prints them; the first is in use
  bool lacks_proxy = false;            // it has no proxy variable
  std::string suspects;                // the tag of its list; only for a StatusRequest with `brief`
  nlohmann::json json;                 // as the agent has sent it

  bool has_setting(std::string_view flag) const { return std::ranges::count(settings, flag) > 0; }

  friend void json_fields(auto& f, AgentStatus& r) {
    P2P_KEYS(kOptional, trackers, join, services, zone, store, key_file_problem, pid, stopping);
    P2P_KEYS(kSparse, brief, understands, instance, gossip, settings, suspects, lacks_proxy);
    f("cluster_keys", r.key_hints, Presence::kOptional);
  }
};

// The further keys of a status that is not brief.
struct StatusDetails {
  struct Rates : net::BandwidthLimits {
    friend void json_fields(auto& f, Rates& r) {
      P2P_KEYS(kRequired, up, down, peer_up, peer_down);
    }
  };
  std::uint64_t stored_bytes = 0, max_bytes = 0, contents = 0, complete = 0, fetching = 0;
  std::int64_t max_idle_seconds = 0;
  std::vector<HostPort> addresses;
  std::uint64_t received_bytes = 0, sent_bytes = 0, origin_bytes = 0, older_bytes = 0;
  std::optional<std::uint64_t> disk_bytes;
  Rates rate_limits;
  friend void json_fields(auto& f, StatusDetails& r) {
    P2P_KEYS(kRequired, stored_bytes, max_bytes, contents, complete, fetching, addresses);
    P2P_KEYS(kOptional, max_idle_seconds, received_bytes, sent_bytes, origin_bytes, older_bytes,
             disk_bytes, rate_limits);
  }
};

struct FoundContent {
  ContentId id;
  bool is_blob = false, is_restricted = false;
  friend void json_fields(auto& f, FoundContent& r) {
    f("id", r.id);
    f("blob", r.is_blob);
    f("restricted", r.is_restricted, Presence::kSparse);
  }
};

struct Verified {
  std::string name;
  std::uint64_t bytes = 0;
  bool repaired = false;
  friend void json_fields(auto& f, Verified& r) { P2P_KEYS(kRequired, name, bytes, repaired); }
};

// The event "progress" of a seed. It may have only that line.
struct SeedProgress {
  std::uint64_t bytes_hashed = 0, bytes_total = 0;
  std::optional<std::string> refused = {};
  friend void json_fields(auto& f, SeedProgress& r) {
    P2P_KEYS(kOptional, bytes_hashed, bytes_total);
    P2P_KEYS(kSparse, refused);
  }
};

// The event "done" of a seed, or "seeding" of a transient one, whose connection is its handle.
struct SeedResult {
  Link link;
  std::vector<std::string> notes;
  bool in_store = false;
  friend void json_fields(auto& f, SeedResult& r) {
    P2P_KEYS(kRequired, link);
    P2P_KEYS(kOptional, notes, in_store);
  }
};

// The event "uploads" of a transient seed.
struct SeedUploads : engine::Uploads {
  std::optional<node::Fetcher> gone = {};
  bool complete = false;
  friend void json_fields(auto& f, SeedUploads& r) {
    P2P_KEYS(kRequired, fetchers, sent_bytes);
    P2P_KEYS(kSparse, more_fetchers);
    P2P_KEYS(kSparse, gone);
    if (r.gone) P2P_KEYS(kRequired, complete);
  }
};

}  // namespace p2p::agent
