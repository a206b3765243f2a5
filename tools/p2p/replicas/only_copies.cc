#include "tools/p2p/replicas/only_copies.h"

#include <algorithm>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "base/hex_id.h"
#include "client/query_client.h"
#include "client/store_client.h"
#include "engine/cache/entry_record.h"
#include "engine/report.h"
#include "kube/model_folder.h"
#include "net/sockets/address.h"
#include "os/state_file.h"
#include "tools/p2p/replicas/origin_version.h"
#include "tools/p2p/replicas/replica_call.h"

namespace p2p::cli {
namespace {

constexpr Duration kCopyLookupTimeout = std::chrono::seconds(5);
constexpr std::size_t kShownOnlyCopies = 5;

// Whether a reference keeps the content for other hosts too. The pin of a deployment serves only
// this host. The chart pins its models as the operator, but each node can fetch them from their
// source.
bool must_outlive_host(const engine::ListedContent& content, const kube::ModelFolder& models) {
  const auto is_seed = [](const std::string& owner) {
    return engine::kind_of_owner(owner) == engine::OwnerKind::kSeed;
  };
  const auto is_lasting = [](const auto& pin) {
    return !pin.first.starts_with(engine::kFolderOwner);
  };
  return std::ranges::any_of(content.owners, is_seed) ||
         (std::ranges::any_of(content.pins, is_lasting) && !models.has_pinned(content.id));
}

// The agent also reports a path as missing if it cannot read it, and this command may see other
// mounts than the agent. So both must agree.
bool is_deleted_path(const engine::ListedContent& content) {
  return content.problem_kind == engine::problem_name(engine::Problem::Kind::kMissing) &&
         !content.source.empty() && !may_exist(content.source);
}

// Judges the peers that trackers list. They list a dead peer for a while, and a host that drains.
class OtherHosts {
 public:
  enum class Fate { kStays, kGoes, kUnknown };

  static Result<OtherHosts> read(const client::Client& agent) {
    OtherHosts hosts;
    P2P_ASSIGN(const auto status,
               client::decode_response<agent::StatusDetails>(agent.full_status()));
    hosts.own_ = status.addresses;
    if (!check_can_replicate({}, agent)) return hosts;  // no planner lists the agents

    P2P_ASSIGN(agent::ClusterListing listing, read_hosts({}, {}, agent));
    hosts.agents_ = std::move(listing.hosts);
    return hosts;
  }

  Fate fate_of(const std::string& peer) const {
    const auto endpoint = Endpoint::parse(peer);
    const auto is_peer = [&](const HostPort& own) { return own.to_string() == peer; };
    if (!endpoint || std::ranges::any_of(own_, is_peer)) return Fate::kGoes;

    // A process on this host goes with it. Peers on loopback are a cluster on one machine.
    const IpAddress& address = endpoint->address;
    if (!address.is_loopback() && std::ranges::count(net::host_addresses(), address) > 0)
      return Fate::kGoes;

    // A host that was rebuilt is listed twice under its address.
    Fate fate = Fate::kUnknown;
    for (const agent::ListedAgent& each : agents_) {
      if (each.address != peer) continue;
      if (each.state == "up") return Fate::kStays;
      fate = Fate::kGoes;
    }
    return fate;
  }

