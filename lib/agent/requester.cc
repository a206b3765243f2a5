#include "agent/requester.h"

#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>

#include "os/rooted.h"

namespace p2p::agent {
namespace {

constexpr const char* kRequesterKey = "requester";

}  // namespace

Result<engine::Requester> requester_at(int socket) {
  ucred peer{};
  socklen_t bytes = sizeof peer;
  if (getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &bytes) != 0)
    return system_error("identify the user of", "the agent's socket", errno);
  if (peer.uid == 0 || peer.uid == geteuid()) return engine::Requester();

  // Without space for the groups, the call fails and says how much they need.
  bytes = 0;
  (void)getsockopt(socket, SOL_SOCKET, SO_PEERGROUPS, nullptr, &bytes);
  engine::User user{peer.uid, std::vector<gid_t>(bytes / sizeof(gid_t))};
  if (getsockopt(socket, SOL_SOCKET, SO_PEERGROUPS, user.groups.data(), &bytes) != 0)
    return system_error("find the groups of the user of", "the agent's socket", errno);
  user.groups.push_back(peer.gid);
  return engine::Requester(std::move(user));
}

void set_requester(nlohmann::json& request, const engine::Requester& user) {
  request.erase(kRequesterKey);
  if (user) request[kRequesterKey] = {{"id", user->id}, {"groups", user->groups}};
}

engine::Requester requester_of(const nlohmann::json& request) {
  const auto user = request.find(kRequesterKey);
  if (user == request.end()) return std::nullopt;
  return engine::User{user->at("id"), user->at("groups")};
}

}  // namespace p2p::agent
