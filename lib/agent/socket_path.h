// The default path of the agent's socket.
#pragma once

#include <sys/un.h>

#include <cstddef>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"

namespace p2p::agent {

inline constexpr std::size_t kMaxSocketPath = sizeof(sockaddr_un::sun_path) - 1;

// The path for a new agent, whose folder is created if needed: in systemd's RUNTIME_DIRECTORY, for
// root and the service in /run/p2p, otherwise in XDG_RUNTIME_DIR or the state folder.
std::filesystem::path prepare_socket_path();

// The socket paths that commands try, in order.
std::vector<std::filesystem::path> default_sockets();
// The first default path that this user can connect to. Sends no request.
std::optional<std::filesystem::path> find_socket();
// The named socket, or else that of the system's agent, if this user is not in its group.
std::optional<std::filesystem::path> forbidden_socket(const std::string& named = "");
// Tells a user who may not open the socket how to join its group.
std::string group_advice(const std::filesystem::path& socket);
// For a command that needs an agent, after find_socket() has found none.
Error no_agent_error();

}  // namespace p2p::agent
