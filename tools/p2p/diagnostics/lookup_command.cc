// p2p lookup: who owns a content's list of peers, and what the owners say who has it.
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/exit_code.h"
#include "tools/p2p/diagnostics/query_options.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

std::string share_of_peer(const agent::LookupRow& peer) {
  if (peer.complete) return "complete";
  return peer.have_percent ? absl::StrCat(*peer.have_percent, " %") : "partial";
}

// A tracker's page shows the swarm by its id.
void print_owners_and_peers(const agent::QueryResult& result) {
  std::vector<std::vector<std::string>> owners = {{"OWNER", "ADDRESS", "STATUS", "RESPONSE"}};
  std::vector<std::vector<std::string>> peers = {{"PEER", "HAS", "REPORTED BY"}};
  for (const auto& row : result.rows.get<std::vector<agent::LookupRow>>()) {
    if (row.peer.empty())
      owners.push_back({short_member_id(row.owner), row.address, row.status, row.said});
    else
      peers.push_back({row.peer, share_of_peer(row), absl::StrJoin(row.told_by, ", ")});
  }
  print(table_text(owners));
  print("\nswarm " + result.swarm + "\n");
  if (peers.size() > 1) print("\n" + table_text(peers));
}

Result<int> lookup(const QueryOptions& options) {
  const agent::ClusterQuery request{agent::ClusterQuery::Kind::kLookup};
  return query(options, request, [&](const agent::QueryResult& result) -> Result<int> {
    if (!options.json) print_owners_and_peers(result);
    if (result.responded) return kOk;
    return unreachable_error(result.rows.empty() ? "no member of the cluster accepts announces; "
                                                   "start `p2p node` or an agent with --gossip"
                                                 : "no tracker, member or seeder responded to the "
                                                   "lookup; its output has the reason for each");
  });
}

}  // namespace

void add_lookup(CommandSpec& app, Run& run) {
  const auto [command, options] = add_command(
      app, run, "lookup", lookup, "Show which peers have a content, and how much of it");
  add_option(*command, "LINK", options->link,
             "The link of a content or a name, a name or id from `p2p list`, or - to read a "
             "link from stdin")
      ->required()
      ->envname("P2P_LINK");
  add_query_options(*command, *options);
  add_list_option(*command, "--tracker HOST[:PORT]", options->trackers,
                  "A tracker to query besides those in the link")
      ->group(FlagGroup::kNetwork);
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer(
      "Example:\n"
      "  p2p lookup 'p2p://...#...'\n"
      "  p2p lookup 'p2p://...#...' --join first.example:7946\n\n"
      "The owners of a content are the trackers, or the three gossip members, that keep its peer "
      "list. They are listed in the order of preference, and two of them are queried; the link's "
      "seeders are the fallback. Each returns up to 50 random peers, with their progress at their "
      "last announce, which may be minutes old.\n\n"
      "Exit codes: 0: an owner responded, even with no peers; 4: none did.");
}

}  // namespace p2p::cli
