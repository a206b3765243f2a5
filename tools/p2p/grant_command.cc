// p2p grant: prints a link that opens one content at an agent's grant port.
#include <nlohmann/json.hpp>

#include "agent/grant.h"
#include "agent/grant_service.h"
#include "os/key_file.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct GrantOptions {
  std::string content, cluster_key;
  AgentOptions agent;
  bool json = false;
};

Result<Link> grant_of(const Link& link, const GrantOptions& options) {
  if (!options.cluster_key.empty()) {
    P2P_ASSIGN(const Keyring keys, read_cluster_keys(options.cluster_key));
    return agent::make_grant(link, keys);
  }
  if (options.agent.socket.empty() && !agent_listens(options.agent))
    return Error{ErrorCode::kUsage, "no agent runs on this host; pass --cluster-key FILE",
                 Cause::kNoAgent};
  P2P_ASSIGN(const agent::Client agent, require_agent(options.agent));
  return agent::request_grant(agent, link);
}

Result<int> print_grant(const GrantOptions& options) {
  P2P_ASSIGN(const Link link, link_or_content(options.content, options.agent));
  P2P_ASSIGN(const Link grant, grant_of(link, options));
  if (options.json)
    print_json({{"grant", grant.to_string()}, {"id", link.content.hex()}});
  else
    print(grant.to_string() + "\n");
  return kOk;
}

}  // namespace

void add_grant(CommandSpec& app, Run& run) {
  auto options = std::make_shared<GrantOptions>();
  CommandSpec* command = app.add_subcommand(
      "grant", "Print a link with which a pod gets one content without the cluster key");
  command
      ->add_option("CONTENT", options->content,
                   "A link, a name or id from `p2p list`, or - to read a link from stdin")
      ->required();
  add_file_option(*command, "--cluster-key", options->cluster_key,
                  "Use this key file instead of the agent's key");
  add_agent_options(*command, options->agent, false);
  add_json_flag(*command, options->json);
  command->footer(
      "Example:\n"
      "  p2p grant model\n"
      "  p2p fetch GRANT -o /data/model --agent tcp://192.0.2.7:7950\n\n"
      "A grant works at every agent that runs with --grants, until its key is removed from the key "
      "file. Treat it as a password.");
  command->callback([options, &run] { run = body_of(options, print_grant); });
}

}  // namespace p2p::cli
