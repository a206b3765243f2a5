// The requests of the agent's socket (agent/control.h); that for "fetch" is in agent/fetch_json.h.
//
// An agent skips keys that it does not know, so one that is older than a command would do something
// else than what was asked. Hence its status lists what it understands, and a command looks there
// first.
#pragma once

#include <map>
#include <set>
#include <string>

#include "crypto/sha256.h"
#include "engine/options_json.h"
#include "engine/seed/seed.h"

namespace p2p::agent {

// An agent or a command that is silent for this long counts as hanging.
inline constexpr Duration kResponseTimeout = std::chrono::seconds(10);

template <std::size_t kSize>
struct OpName {
  constexpr OpName(const char (&name)[kSize]) { std::copy_n(name, kSize, text); }
  char text[kSize];
};

template <OpName kName>
struct PlainRequest {
  static constexpr const char* kOp = kName.text;
  friend void json_fields(auto&, PlainRequest&) {}
};
using StopRequest = PlainRequest<"stop">;  // as SIGTERM, for a client in another container
using HolderStatusRequest = PlainRequest<"replica_status">;
using MirrorStatusRequest = PlainRequest<"images">;

// In all requests, `user` is no key: the agent sets it.
struct GcRequest {
  static constexpr const char* kOp = "gc";
  engine::Requester user = {};
  friend void json_fields(auto&, GcRequest&) {}
};

struct ListRequest {
  static constexpr const char* kOp = "list";
  // If set, the response leaves out the contents that are neither pinned nor among these.
  std::optional<std::vector<ContentId>> pinned_and = {};
  engine::Requester user = {};
  // In place of those ids, the contents that are served from this path or a folder above it.
  std::string served_from = {};
  friend void json_fields(auto& f, ListRequest& r) {
    P2P_KEYS(kSparse, pinned_and);
    P2P_KEYS(kHint, served_from);
  }
};

// Every command asks this first. If `brief` is the agent's own_requests_tag(), the response leaves
// out the details.
struct StatusRequest {
  static constexpr const char* kOp = "status";
  std::string brief = {};
  std::string version = {};  // of the command; see check_command_version()
  friend void json_fields(auto& f, StatusRequest& r) { P2P_KEYS(kHint, brief, version); }
};

// Turns the connection into a channel of the fetch that has sent the token.
template <OpName kName>
struct ChannelRequest {
  static constexpr const char* kOp = kName.text;
  std::string token;
  friend void json_fields(auto& f, ChannelRequest& r) { P2P_KEYS(kRequired, token); }
};
using ReadRequest = ChannelRequest<"read">;
using SupplyRequest = ChannelRequest<"supply">;
using TargetRequest = ChannelRequest<"target">;

// In this and the following, `id` is a name or an id prefix, as `p2p list` shows them.
// The ops pin, unpin and rm also take whole ids, joined by commas.
template <OpName kName>
struct ContentRequest {
  static constexpr const char* kOp = kName.text;
  std::string id;
  engine::Requester user = {};
  friend void json_fields(auto& f, ContentRequest& r) { P2P_KEYS(kOptional, id); }
};
using FindRequest = ContentRequest<"find">;
using LinkRequest = ContentRequest<"link">;
using RemoveRequest = ContentRequest<"rm">;
using StoredImagesRequest = ContentRequest<"images_stored">;

template <OpName kName>
struct PinChangeRequest {
  static constexpr const char* kOp = kName.text;
  std::string id;
  std::string owner = {};
  std::uint64_t release = 0;
  bool keeps_operator = false;
  bool whole = false;  // refuses a part, unless it is a selection or is being fetched
  engine::Requester user = {};
  friend void json_fields(auto& f, PinChangeRequest& r) {
    P2P_KEYS(kOptional, id, owner, release);
    P2P_KEYS(kSparse, keeps_operator, whole);
  }
};
using PinRequest = PinChangeRequest<"pin">;
using UnpinRequest = PinChangeRequest<"unpin">;

struct CopyInRequest {
  static constexpr const char* kOp = "copy_in";
  std::string id;
  engine::Requester user = {};
  friend void json_fields(auto& f, CopyInRequest& r) { P2P_KEYS(kSparse, id); }
};

// Commands do not check whether the agent knows it.
struct SpaceRequest {
  static constexpr const char* kOp = "make_room";
  std::uint64_t device = 0, bytes = 0;
  friend void json_fields(auto& f, SpaceRequest& r) { P2P_KEYS(kRequired, device, bytes); }
};

// See LocalEngine::serve_updated(). Comes with a file that holds the manifest; see
// Control::serve_with_file().
struct UpdatedRequest {
  static constexpr const char* kOp = "updated";
  std::string link, path, identity;
  engine::Requester user = {};
  friend void json_fields(auto& f, UpdatedRequest& r) { P2P_KEYS(kRequired, link, path, identity); }
};

// See LocalEngine::on_placed(). The command sends it while its fetch is still open.
struct PlacedRequest {
  static constexpr const char* kOp = "placed";
  ContentId id;
  std::string path;
  bool replaces = false;
  engine::Requester user = {};
  friend void json_fields(auto& f, PlacedRequest& r) { P2P_KEYS(kRequired, id, path, replaces); }
};

struct VerifyRequest {
  static constexpr const char* kOp = "verify";
  std::string id;
  Duration timeout{};
  engine::Requester user = {};
  friend void json_fields(auto& f, VerifyRequest& r) { P2P_KEYS(kRequired, id, timeout); }
};

// Merges the command's suspect files (storage/records/suspects.h) with the agent's. The response
// has the agent's under the same key.
struct SuspectsRequest {
  static constexpr const char* kOp = "suspects";
  std::string list;  // encoded, in hexadecimal
  friend void json_fields(auto& f, SuspectsRequest& r) { P2P_KEYS(kRequired, list); }
};

// The events are in agent/responses.h.
struct SeedPathsRequest {
  static constexpr const char* kOp = "seed";
  engine::SeedRequest seed;
  engine::Requester user = {};