 private:
  std::vector<HostPort> own_;
  std::vector<agent::ListedAgent> agents_;
};

Result<std::vector<agent::LookupRow>> look_up_copies(const client::Client& agent,
                                                     const Link& link) {
  const agent::ClusterQuery query{.kind = agent::ClusterQuery::Kind::kLookup,
                                  .link = link,
                                  .timeout_seconds = to_seconds(kCopyLookupTimeout)};
  P2P_ASSIGN(const agent::QueryResult found, client::run_query(agent, query));
  if (!found.responded) return unreachable_error("no tracker or member responds");
  return found.rows.get<std::vector<agent::LookupRow>>();
}

// `hosts` is read at its first use.
Result<bool> has_other_copy(const client::Client& agent, const Link& link,
                            std::optional<OtherHosts>& hosts) {
  P2P_ASSIGN(const auto rows, look_up_copies(agent, link));

  Link seeders{.content = link.content, .secret = link.secret};
  for (const agent::LookupRow& row : rows) {
    if (!row.complete) continue;
    if (!hosts) P2P_SET(hosts, OtherHosts::read(agent));
    const OtherHosts::Fate fate = hosts->fate_of(row.peer);
    if (fate == OtherHosts::Fate::kStays) return true;
    if (const auto address = HostPort::parse(row.peer); address && fate != OtherHosts::Fate::kGoes)
      add_addresses(seeders.seeders, {*address});
  }
  if (seeders.seeders.empty()) return false;

  // A peer that is no agent counts only if it responds as a seeder.
  P2P_ASSIGN(const auto responses, look_up_copies(agent, seeders));
  return std::ranges::any_of(responses, [](const agent::LookupRow& row) {
    return row.status == "seeder" && row.answered;
  });
}

Result<std::vector<std::string>> only_copies(const client::Client& agent,
                                             std::set<std::string>& settled) {
  const kube::ModelFolder models(std::filesystem::path(agent.status().store).parent_path());
  const Result<nlohmann::json> response = agent.ask(agent::ListRequest());
  P2P_ASSIGN(const auto listed,
             client::decode_response<std::vector<engine::ListedContent>>(response, "contents"));
  if (const auto hidden = response->value("hidden_references", std::size_t{0}); hidden > 0)
    return usage_error("other users keep ", counted(hidden, "private content"),
                       " here, which only root can see");

  std::optional<OtherHosts> hosts;
  std::vector<std::string> titles;
  for (const engine::ListedContent& content : listed) {
    if (content.replica) settled.insert(content.id);
    const bool has_data =
        (content.bytes_verified > 0 || content.state == "complete") && !is_deleted_path(content);
    if (settled.contains(content.id) || !has_data || !must_outlive_host(content, models)) continue;

    Link link{id_of_hex<ContentId>(content.id).value_or(ContentId())};
    if (content.access == "link") P2P_SET(link, client::link_of(agent, content.id));
    P2P_ASSIGN(const bool has_copy, has_other_copy(agent, link, hosts));
    if (has_copy) continue;

    P2P_ASSIGN(const bool is_at_origin, is_served_by_origin(agent, content));
    if (is_at_origin)
      settled.insert(content.id);
    else
      titles.push_back(
          absl::StrCat(content.name, " (", content.id.substr(0, kRequestIdDigits), ")"));
  }
  return titles;
}

}  // namespace

Result<bool> has_other_copy(const client::Client& agent, const Link& link) {
  std::optional<OtherHosts> hosts;
  return has_other_copy(agent, link, hosts);
}

Status check_pins_have_copies(const client::Client& agent, std::set<std::string>& settled) {
  auto titles = only_copies(agent, settled);
  if (!titles && titles.error().code == ErrorCode::kInterrupted) return titles.error();
  if (!titles)
    return titles.error().reworded(
        "cannot tell whether other hosts have this host's pinned or seeded contents: ",
        titles.error().message,
        ". Do not switch this host off; to drain it all the same, pass --force");
  if (titles->empty()) return {};

  const std::size_t count = titles->size();
  titles->resize(std::min(count, kShownOnlyCopies));
  return usage_error(Cause::kInUse, "this host has the only copy of ",
                     counted(count, "pinned or seeded content"), ": ", absl::StrJoin(*titles, ", "),
                     count > titles->size() ? ", ..." : "",
                     ". Keep each with `p2p replicate NAME --copies 1 --wait`, which opens it to "
                     "all users of the cluster, and drain again, or "
                     "pass --force to give them up");
}

}  // namespace p2p::cli
