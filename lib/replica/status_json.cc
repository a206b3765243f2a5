#include "replica/status_json.h"

#include <array>

#include "replica/imports.h"

namespace p2p::replica {
namespace {

const char* shortage_name(const Tally& tally) {
  constexpr std::array kShortages = {"ok", "pending", "no-room", "no-source"};
  if (tally.request->is_withdrawn()) return "withdrawn";
  return kShortages.at(static_cast<std::size_t>(tally.shortage));
}

const char* copy_state_name(const Location& location) {
  if (location.is_down) return "down";
  if (has_failed(location.state)) return "failed";
  return location.state == CopyState::kComplete ? "complete" : "fetching";
}

}  // namespace

agent::RequestRow row_of(const Tally& tally) {
  const Request& request = *tally.request;
  const auto digest = imported_digest(request);
  return {.id = request.id.hex(),
          .name = request.name,
          .zone = request.zone,
          .state = shortage_name(tally),
          .reason = tally.reason,
          .bytes = request.bytes(),
          .all = request.is_for_all(),
          .expires = request.expires,
          .wanted = tally.wanted,
          .complete = tally.complete,
          .fetching = tally.fetching,
          .down = tally.down,
          .owner = request.owner_text(),
          .content = request.content() ? request.content()->hex() : "",
          .digest = digest ? "sha256:" + digest->hex() : "",
          .imported = digest ? request.resolved : 0};
}

agent::ListedRequest::Holder row_of(const Location& location) {
  const auto& host = location.host;
  return {host.name, host.address, host.zone, copy_state_name(location), location.problem};
}

agent::ListedAgent row_of(const HostRow& row) {
  constexpr std::array kStates = {"up", "draining", "stopping", "down", "retired"};
  return {.name = row.host.name,
          .address = row.host.address,
          .zone = row.host.zone,
          .version = row.version,
          .state = kStates.at(static_cast<std::size_t>(row.state)),
          .problem = row.problem,
          .last_seen_seconds = row.silent_seconds,
          .space_bytes = row.space,
          .used_bytes = row.used,
          .replicas = row.replicas,
          .free_bytes = row.free_bytes == UINT64_MAX ? std::nullopt : std::optional(row.free_bytes),
          .enforces_operators = row.enforces};
}

}  // namespace p2p::replica
