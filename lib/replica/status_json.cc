#include "replica/status_json.h"

#include <array>

#include "absl/strings/str_cat.h"
#include "replica/imports.h"
#include "replica/version_stamp.h"

namespace p2p::replica {
namespace {

static_assert(agent::kMaxClusterRequests == kMaxRequests &&
              agent::kLegacyHostReplicas == kLegacyMaxReplicas);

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
          .imported = digest ? request.resolved : 0,
          .requested = requested_at(request)};
}

agent::RequestRow row_of(const Tally& tally, const Overview& overview) {
  const Request& request = *tally.request;
  agent::RequestRow row = row_of(tally);
  if (overview.operators.empty() || !is_import(request) || !is_import_tag(request)) return row;
  // Only a pull verifies the signature, since thousands of them would stall the agent.
  if (request.seal && std::ranges::count(overview.operators, request.seal->signer) > 0) return row;

  // `replicate` replaces the copies, zone and expiry, so the command repeats them. It has the id,
  // since any host may have chosen the name, and the text is pasted into a shell.
  constexpr std::size_t kIdDigits = 12;
  const std::int64_t left = request.expires - static_cast<std::int64_t>(overview.unix_ms / 1000);
  row.renewal = absl::StrCat("p2p replicate ", row.id.substr(0, kIdDigits), " --copies ",
                             row.all ? "all" : std::to_string(request.copies));
  if (!request.zone.empty()) absl::StrAppend(&row.renewal, " --zone ", request.zone);
  if (request.expires != 0)
    absl::StrAppend(&row.renewal, " --for ", std::max<std::int64_t>(left, 1), "s");
  return row;
}

agent::ListedRequest::Holder row_of(const Location& location) {
  const auto& host = location.host;
  return {host.name, host.address, host.zone, copy_state_name(location), location.problem};
}

agent::ListedAgent row_of(const HostRow& row) {
  constexpr std::array kStates = {"up", "draining", "stopping", "down", "retired"};
  std::optional<agent::ListedAgent::Rates> rates;
  if (const auto& limits = row.limits)
    rates = {limits->up, limits->down, limits->peer_up, limits->peer_down};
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
          .enforces_operators = row.enforces,
          .max_replicas = row.max_replicas,
          .rate_limits = rates};
}

}  // namespace p2p::replica
