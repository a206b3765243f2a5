// p2p reachability: which members do not answer this host, whatever the others think of them.
#include <nlohmann/json.hpp>

#include "base/exit_code.h"
#include "tools/p2p/diagnostics/query_options.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

void print_silent_members(const nlohmann::json& silent, std::size_t pinged) {
  const std::string members = counted(pinged, "member", "members");
  if (silent.empty()) return print(pinged, " of ", members, " reachable\n");
  std::vector<std::vector<std::string>> rows = {{"UNREACHABLE", "ADDRESS", "CLUSTER STATUS"}};
  for (const auto& member : silent.get<std::vector<agent::MemberRow>>())
    rows.push_back({short_member_id(member.id), member.address, member.status});
  print(table_text(rows));
  print(silent.size(), " of ", members, " unreachable\n");
}

Result<int> reachability(const QueryOptions& options) {
  const agent::ClusterQuery request{agent::ClusterQuery::Kind::kReachability};
  return query(options, request, [&](const agent::QueryResult& result) -> Result<int> {
    if (!options.json) print_silent_members(result.rows, result.pinged);
    return result.rows.empty() ? kOk : kFailed;
  });
}

}  // namespace

void add_reachability(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "reachability", reachability,
                  "Ping every gossip member, and list the unreachable ones");
  add_cluster_options(*command, *options);
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer(
      "Example:\n"
      "  p2p reachability --join first.example:7946\n\n"
      "Each member gets up to three UDP pings, one second apart, at most 1,000 per second in "
      "total. An unreachable member with the status `alive` is reached by other members, but not "
      "by this host.\n\n"
      "Exit codes: 0: all responded; 1: some did not; 4: none did.");
}

}  // namespace p2p::cli