  friend void json_fields(auto& f, SeedPathsRequest& request) {
    engine::SeedRequest& r = request.seed;
    std::string first = r.paths.empty() ? "" : r.paths.front().string();
    std::vector<std::string> all(r.paths.size() > 1 ? r.paths.begin() : r.paths.end(),
                                 r.paths.end());
    f("path", first);
    f("paths", all, Presence::kSparse);
    if (all.empty()) all = {first};
    if constexpr (kReadsJson<decltype(f)>) r.paths.assign(all.begin(), all.end());
    P2P_KEYS(kOptional, rehash);
    P2P_KEYS(kSparse, link, trackers, chunk_bytes, name, identity, keeps_id);
    std::vector<std::string> older(r.older.begin(), r.older.end());
    f("older", older, Presence::kSparse);
    if constexpr (kReadsJson<decltype(f)>) r.older.assign(older.begin(), older.end());
    json_fields(f, r.tree);
    f("transient", r.is_transient, Presence::kSparse);
    bool is_supported = true;  // for check_command_version(), also that of 0.9.0
    f("tell_refused", is_supported, Presence::kSparse);
  }
};

struct GrantRequest {
  static constexpr const char* kOp = "grant";
  Link link;
  std::optional<std::int64_t> expiry;
  friend void json_fields(auto& f, GrantRequest& r) {
    P2P_KEYS(kRequired, link);
    P2P_KEYS(kSparse, expiry);
  }
};

struct RevokeRequest {
  static constexpr const char* kOp = "revoke";
  std::string grant_id, link;  // the grant itself, if the command has it
  friend void json_fields(auto& f, RevokeRequest& r) { P2P_KEYS(kOptional, grant_id, link); }
};

struct RevocationsRequest {
  static constexpr const char* kOp = "revocations";
  std::string grant_id;  // that is about to be renewed, if any
  friend void json_fields(auto& f, RevocationsRequest& r) { P2P_KEYS(kSparse, grant_id); }
};

// See release/agent_names.h.
struct NameRequest {
  static constexpr const char* kOp = "name";
  std::string link, known;
  bool follows = false;
  std::vector<HostPort> trackers;
  friend void json_fields(auto& f, NameRequest& r) {
    P2P_KEYS(kOptional, link, follows);
    P2P_KEYS(kSparse, known, trackers);
  }
};

// See agent/queries.h. Each op has only its own keys.
struct QueryRequest {
  std::string op;
  double timeout = 0;  // in seconds; an invalid one is refused
  std::size_t page_rows = 0;
  std::vector<HostPort> join, trackers, host_trackers, members;
  std::vector<Endpoint> known;
  std::vector<std::string> statuses;
  Link link;
  bool watches = false;  // see node::QueryConfig
  friend void json_fields(auto& f, QueryRequest& r) {
    P2P_KEYS(kHint, op);
    P2P_KEYS(kRequired, timeout);
    P2P_KEYS(kSparse, join, known, page_rows);
    if (r.op == "members") P2P_KEYS(kSparse, statuses);
    if (r.op != "lookup") return;
    P2P_KEYS(kRequired, link);
    P2P_KEYS(kSparse, trackers, host_trackers, members, watches);
  }
};
inline constexpr const char* kQueryOps[] = {"members", "reachability", "lookup"};

// The data is one of these:
//
//   link, name, bytes             a content, of which this host needs only the manifest
//   stored, key, name, resolved   entries of this engine; the key gives the request's id
//   stored                        one entry, whose id is that of the request
//   link or key                   for a withdrawal
//   text                          the name or id prefix of an existing request
struct ReplicateRequest {
  static constexpr const char* kOp = "replicate";
  std::uint32_t copies = 0;  // or replica::kAllHosts; 0 withdraws the request
  double lifetime_seconds = 0, timeout_seconds = 0;
  std::string zone = {};
  bool purge = false, wait = false;
  std::vector<std::string> trackers = {};

