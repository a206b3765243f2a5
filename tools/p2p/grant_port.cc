#include "tools/p2p/grant_port.h"

#include "origin/url.h"
#include "tools/p2p/flag_warnings.h"

namespace p2p::cli {
namespace {

Result<HostPort> grant_port_of(const AgentOptions& options) {
  const auto where = HostPort::parse(options.socket.substr(client::kGrantPortScheme.size()));
  if (!where) return usage_error("--agent: " + where.error().message);
  return where;
}

Status check_granted_flags(const SourceOptions& source, const engine::Request& request) {
  for (const auto& [is_given, flag] :
       {std::pair(request.pin, "--pin"), std::pair(request.detach, "--detach"),
        std::pair(request.older != nullptr, "--from")})
    if (is_given)
      return usage_error(Cause::kUnsupported, flag,
                         " needs the agent's own socket, not its grant port");
  if (origin::is_url(source.text))
    return usage_error(Cause::kUnsupported,
                       "the agent's grant port takes no URLs; seed the files, and pass the link "
                       "that `p2p grant` prints");
  for (const char* flag :
       {"--tracker", "--cluster-key", "--listen", "--gossip", "--join", "--zone", "--up-limit",
        "--down-limit", "--peer-up-limit", "--peer-down-limit", "--copy", "--release", "--sha256"})
    warn_of_no_effect(flag, "with an agent's grant port");
  return {};
}

}  // namespace

bool names_grant_port(const AgentOptions& options) {
  return !options.never && options.socket.starts_with(client::kGrantPortScheme);
}

Result<Job> plan_granted_job(const SourceOptions& source, engine::Request request,
                             const NetworkOptions& options) {
  P2P_ASSIGN(const HostPort where, grant_port_of(options.agent));
  P2P_TRY(check_granted_flags(source, request));
  P2P_ASSIGN(request.source, read_link(source.text));
  if (request.target) request.target->copy = CopyMode::kCopy;
  P2P_ASSIGN(client::Client client,
             client::Client::at_grant_port(where, std::get<engine::LinkSource>(request.source),
                                           request.timeout));
  return Job{std::move(request), std::move(client)};
}

}  // namespace p2p::cli
