#include "tools/p2p/names.h"

#include <memory>
#include <utility>

#include "net/log.h"
#include "net/state/key_file_watch.h"
#include "node/link_owners.h"
#include "os/key_file.h"
#include "release/agent_names.h"
#include "release/name_client.h"
#include "tools/p2p/joined_cluster.h"
#include "tools/p2p/parser/command_line.h"

namespace p2p::cli {
namespace {

constexpr Duration kNoNameTimeout = std::chrono::hours(24 * 365);

class KeyFileNameClient : public release::NameClient {
 public:
  KeyFileNameClient(net::Loop& loop, const std::string& key_file, const Keyring& keys,
                    release::SessionRequest request, release::SessionEvents events)
      : NameClient(loop, keys, std::move(request), std::move(events)), watch_(loop, key_file) {
    watch_.set_on_change([this](const Keyring& changed) { set_keys(changed); });
    watch_.catch_up(keys);
  }

 private:
  net::KeyFileWatch watch_;
};

Result<release::OpenSession> direct_sessions(const NetworkOptions& options) {
  P2P_ASSIGN(const Keyring keys, read_cluster_keys(options.cluster_key));
  P2P_ASSIGN(const auto members, parse_join(options.gossip.join, {}));
  return release::OpenSession(
      [key_file = options.cluster_key, keys, members](
          net::Loop& loop, release::SessionRequest request, release::SessionEvents events) {
        if (!request.link.members.empty()) add_addresses(request.link.members, members);
        return std::make_unique<KeyFileNameClient>(loop, key_file, keys, std::move(request),
                                                   std::move(events));
      });
}

}  // namespace

Result<NameLink> read_name_link(const std::string& argument) {
  P2P_ASSIGN(const std::string text, read_link_text(argument));
  auto link = NameLink::parse(text);
  if (link || is_meant_as_name_link(text)) return link;
  return Error{link.error().code,
               link.error().message + ". Pass the whole link that `p2p publish` prints"};
}

Result<release::OpenSession> name_sessions(const NetworkOptions& options,
                                           const std::optional<client::Client>& agent) {
  if (agent && !agent->is_remote()) return release::sessions_through(*agent);
  if (agent) net::log_info("looking up the name without the agent: its grant port serves no names");
  return direct_sessions(options);
}

Result<release::NameOwners> name_owners(const NameLink& link, const NetworkOptions& given,
                                        const std::optional<client::Client>& agent,
                                        Duration timeout) {
  NetworkOptions options = given;
  use_joined_cluster(options, link);
  P2P_ASSIGN(release::OpenSession open, name_sessions(options, agent));
  release::OpenSession fallback;
  if (agent && !agent->is_remote() && !demands_agent(options.agent))
    if (auto direct = direct_sessions(options)) fallback = *std::move(direct);
  const bool has_key =
      !options.cluster_key.empty() || (agent && !agent->status().key_hints.empty());
  const Duration refusal_timeout = !has_key                               ? Duration::zero()
                                   : origin_of("--stall-timeout").empty() ? release::kKeyReloadTime
                                                                          : timeout;
  return release::NameOwners(link, std::move(open), std::move(fallback), timeout, refusal_timeout);
}

Result<release::NameOwners> name_reader(const NameLink& link, const NetworkOptions& options,
                                        const std::optional<client::Client>& agent,
                                        Duration timeout) {
  P2P_ASSIGN(auto owners, name_owners(link, options, agent, timeout));
  if (agent) owners.set_spare_trackers(node::new_trackers(link.trackers, agent->status().trackers));
  return owners;
}

Result<Link> resolve_name(const NameLink& link, std::uint64_t release,
                          const NetworkOptions& options, const std::optional<client::Client>& agent,
                          Duration timeout) {
  NameLink asked = link;
  P2P_ASSIGN(const auto trackers, parse_trackers(options.trackers));
  add_addresses(asked.trackers, trackers);
  P2P_ASSIGN(auto owners, name_reader(asked, options, agent,
                                      timeout > Duration::zero() ? timeout : kNoNameTimeout));
  P2P_ASSIGN(Link found, owners.resolve(release));
  found.trackers = link.trackers;  // the engine asks the others as a list of their own
  return found;
}

}  // namespace p2p::cli
