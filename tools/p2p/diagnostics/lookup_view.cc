#include "tools/p2p/diagnostics/lookup_view.h"

#include <algorithm>
#include <cmath>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/units.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

using agent::LookupRow;

std::string ip_of(const std::string& address) { return address.substr(0, address.rfind(':')); }

// The slowest host is the one that will finish last. One that does not report may have hung.
auto slowest_first(const LookupRow& peer) {
  const int percent = peer.have_percent.value_or(0);
  const auto rate = static_cast<double>(peer.down_bytes_per_second.value_or(0));
  const double time_left = rate > 0 ? (100 - percent) / rate : INFINITY;
  return std::tuple(peer.complete, !peer.is_fetching(), peer.is_fetching() ? -time_left : 0,
                    percent, peer.host);
}

std::string share_of_peer(const LookupRow& peer) {
  if (peer.complete) return "complete";
  if (!peer.have_percent) return "partial";
  return absl::StrCat(*peer.have_percent, " %", peer.fresh ? "" : " (stale)");
}

std::vector<std::string> peer_row(const LookupRow& peer) {
  const auto rate_text = [](const std::optional<std::uint64_t>& rate, bool shows_zero) {
    return rate && (*rate > 0 || shows_zero) ? format_rate(static_cast<double>(*rate)) : "-";
  };
  return {peer.host.value_or("-"),
          peer.peer,
          share_of_peer(peer),
          peer.is_fetching() ? rate_text(peer.down_bytes_per_second, true) : "-",
          rate_text(peer.up_bytes_per_second, false),
          absl::StrJoin(peer.told_by, ", ")};
}

}  // namespace

HostNames::HostNames(const std::vector<agent::ListedAgent>& agents) {
  for (const agent::ListedAgent& host : agents) {
    // The address of a dead host may belong to another one by now.
    if (host.state == "down" || host.state == "retired") continue;
    for (const std::string& key : {host.address, ip_of(host.address)})
      if (auto& known = names_.try_emplace(key, host.name).first->second; known != host.name)
        known.reset();
  }
}

std::optional<std::string> HostNames::of(const std::string& peer) const {
  for (const std::string& key : {peer, ip_of(peer)})
    if (const auto found = names_.find(key); found != names_.end()) return found->second;
  return std::nullopt;
}

LookupView::LookupView(const agent::QueryResult& result, const HostNames& names)
    : swarm(result.swarm), unlisted(result.unlisted) {
  for (LookupRow& row : result.rows.get<std::vector<LookupRow>>()) {
    if (!row.peer.empty()) row.host = names.of(row.peer);
    (row.peer.empty() ? owners : peers).push_back(std::move(row));
  }
  std::ranges::stable_sort(peers, {}, slowest_first);
}

bool LookupView::is_fetching() const { return std::ranges::any_of(peers, &LookupRow::is_fetching); }

bool LookupView::awaits_rates() const {
  return unlisted && std::ranges::any_of(peers, [](const LookupRow& peer) {
           return peer.is_fetching() && !peer.down_bytes_per_second;
         });
}

// A tracker's page shows the swarm by its id.
std::string LookupView::owners_text() const {
  std::vector<std::vector<std::string>> rows = {{"OWNER", "ADDRESS", "STATUS", "RESPONSE"}};
  for (const LookupRow& row : owners)
    rows.push_back({short_member_id(row.owner), row.address, row.status, row.said});
  return absl::StrCat(table_text(rows), "\nswarm ", swarm, "\n");
}

std::string LookupView::peers_text(std::size_t max_rows) const {
  if (peers.empty()) return "";

  const std::size_t shown = std::min(peers.size(), max_rows);
  std::vector<std::vector<std::string>> rows = {
      {"HOST", "PEER", "HAS", "DOWN", "UP", "REPORTED BY"}};
  for (std::size_t i = 0; i < shown; ++i) rows.push_back(peer_row(peers[i]));
  const std::size_t more = peers.size() - shown + unlisted.value_or(0);
  return table_text(rows) + (more > 0 ? "and " + counted(more, "more peer") + "\n" : "");
}

std::string short_member_id(const std::string& text) {
  // Addresses have a port. The length is that of PeerId::short_hex().
  return text.find(':') == text.npos ? text.substr(0, 8) : text;
}

}  // namespace p2p::cli
