// p2p grant: prints a link that opens one content at an agent's grant port.
#include <nlohmann/json.hpp>

#include "agent/grant.h"
#include "agent/grant_service.h"
#include "net/log.h"
#include "os/key_file.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/replica_call.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct GrantOptions {
  std::string content, cluster_key;
  AgentOptions agent;
  double lifetime_seconds = 0;
  bool revokes = false, json = false;
};

Result<Link> grant_of(const Link& link, const GrantOptions& options) {
  std::optional<std::int64_t> expiry;
  if (options.lifetime_seconds > 0)
    expiry = engine::wall_clock_seconds() + 1 + static_cast<std::int64_t>(options.lifetime_seconds);
  if (!options.cluster_key.empty()) {
    P2P_ASSIGN(const Keyring keys, read_cluster_keys(options.cluster_key));
    return agent::make_grant(link, keys, expiry);
  }
  if (options.agent.socket.empty() && !agent_listens(options.agent))
    return Error{ErrorCode::kUsage, "no agent runs on this host; pass --cluster-key FILE",
                 Cause::kNoAgent};
  P2P_ASSIGN(const agent::Client agent, require_agent(options.agent));
  return agent::request_grant(agent, link, expiry);
}

Result<int> revoke_grant(const GrantOptions& options) {
  std::optional<Link> link;
  auto id = agent::GrantId::parse(options.content);
  if (!id) {
    const auto read = read_link(options.content);
    if (!read || !read->secret)
      return Error{
          ErrorCode::kUsage,
          "--revoke takes a grant, or its id as an agent logs it; check it for a typing error"};
    link = *read;
    id = agent::id_of_grant(*read->secret);
  }
  P2P_ASSIGN(const agent::Client agent, require_agent(options.agent));
  P2P_TRY(agent::request_revocation(agent, *id, link));
  if (id->is_shared())
    net::log_warn(
        "this grant was made without --for, so all such grants of its content are revoked. Agents "
        "of version 0.2 still accept them");
  options.json ? print_json({{"grant_id", id->hex()}, {"revoked", true}})
               : print("revoked grant " + id->hex() + "\n");
  return kOk;
}

Result<int> print_grant(const GrantOptions& options) {
  if (options.revokes) return revoke_grant(options);
  P2P_ASSIGN(const Link link, link_or_content(options.content, options.agent));
  P2P_ASSIGN(const Link grant, grant_of(link, options));
  const agent::GrantId id = agent::id_of_grant(*grant.secret);
  if (!options.json && !id.is_shared()) net::log_info("created grant " + id.hex());
  if (options.json)
    print_json({{"grant", grant.to_string()},
                {"id", link.content.hex()},
                {"grant_id", id.hex()},
                {"expires", id.expiry() ? nlohmann::json(*id.expiry()) : nlohmann::json()}});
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
  command
      ->add_option("--for", options->lifetime_seconds,
                   "Make a grant that expires after this time, like 30d, and can be revoked alone")
      ->envname("P2P_GRANT_FOR")
      ->transform(check_lifetime)
      ->type_name("TIME");
  command->add_flag("--revoke", options->revokes,
                    "CONTENT is a grant or its id: revoke it at all agents");
  add_file_option(*command, "--cluster-key", options->cluster_key,
                  "Use this key file instead of the agent's key");
  add_agent_options(*command, options->agent, false);
  add_json_flag(*command, options->json);
  command->footer(
      "Example:\n"
      "  p2p grant model --for 30d\n"
      "  p2p fetch GRANT -o /data/model --agent tcp://192.0.2.7:7950\n"
      "  p2p grant --revoke GRANT\n\n"
      "A grant works at every agent that runs with --grants, until it expires, is revoked, or its "
      "key leaves the key file. Treat it as a password.");
  command->callback([options, &run] { run = body_of(options, print_grant); });
}

}  // namespace p2p::cli
