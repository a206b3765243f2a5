#include "replica/status_json.h"

#include <array>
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
    case Shortage::kNoSpace:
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
  return {{"id", request.id.hex()},
          {"name", request.name},
          {"bytes", request.bytes()},
          {"all", request.is_for_all()},
          {"zone", request.zone},
          {"expires", request.expires},
          {"wanted", tally.wanted},
          {"complete", tally.complete},
          {"fetching", tally.fetching},
          {"down", tally.down},
          {"state", shortage_name(tally)},
          {"reason", tally.reason},
          {"owner", request.owner_text()},
          {"content", request.content() ? request.content()->hex() : ""}};
}

nlohmann::json location_json(const Location& location) {
  return {{"name", location.host.name},
          {"address", location.host.address},
          {"zone", location.host.zone},
          {"state", copy_state_name(location)},
          {"problem", location.problem}};
}

nlohmann::json host_json(const HostRow& row) {
  constexpr std::array kStates = {"up", "draining", "stopping", "down", "retired"};
  return {{"name", row.host.name},
          {"address", row.host.address},
          {"zone", row.host.zone},
          {"version", row.version},
          {"state", kStates.at(static_cast<std::size_t>(row.state))},
          {"last_seen_seconds", row.silent_seconds},
          {"free_bytes",
           row.free_bytes == UINT64_MAX ? nlohmann::json() : nlohmann::json(row.free_bytes)},
          {"space_bytes", row.space},
          {"used_bytes", row.used},
          {"replicas", row.replicas},
          {"problem", row.problem}};
}

nlohmann::json overview_json(const Overview& overview) {
  return {{"hosts", overview.hosts},
          {"space_bytes", overview.space},
          {"used_bytes", overview.used},
          {"time", overview.unix_ms / 1000},
          {"settled", overview.is_settled}};
}

}  // namespace p2p::replica
