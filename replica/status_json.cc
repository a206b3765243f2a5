#include "replica/status_json.h"

#include <nlohmann/json.hpp>

namespace p2p::replica {
namespace {

const char* shortage_name(const Tally& tally) {
  if (tally.request->is_withdrawn()) return "withdrawn";
  switch (tally.shortage) {
    case Shortage::kNone:
      return "ok";
    case Shortage::kPending:
      return "pending";
    case Shortage::kNoRoom:
      return "no-room";
    case Shortage::kNoSource:
      return "no-source";
  }
  return "";
}

const char* copy_state_name(const Location& location) {
  if (location.is_down) return "down";
  if (has_failed(location.state)) return "failed";
  return location.state == CopyState::kComplete ? "complete" : "fetching";
}

}  // namespace

nlohmann::json tally_json(const Tally& tally) {
  const Request& request = *tally.request;
  return {
      {"id", request.id.hex()},      {"name", request.name},          {"bytes", request.bytes()},
      {"all", request.is_for_all()}, {"zone", request.zone},          {"expires", request.expires},
      {"wanted", tally.wanted},      {"complete", tally.complete},    {"fetching", tally.fetching},
      {"down", tally.down},          {"state", shortage_name(tally)}, {"reason", tally.reason}};
}

nlohmann::json location_json(const Location& location) {
  return {{"name", location.host.name},
          {"address", location.host.address},
          {"zone", location.host.zone},
          {"state", copy_state_name(location)},
          {"problem", location.problem}};
}

nlohmann::json overview_json(const Overview& overview) {
  return {{"hosts", overview.hosts},
          {"space_bytes", overview.space},
          {"used_bytes", overview.used},
          {"time", overview.unix_ms / 1000},
          {"settled", overview.is_settled}};
}

}  // namespace p2p::replica
