// p2p grant: prints, revokes or lists the links that open one content at an agent's grant port.
#include <algorithm>
#include <nlohmann/json.hpp>

#include "agent/grant.h"
#include "agent/grant_service.h"
#include "client/grant_client.h"
#include "net/log.h"
#include "os/key_file.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/replicas/replica_call.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/store/grant_history.h"
#include "tools/p2p/table_text.h"

namespace p2p::cli {
namespace {

constexpr std::size_t kShownContentDigits = 12;

struct GrantOptions : NetworkOptions {
  std::string content;
  double lifetime_seconds = 0;
  bool revokes = false, lists = false, json = false;

  bool can_ask_cluster() const {
    return !cluster_key.empty() && (!trackers.empty() || !gossip.join.empty());
  }
};

Result<client::Client> require_grant_agent(const GrantOptions& options) {
  auto agent = require_agent(options.agent);
  if (agent || agent.error().cause != Cause::kNoAgent) return agent;
  return agent.error().reworded(agent.error().message +
                                ". Without an agent, pass --cluster-key with --tracker or --join");
}

// The agent that has the revocations of this command's cluster. Nothing if there is none, or if
// the command is to ask the trackers or members itself.
Result<std::optional<client::Client>> agent_for_revocations(const GrantOptions& options) {
  const std::optional<client::Client> none;
  if (options.cluster_key.empty()) {
    for (const char* flag : {"--tracker", "--join"})
      warn_of_no_effect(flag, "without --cluster-key");
    P2P_ASSIGN(client::Client agent, require_grant_agent(options));
    return std::optional(std::move(agent));
  }
  if (origin_of("--tracker") == "--tracker" || origin_of("--join") == "--join" ||
      !agent_listens(options.agent))
    return none;
  P2P_ASSIGN(client::Client agent, require_agent(options.agent));
  // The agent has the key also for users who may not read its file.
  const auto keys = read_cluster_keys(options.cluster_key);
  return !keys || shares_key(agent, *keys) ? std::optional(std::move(agent)) : none;
}

// Nothing if there is nobody to ask. With `renewed`, it fails unless that grant may be renewed.
Result<std::optional<std::vector<std::string>>> revoked_ids(
    const GrantOptions& options, const std::optional<client::Client>& agent,
    const std::optional<agent::GrantId>& renewed) {
  if (!agent && !options.can_ask_cluster()) return std::optional<std::vector<std::string>>();
  const auto start = [&](const client::Callee& callee, client::CallHandlers handlers) {
    return client::read_revocations(callee, renewed, std::move(handlers));
  };
  P2P_ASSIGN(const nlohmann::json done, run_call(start, options, agent, {}, nullptr));
  return client::read_answers([&]() -> Result<std::optional<std::vector<std::string>>> {
    return std::optional(done.at("revoked").get<std::vector<std::string>>());
  });
}

// A script that renews all grants, as after a key rotation, must not bring a revoked one back.
Status check_not_revoked_here(const agent::GrantId& id) {
  const auto history = read_grant_history();
  if (!history) net::log_warn(history.error().message);
  if (history && history->contains(id) && history->at(id).is_revoked)
    return agent::revoked_grant(id);
  return {};
}

// If the list of revocations is full, a grant that expired over a day ago cannot be renewed.
Status check_not_revoked_in_cluster(const agent::GrantId& id, const GrantOptions& options) {
  const auto found = agent_for_revocations(options);
  if (!found) net::log_warn("running without the agent: " + found.error().message);
  const auto agent = found ? *found : std::nullopt;
  P2P_ASSIGN(const auto revoked, revoked_ids(options, agent, id));
  if (revoked) return {};
  return usage_error("cannot tell whether grant ", id.hex(),
                     " was revoked; pass --tracker or --join to reach the list of revocations");
}

Result<Link> grant_of(const Link& link, const GrantOptions& options) {
  std::optional<std::int64_t> expiry;
  if (options.lifetime_seconds > 0)
    expiry = engine::wall_clock_seconds() + 1 + static_cast<std::int64_t>(options.lifetime_seconds);
  if (link.secret) P2P_TRY(check_not_revoked_here(agent::id_of_grant(*link.secret)));
  Link grant;
  std::string key_id;
  if (!options.cluster_key.empty()) {
    P2P_ASSIGN(const Keyring keys, read_cluster_keys(options.cluster_key));
    P2P_ASSIGN(grant, agent::make_grant(link, keys, expiry));
    if (link.secret)
      P2P_TRY(check_not_revoked_in_cluster(agent::id_of_grant(*link.secret), options));
    key_id = hint_text(keys.hint(0));
    if (origin_of("--cluster-key") != "--cluster-key" && agent_listens(options.agent))
      if (const auto agent = require_agent(options.agent); agent && !shares_key(*agent, keys))
        net::log_warn("this grant is made with the key ", key_id, " from ",
                      origin_of("--cluster-key"), ", which this host's agent does not have");
  } else {
    if (options.agent.socket.empty() && !agent_listens(options.agent))
      return usage_error(Cause::kNoAgent,
                         warn_of_forbidden_agent(options.agent) ? "cannot use the agent"
                                                                : "no agent runs on this host",
                         "; pass --cluster-key FILE");
    P2P_ASSIGN(const client::Client agent, require_agent(options.agent));
    P2P_ASSIGN(grant, client::request_grant(agent, link, expiry));
    if (const auto ids = agent.status().key_hints; !ids.empty()) key_id = ids.front();
  }
  record_grant(agent::id_of_grant(*grant.secret), link.content, key_id);
  return grant;
}

Result<int> revoke_grant(const GrantOptions& options) {
  std::optional<Link> link;
  auto id = agent::GrantId::parse(options.content);
  if (!id) {
    const auto read = read_link(options.content);
    if (!read && read.error().code == ErrorCode::kIo) return read.error();
    if (!read || !read->secret)
      return usage_error(
          "--revoke takes a grant, or its id from --list; check it for a typing error");
    link = *read;
    id = agent::id_of_grant(*read->secret);
  }
  P2P_ASSIGN(auto agent, agent_for_revocations(options));
  if (!agent && !options.can_ask_cluster()) {
    P2P_TRY(require_grant_agent(options));
    return usage_error(
        "the agent has another cluster key, so it cannot revoke a grant of your key; pass "
        "--tracker or --join, or leave out the key to revoke a grant of the agent's cluster");
  }
  const auto start = [&](const client::Callee& callee, client::CallHandlers handlers) {
    return client::start_revocation(callee, *id, link, std::move(handlers));
  };
  P2P_TRY(run_call(start, options, agent, {}, nullptr));
  record_revocation(*id);
  if (id->is_shared())
    net::log_warn(
        "this grant was made without --for, so all such grants of its content are revoked");
  options.json ? print_json({{"grant_id", id->hex()}, {"revoked", true}})
               : print("revoked grant " + id->hex() + "\n");
  return kOk;
}

Result<int> list_grants(const GrantOptions& options) {
  if (!options.content.empty() || options.revokes)
    return usage_error("--list takes no CONTENT, and cannot be used with --revoke");
  P2P_ASSIGN(GrantHistory grants, read_grant_history());
  P2P_ASSIGN(const auto agent, agent_for_revocations(options));
  std::vector<std::string> keys = agent ? agent->status().key_hints : std::vector<std::string>();
  if (!agent) {
    P2P_ASSIGN(const Keyring own, read_cluster_keys(options.cluster_key));
    for (std::size_t i = 0; i < own.size(); ++i) keys.push_back(hint_text(own.hint(i)));
  }
  P2P_ASSIGN(const auto revoked, revoked_ids(options, agent, std::nullopt));
  if (!revoked)
    net::log_warn(
        "cannot tell which grants were revoked on other hosts; pass --cluster-key with --tracker "
        "or --join");
  for (const std::string& text : revoked.value_or(std::vector<std::string>()))
    if (const auto id = agent::GrantId::parse(text)) grants[*id].is_revoked = true;

  std::vector<std::vector<std::string>> rows = {
      {"GRANT", "STATE", "CONTENT", "CREATED", "EXPIRES"}};
  for (const auto& [id, grant] : grants) {
    const char* const state = grant.is_revoked                              ? "revoked"
                              : std::ranges::count(keys, grant.key_id) == 0 ? "other-key"
                              : revoked                                     ? "active"
                                                                            : "unknown";
    const auto expiry = id.expiry();
    if (options.json)
      print_json({{"grant_id", id.hex()},
                  {"state", state},
                  {"id", grant.content ? nlohmann::json(grant.content->hex()) : nlohmann::json()},
                  {"created", grant.content ? nlohmann::json(grant.created) : nlohmann::json()},
                  {"expires", expiry ? nlohmann::json(*expiry) : nlohmann::json()}});
    else
      rows.push_back({id.hex(), state,
                      grant.content ? grant.content->hex().substr(0, kShownContentDigits) : "-",
                      grant.content ? date_text(grant.created) : "-",
                      expiry ? date_text(*expiry) : "never"});
  }
  if (options.json) return kOk;
  print(table_text(rows));
  tell("grants that were created by another user or on another host appear only once revoked");
  return kOk;
}

Result<int> print_grant(const GrantOptions& given) {
  GrantOptions options = given;
  if (!demands_agent(options.agent) && !agent_listens(options.agent)) use_joined_cluster(options);
  if (options.content.empty() && !options.lists)
    return usage_error("CONTENT is required, unless you pass --list");
  if (options.lists) return list_grants(options);
  if (options.revokes) return revoke_grant(options);
  P2P_ASSIGN(const Link link, link_or_content(options.content, options));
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
  const auto [command, options] =
      add_command(app, run, "grant", print_grant,
                  "Print a link with which a pod gets one content without the cluster key");
  add_option(
      *command, "CONTENT", options->content,
      "A link, a name or id from `p2p list`, a grant to renew, or - to read a link from stdin");
  add_own_option(*command, "--for", &options->lifetime_seconds,
                 "Make a grant that expires after this time, like 30d, and can be revoked alone")
      ->time(check_lifetime);
  add_option(*command, "--revoke", options->revokes,
             "CONTENT is a grant or its id: revoke it at all agents");
  add_option(*command, "--list", options->lists,
             "List the grants that you created on this host, and all that are revoked");
  add_list_option(*command, "--tracker HOST[:PORT]", options->trackers,
                  "With --cluster-key: a tracker that keeps the revocations");
  add_list_option(*command, "--join HOST:PORT", options->gossip.join,
                  "With --cluster-key: a gossip member of the cluster");
  add_file_option(*command, "--cluster-key", options->cluster_key,
                  "Use this key file instead of the agent's key");
  add_agent_options(*command, options->agent, false);
  add_json_flag(*command, options->json);
  command->footer(
      "Example:\n"
      "  p2p grant model --for 30d\n"
      "  p2p fetch GRANT -o /data/model --agent tcp://192.0.2.7:7950\n"
      "  p2p grant --list\n"
      "  p2p grant --revoke GRANT\n\n"
      "A grant works at every agent that runs with --grants, until it expires, is revoked, or its "
      "key leaves the key file. Treat it as a password.");
}

}  // namespace p2p::cli
