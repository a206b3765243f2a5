// The op "fetch" and its events, some of which `fetch --json` prints too.
//
//   supply    with `older` or `compare`: the command opens the channel "supply". With `compare` it
//             carries the agent's ObjectList, and then the bitfield of those that the target has
//   target    with `only_copy`, or if the agent takes the `offer`: the command opens the channel
//   "target" open      the command may open the channel "read". Its greeting is the
//             manifest; with `tell_times`, `times` numbers of 8 bytes precede that
//   progress; waiting; warning; expired, if it needs new credentials
//   ready     the connection is the handle from then on. A detached fetch ends with "done" instead
//   pong      for each further line {"ping": true}
//
// A command that fails by itself sends {"failed": MESSAGE} before it closes the connection.
#pragma once

#include "agent/caller_json.h"
#include "agent/older_size.h"
#include "engine/engine.h"
#include "engine/options_json.h"

namespace p2p {

void json_fields(auto& f, MovedRange& r) { P2P_KEYS(kRequired, offset, earlier_offset, bytes); }
void json_fields(auto& f, ProvenRanges& r) { P2P_KEYS(kRequired, earlier, ranges); }

void json_fields(auto& f, UpdateCounts& r) {
  P2P_KEYS(kRequired, added, replaced, metadata, deleted);
}

namespace engine {

void json_fields(auto& f, LocalCopy& r) {
  P2P_KEYS(kRequired, path, name);
  P2P_KEYS(kOptional, manifest);
}

void json_fields(auto& f, PlannedCopy& r) { P2P_KEYS(kRequired, device, may_link); }

void json_fields(auto& f, TargetOffer& r) {
  P2P_KEYS(kRequired, folder, identity, owner, is_open, may_clone);
}

void json_fields(auto& f, FetchProgress::PartSize& r) { P2P_KEYS(kRequired, entries, of, bytes); }

void json_fields(auto& f, FetchProgress& r) {
  P2P_KEYS(kOptional, name, bytes_total, bytes_verified, bytes_fetched, bytes_reused, bytes_older,
           peers, share_of_limit, path);
  P2P_KEYS(kSparse, bytes_origin, bytes_zero, bytes_repeated, bytes_in_flight, bytes_wire, updated,
           part, sha256);
  f("folder", r.is_folder, Presence::kOptional);
  f("seconds", r.elapsed, Presence::kOptional);
  f("bytes_per_second", r.rate, Presence::kOptional);
}

void json_fields(auto& f, FetchWait& r) {
  f("waits_for", r.what, Presence::kOptional);
  f("because", r.why, Presence::kOptional);
  f("gives_up_in_seconds", r.gives_up_in, Presence::kOptional);
}

}  // namespace engine

namespace agent {

void json_fields(auto& f, OlderSize& r) {
  P2P_KEYS(kRequired, bytes, chunk_bytes);
  P2P_KEYS(kSparse, listing_bytes, is_unfinished);
}

// The target stays with the command, and so do the older versions, of which `older` has the sizes.
struct FetchRequest {
  static constexpr const char* kOp = "fetch";
  static FetchRequest of(const engine::Request& request, const engine::AttemptNotes& notes = {},
                         const std::vector<OlderSize>& older = {});
  // Errors: kUsage, kLimit.
  Result<engine::Request> checked() const;

  engine::Request options;  // those that have a key
  engine::AttemptNotes notes;
  std::optional<std::string> link, url, id;
  std::string sha256, default_login, demand;
  std::optional<origin::Caller> caller;
  std::optional<origin::Credentials> aws;  // of any store; also in further lines
  std::optional<std::vector<OlderSize>> older;
  bool compare = false, only_copy = false;
  std::optional<engine::LocalCopy> local_copy;
  bool served = false;  // the command sends UrlSource::served on the supply channel
  std::string output;   // absolute; of a possible only copy that is compared
  // The target of an update, if it has the files of `older`, and its engine::identity_of().
  std::string older_root, older_identity;
  bool tell_queued = false;
  bool tell_times = false;  // see Handle::object_times()
  bool store_only = false;  // it has no target, and does not read

  friend void json_fields(auto& f, FetchRequest& r) {
    P2P_KEYS(kSparse, link, url, id, sha256, default_login, demand, caller, aws, older, compare,
             only_copy);
    P2P_KEYS(kHint, tell_queued, tell_times, store_only, older_root, older_identity);
    P2P_KEYS(kSparse, output, local_copy, served);
    option_fields(f, r.options);
    note_fields(f, r.notes);
  }
  static void option_fields(auto& f, engine::Request& r) {
    P2P_KEYS(kOptional, pin, detach);
    P2P_KEYS(kSparse, trackers, limits, reads);
    json_fields(f, r.part);
    f("patience", r.timeout, Presence::kOptional);
    f("replica", r.is_replica, Presence::kSparse);
  }
  static void note_fields(auto& f, engine::AttemptNotes& r) {
    P2P_KEYS(kSparse, is_retry, retry_key, mounted, proven, planned_copy);
    P2P_KEYS(kHint, offer, has_closed_source);
    f("has_fallback", r.expects_full_store, Presence::kSparse);
    parts_field(f, "present", r.present);
    f("chunks", r.chunk_ranges, Presence::kSparse);
  }
};

inline constexpr std::size_t kObjectTimeBytes = 8;

// All events but "progress" and "waiting"; each has some of the keys.
struct FetchEvent {
  std::string token = {};  // for the channels
  std::optional<ContentId> id = {};
  std::optional<SwarmId> swarm = {};
  std::string manifest_hex = {};  // of "open", if it is small
  std::string message = {};       // of "warning"
  std::uint64_t times = 0;        // of "open"
  friend void json_fields(auto& f, FetchEvent& r) {
    P2P_KEYS(kSparse, token, id, swarm, manifest_hex, message, times);
  }
};

struct FetchReady {
  ContentId id;
  std::string name;
  std::uint64_t bytes = 0;
  std::string data, manifest;  // paths; `data` is empty for a partial entry
  friend void json_fields(auto& f, FetchReady& r) {
    P2P_KEYS(kRequired, id, name, bytes, data, manifest);
  }
};

struct SocketProgress : engine::FetchProgress {
  friend void json_fields(auto& f, SocketProgress& r) {
    json_fields(f, static_cast<engine::FetchProgress&>(r));
    P2P_KEYS(kOptional, peers_met);
  }
};

// May throw JSON exceptions.
Result<engine::Request> request_of(const nlohmann::json& json);

}  // namespace agent
}  // namespace p2p
