// p2p members: who is in the cluster, and who is not any more.
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "base/units.h"
#include "tools/p2p/diagnostics/query_options.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

struct MembersOptions : QueryOptions {
  std::vector<std::string> statuses;
};

Result<int> members(const MembersOptions& options) {
  const agent::ClusterQuery request{agent::ClusterQuery::Kind::kMembers, options.statuses};
  return query(options, request, [&](const agent::QueryResult& result) -> Result<int> {
    if (options.json) return kOk;
    std::vector<std::vector<std::string>> rows = {{"ID", "ADDRESS", "SERVICE", "STATUS", "SINCE"}};
    for (const auto& member : result.rows.get<std::vector<agent::MemberRow>>()) {
      const int port = member.service_port;
      rows.push_back({short_member_id(member.id), member.address,
                      port == 0 ? "-" : absl::StrCat(port), member.status,
                      format_duration(from_seconds(member.seconds.value_or(0))) + " ago"});
    }
    print(table_text(rows));
    return kOk;
  });
}

}  // namespace

void add_members(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "members", members, "List the members of a gossip cluster");
  add_cluster_options(*command, *options);
  add_list_option(*command, "--status", options->statuses, "List only the members with this status")
      ->one_of({"alive", "suspect", "dead", "left"});
  add_json_flag(*command, options->json, kJsonLinesHelp)->envname("P2P_JSON");
  command->footer(
      "Example:\n"
      "  p2p members --join first.example:7946\n"
      "  p2p members --status dead --status left\n\n"
      "SERVICE is the member's TCP port for announces. SINCE is the start time of a live member, "
      "or the time at which a member stopped being alive. The three longest-running members "
      "remember dead and departed members for 24 hours.\n\n"
      "Exit code 4: no member responded.");
}

}  // namespace p2p::cli
