// The events of the ops about replicas (replica/), with the keys and values of docs/json.md.
#pragma once

#include "base/json_fields.h"

namespace p2p::agent {

// The limits of replica/ on requests: in a cluster, and on a host up to version 0.6.
inline constexpr std::uint64_t kMaxClusterRequests = 20'000, kLegacyHostReplicas = 800;

struct RequestRow {
  std::string id, name, zone, state, reason;
  std::uint64_t bytes = 0;
  bool all = false;
  std::int64_t expires = 0;
  std::uint32_t wanted = 0, complete = 0, fetching = 0, down = 0;
  std::string owner = "operator", content = {};
  // Only an imported image has these.
  std::string digest = {};
  std::int64_t imported = 0;
  std::string renewal = {};    // of a tag that no present operator has signed: the command to run
  std::int64_t requested = 0;  // Unix time
  friend void json_fields(auto& f, RequestRow& r) {
    P2P_KEYS(kRequired, id, name, zone, state, reason, bytes, all, expires, wanted, complete,
             fetching, down);
    P2P_KEYS(kOptional, owner, content);
    P2P_KEYS(kSparse, digest, imported, renewal, requested);
  }
};

// The event "done" of "replicate".
struct ReplicateResult : RequestRow {
  struct Other {
    std::string id, owner;
    bool unowned = false;  // it names no owner, and the caller has never had a request for it
    friend void json_fields(auto& f, Other& r) {
      P2P_KEYS(kRequired, id, owner);
      P2P_KEYS(kSparse, unowned);
    }
  };
  struct DownHost {
    std::string name, address, zone;
    friend void json_fields(auto& f, DownHost& r) { P2P_KEYS(kRequired, name, address, zone); }
  };
  bool purged = false, was_requested = false;
  std::vector<Other> other_owners = {};
  std::vector<std::string> replaced = {};  // the owners whose requests an operator has replaced
  // For a request for all hosts. The list may have only the first.
  std::optional<std::uint32_t> down_host_count = {};
  std::optional<std::vector<DownHost>> down_hosts = {};
  friend void json_fields(auto& f, ReplicateResult& r) {
    json_fields(f, static_cast<RequestRow&>(r));
    P2P_KEYS(kRequired, purged, was_requested);
    P2P_KEYS(kOptional, other_owners);
    P2P_KEYS(kSparse, replaced, down_host_count, down_hosts);
  }
};

// The events "withdrawn" and "done" of "replicate" with `keep`.
struct PrunedVersion {
  std::string name;
  std::string content = {};  // of a seed, as is the next
  std::int64_t requested = 0;
  friend void json_fields(auto& f, PrunedVersion& r) {
    P2P_KEYS(kRequired, name);
    P2P_KEYS(kSparse, content, requested);
  }
};
struct PruneResult {
  std::uint64_t exempt = 0;  // see replica::PrunePlan
  // The earlier versions that stay and never expire, and the id of the oldest one's request.
  std::uint64_t lasting = 0, lasting_bytes = 0;
  std::string oldest = {};
  friend void json_fields(auto& f, PruneResult& r) {
    P2P_KEYS(kRequired, exempt);
    P2P_KEYS(kSparse, lasting, lasting_bytes, oldest);
  }
};

// The event "request" of "replicas" and "hosts".
struct ListedRequest : RequestRow {
  struct Holder {
    std::string name, address, zone, state, problem;
    friend void json_fields(auto& f, Holder& r) {
      P2P_KEYS(kRequired, name, address, zone, state, problem);
    }
  };
  std::vector<Holder> hosts = {};
  friend void json_fields(auto& f, ListedRequest& r) {
    json_fields(f, static_cast<RequestRow&>(r));
    P2P_KEYS(kRequired, hosts);
  }
};

// The event "host" of "hosts".
struct ListedAgent {
  struct Rates {
    std::uint64_t up = 0, down = 0, peer_up = 0, peer_down = 0;
    friend void json_fields(auto& f, Rates& r) {
      P2P_KEYS(kRequired, up, down, peer_up, peer_down);
    }
  };
  std::string name, address, zone, version, state, problem;
  std::uint64_t last_seen_seconds = 0, space_bytes = 0, used_bytes = 0, replicas = 0;
  std::optional<std::uint64_t> free_bytes = {};
  bool enforces_operators = false;
  std::uint64_t max_replicas = kLegacyHostReplicas;
  std::optional<Rates> rate_limits = {};  // unset if the planner has no report of them
  friend void json_fields(auto& f, ListedAgent& r) {
    P2P_KEYS(kRequired, name, address, zone, version, state, problem, last_seen_seconds,
             space_bytes, used_bytes, replicas, free_bytes);
    P2P_KEYS(kOptional, enforces_operators, max_replicas, rate_limits);
  }
};

// The event "done" of both.
struct ClusterSummary {
  struct Planner {
    std::string address, state_problem;
    std::int64_t clock_ahead_seconds = 0;
    bool knows_hosts = false, enforces_operators = false;
    friend void json_fields(auto& f, Planner& r) {
      P2P_KEYS(kRequired, address, state_problem, clock_ahead_seconds, knows_hosts);
      P2P_KEYS(kSparse, enforces_operators);
    }
  };
  std::uint64_t hosts = 0, space_bytes = 0, used_bytes = 0;
  std::int64_t time = 0;
  bool settled = false;
  std::vector<Planner> planners = {};  // that have responded
  std::uint32_t retired_followers = 0, running_followers = 0;
  std::vector<std::string> operators = {};
  friend void json_fields(auto& f, ClusterSummary& r) {
    P2P_KEYS(kRequired, hosts, space_bytes, used_bytes, time, settled);
    P2P_KEYS(kOptional, planners, retired_followers, running_followers);
    P2P_KEYS(kSparse, operators);
  }
};

// All events of one of these two ops.
struct ClusterListing {
  std::vector<ListedRequest> requests;
  std::vector<ListedAgent> hosts;
  ClusterSummary cluster;
};

// The response to "replica_status".
struct HolderStatus {
  std::uint64_t space_bytes = 0, used_bytes = 0, complete = 0, fetching = 0, failed = 0;
  std::uint64_t planners = 0;
  bool draining = false;
  std::string problem = {};
  friend void json_fields(auto& f, HolderStatus& r) {
    P2P_KEYS(kRequired, space_bytes, used_bytes, complete, fetching, failed, planners, problem);
    P2P_KEYS(kOptional, draining);
  }
};

// The events of "drain". `replicas` counts those at the start.
struct DrainProgress {
  std::size_t replicas = 0, remaining = 0, moving = 0;
  std::string reason;
  friend void json_fields(auto& f, DrainProgress& r) {
    P2P_KEYS(kRequired, replicas, remaining, moving, reason);
  }
};
struct DrainResult {
  std::size_t replicas = 0;
  bool draining = false, saved = false;
  std::vector<std::string> unreplicated;  // the titles of other pinned and seeded contents
  friend void json_fields(auto& f, DrainResult& r) {
    P2P_KEYS(kRequired, replicas, draining, saved, unreplicated);
  }
};

}  // namespace p2p::agent
