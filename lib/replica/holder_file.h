// The files in which agents and planners keep replica requests across restarts. docs/formats.md
// has their layout.
#pragma once

#include <optional>
#include <utility>
#include <vector>

#include "replica/request.h"

namespace p2p::replica {

struct StoredRequest {
  RequestPtr request;
  bool is_held = false;
  std::optional<std::int64_t> expires_at_uptime = std::nullopt;  // see HostClock
};

struct HolderState {
  std::vector<StoredRequest> requests = {};
  bool is_draining = false;
};

inline constexpr char kHolderFileName[] = "replicas";
// The rest of a HolderState. It has a file of its own, so that version 0.2 can read the first.
inline constexpr char kHolderExtrasName[] = "replica-extras";
inline constexpr std::uint64_t kMaxHolderFileBytes = std::uint64_t{2} << 30;

// The encodings of the requests in a file. A file is written whole for each change, and encoding
// its thousands of unchanged requests again would take most of that time. They are reused if
// the requests are sorted by id.
using EncodedRequests = std::vector<std::pair<RequestPtr, Bytes>>;

// `last` is used and updated if it is given. Errors: kMalformed.
Bytes encode_holder_file(const std::vector<StoredRequest>& stored, EncodedRequests* last = nullptr);
Result<std::vector<StoredRequest>> decode_holder_file(ByteView bytes);
Bytes encode_holder_extras(const HolderState& state);
Status decode_holder_extras(ByteView bytes, HolderState& state);

struct PlannerState {
  Bytes key_hints;  // of the cluster's keys, which tell it from another cluster at the same port
  std::vector<RequestPtr> requests;
};
Bytes encode_planner_file(const PlannerState& state, EncodedRequests* last = nullptr);
Result<PlannerState> decode_planner_file(ByteView bytes);

}  // namespace p2p::replica
