#include "tools/p2p/gossip_options.h"

#include <algorithm>
#include <string_view>
#include <utility>

#include "absl/strings/str_cat.h"
#include "net/log.h"
#include "node/member_state.h"
#include "node/node.h"
#include "os/key_file.h"

namespace p2p::cli {

Result<std::vector<HostPort>> parse_join(const std::vector<std::string>& texts,
                                         const std::vector<HostPort>& of_link) {
  std::vector<HostPort> join;
  for (const std::string& text : texts) {
    const std::size_t blanks = std::min(text.find_first_not_of(" \t"), text.size());
    auto member = HostPort::parse(
        std::string_view(text).substr(blanks, text.find_last_not_of(" \t\r\n") + 1 - blanks));
    if (!member) return Error{ErrorCode::kUsage, "--join: " + member.error().message};
    if (member->port == 0)
      return Error{ErrorCode::kUsage, "--join: " + text + " needs a port from 1 to 65535"};
    join.push_back(*std::move(member));
  }
  join.insert(join.end(), of_link.begin(), of_link.end());
  if (join.size() > 2 * kMaxLinkAddresses)
    return Error{ErrorCode::kUsage,
                 absl::StrCat("--join: ", join.size(), " members, above the limit of ",
                              2 * kMaxLinkAddresses)};
  return join;
}

void add_gossip_options(CommandSpec& command, GossipOptions& options) {
  add_flag_option(command, "--gossip ADDR:PORT", options.gossip,
                  "UDP address for gossip, by which a cluster finds peers without a tracker")
      ->group(FlagGroup::kNetwork);
  add_list_option(command, "--join HOST:PORT", options.join,
                  "Join the gossip cluster through this member")
      ->group(FlagGroup::kNetwork);
}

Result<std::optional<Membership>> membership_of(const GossipOptions& options,
                                                const std::vector<HostPort>& of_link,
                                                const std::string& cluster_key,
                                                const std::optional<IpAddress>& advertised) {
  if (!options.given() && of_link.empty()) return std::optional<Membership>();
  Membership membership;
  P2P_ASSIGN(const Keyring keys, read_cluster_keys(cluster_key));
  node::GossipConfig& config = membership.config;
  P2P_ASSIGN(config.join, parse_join(options.join, of_link));
  config.is_closed = !keys.empty();
  config.keys = config.is_closed ? keys : Keyring::of({open_tracker_key()}).value();
  config.listen = node::default_listen_endpoint();
  if (!options.gossip.empty()) {
    P2P_ASSIGN(config.listen, parse_place("--gossip", options.gossip));
  }
  if (advertised) config.advertised = Endpoint{*advertised, config.listen.port};
  const auto kept = node::open_member_state(config.listen.port);
  if (!kept)
    net::log_warn(kept.error().message + "; joining with a new identity that is not saved");
  const node::MemberState state = kept ? *kept : node::passing_member();
  membership.identity = state.identity;
  config.epoch = state.epoch;
  config.known = state.known;
  if (!state.known_file.empty()) config.keep = std::bind_front(node::keep_known, state.known_file);
  if (!state.identity_file.empty()) {
    config.renew = [file = state.identity_file] {
      const node::MemberState renewed = node::renewed_member(file);
      return gossip::MemberKey{renewed.identity.public_key, renewed.epoch};
    };
  }
  return std::optional(std::move(membership));
}

}  // namespace p2p::cli