  std::optional<Link> link = std::nullopt;
  std::uint64_t bytes = 0;
  std::vector<ContentId> stored = {};
  std::string key = {}, name = {}, text = {};
  bool image = false;
  std::int64_t resolved = 0;  // of an image: the Unix time of the request for its name
  // Empty for the operator.
  std::string owner = {}, owner_key = {};
  bool is_by_operator = false;
  std::string signer = {};  // the seed of the key that signs in a cluster with operators
  bool is_seed = false;
  std::string own_signer = {};  // takes its place if only this one is an operator
  // For an import without `stored`: the imported tag or digest that has the items.
  std::string source = {};
  // If set, the op prunes the imported repository `name` or the `series` instead; see
  // replica/version_pruner.h.
  std::optional<std::uint64_t> keep = std::nullopt;
  std::string series = {};  // of a seeded path; see replica::seed_series()
  engine::Requester user = {};

  friend void json_fields(auto& f, ReplicateRequest& r) {
    bool all = r.copies == UINT32_MAX;
    f("all", all, Presence::kSparse);
    if (!all) P2P_KEYS(kOptional, copies);
    if (kReadsJson<decltype(f)> && all) r.copies = UINT32_MAX;
    f("seconds", r.lifetime_seconds, Presence::kOptional);
    f("timeout", r.timeout_seconds, Presence::kOptional);
    f("operator", r.is_by_operator, Presence::kSparse);
    P2P_KEYS(kOptional, zone, purge, wait, trackers, bytes, name, text, image, resolved);
    P2P_KEYS(kSparse, link, stored, key, owner, owner_key, signer, is_seed, own_signer);
    P2P_KEYS(kSparse, source, keep, series);
  }
};

struct ReplicasRequest {
  static constexpr const char* kOp = "replicas";
  std::vector<std::string> trackers;
  friend void json_fields(auto& f, ReplicasRequest& r) { P2P_KEYS(kOptional, trackers); }
};

struct HostsRequest {
  static constexpr const char* kOp = "hosts";
  std::vector<std::string> trackers = {};
  bool requests = false;  // list those too
  // Retires the dead hosts of this name, and of this address if there is one. Only they are listed.
  std::string retire = {}, address = {};
  Duration timeout{};       // for the first response; 0: the default
  std::string signer = {};  // as in ReplicateRequest
  friend void json_fields(auto& f, HostsRequest& r) {
    P2P_KEYS(kSparse, signer);
    P2P_KEYS(kOptional, trackers, requests, retire, address, timeout);
  }
};

// The host goes on draining if the call ends early.
struct DrainRequest {
  static constexpr const char* kOp = "drain";
  bool undo = false;
  Duration timeout{};  // 0: none
  engine::Requester user = {};
  friend void json_fields(auto& f, DrainRequest& r) { P2P_KEYS(kOptional, undo, timeout); }
};

// See doctor/agent_checks.h.
struct DoctorRequest {
  static constexpr const char* kOp = "doctor";
  std::string check;
  Duration timeout{};
  std::vector<std::string> trackers = {};
  std::optional<Link> link = {};
  bool blob = false;
  std::string id = {};
  std::optional<std::uint64_t> bytes = {};
  std::string server = {};
  bool only_by_proxy = false;
  engine::Requester user = {};
  friend void json_fields(auto& f, DoctorRequest& r) {
    P2P_KEYS(kOptional, check, timeout, trackers);
    P2P_KEYS(kSparse, link, blob, id, bytes, server);
    f("only_by_proxy", r.only_by_proxy, r.server.empty() ? Presence::kSparse : Presence::kOptional);
  }
};

// See images/image_service.h.
struct ImageRequest {
  struct Login {
    std::string authorization, refresh_token, place;
    friend void json_fields(auto& f, Login& r) {
      P2P_KEYS(kOptional, authorization, refresh_token, place);
    }
  };
  std::string op, image;
  std::vector<std::string> platforms;
  std::optional<Login> login;
  std::string registry;
  engine::Requester user = {};
  friend void json_fields(auto& f, ImageRequest& r) {
    P2P_KEYS(kHint, op);
    P2P_KEYS(kRequired, image);
    P2P_KEYS(kSparse, platforms, login);
    if (r.op == "images_hold") P2P_KEYS(kSparse, registry);
  }
};
inline constexpr const char* kImagesFetchOp = "images_fetch";
inline constexpr const char* kImagesHoldOp = "images_hold";

// Comes with a file; see Control::serve_with_file().
struct UploadRequest {
  static constexpr const char* kOp = "images_upload";
  struct Blob {
    Sha256 digest;
    std::uint64_t offset = 0, bytes = 0;
    friend void json_fields(auto& f, Blob& r) { P2P_KEYS(kRequired, digest, offset, bytes); }
  };
  std::string image;
  std::vector<Blob> blobs;
  friend void json_fields(auto& f, UploadRequest& r) { P2P_KEYS(kRequired, image, blobs); }
};

// The keys of each request, beside "op".
using Requests = std::map<std::string, std::set<std::string>>;

// The requests of this version.
Requests own_requests();
// A hash of own_requests() and the version.
const std::string& own_requests_tag();

// Refuses the request of a command before version 0.9.0. May throw JSON exceptions.
Status check_command_version(const nlohmann::json& request);

// kUsage unless an agent that understands `known` would do exactly this.
Status check_understood(const nlohmann::json& request, const Requests& known);

}  // namespace p2p::agent
