#include "agent/socket_path.h"

#include <grp.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <string>

#include "absl/strings/str_cat.h"
#include "agent/default_store.h"
#include "net/sockets/line_client.h"
#include "os/state_folder.h"

namespace p2p::agent {
namespace {

constexpr const char* kSystemSocket = "/run/p2p/agent.sock";

std::filesystem::path user_socket() {
  const char* folder = std::getenv("XDG_RUNTIME_DIR");
  return folder && *folder == '/' ? std::filesystem::path(folder) / "p2p" / "agent.sock"
                                  : std::filesystem::path();
}

// Where a user without a session has one (cron, su, containers).
std::filesystem::path state_socket() {
  const auto folder = state_folder();
  if (!folder) return {};
  const std::filesystem::path own = host_folder(*folder);
  return (access(own.c_str(), F_OK) == 0 ? own : *folder) / "agent.sock";
}

// The last resort: a service's user may have no home. Where somebody else made the folder, none.
std::filesystem::path temporary_socket() {
  const std::string folder = absl::StrCat("/tmp/p2p-", geteuid());
  struct stat found {};
  const bool there = lstat(folder.c_str(), &found) == 0;
  const bool own =
      S_ISDIR(found.st_mode) && found.st_uid == geteuid() && (found.st_mode & 022) == 0;
  return there && !own ? std::filesystem::path() : std::filesystem::path(folder) / "agent.sock";
}

// Can a socket be made there? Makes the folder where it is missing, for its user alone, or in /run
// for all who may be in the socket's group.
bool is_place_for_socket(const std::filesystem::path& socket) {
  if (socket.empty() || socket.string().size() > kMaxSocketPath) return false;
  const std::filesystem::path folder = socket.parent_path();
  std::error_code failure;
  std::filesystem::create_directories(folder.parent_path(), failure);
  mkdir(folder.c_str(), socket == kSystemSocket ? 0755 : 0700);
  struct stat found {};
  const bool own = lstat(folder.c_str(), &found) == 0 && found.st_uid == geteuid();
  return (own || socket == kSystemSocket) && access(folder.c_str(), W_OK | X_OK) == 0;
}

}  // namespace

std::filesystem::path prepare_socket_path() {
  if (const char* folder = std::getenv("RUNTIME_DIRECTORY"); folder && *folder == '/')
    return std::filesystem::path(folder) / "agent.sock";
  std::vector<std::filesystem::path> places = {user_socket(), state_socket(), temporary_socket()};
  // Before RHEL 8.7, systemd creates the service's folder, but does not set that variable.
  const bool is_service = state_socket() == "/var/lib/p2p/agent.sock" && user_socket().empty();
  places.insert(geteuid() == 0 || is_service ? places.begin() : places.end(), kSystemSocket);
  for (const std::filesystem::path& place : places)
    if (is_place_for_socket(place)) return place;
  return kSystemSocket;
}

std::vector<std::filesystem::path> default_sockets() {
  std::vector<std::filesystem::path> paths = {kSystemSocket, user_socket(), state_socket(),
                                              temporary_socket()};
  std::erase(paths, std::filesystem::path());
  return paths;
}

std::optional<std::filesystem::path> find_socket() {
  for (const auto& path : default_sockets())
    if (net::connect_unix(path)) return path;
  return std::nullopt;
}

std::optional<std::filesystem::path> forbidden_socket(const std::string& named) {
  const char* const socket = named.empty() ? kSystemSocket : named.c_str();
  if (access(socket, W_OK) != 0 && errno == EACCES) return socket;
  return std::nullopt;
}

std::string group_advice(const std::filesystem::path& socket) {
  struct stat status {};
  const bool is_visible = stat(socket.c_str(), &status) == 0;
  if (is_visible && status.st_gid == 0) return "use sudo";

  const group* const found = is_visible ? getgrgid(status.st_gid) : nullptr;
  return absl::StrCat("run `sudo usermod -aG ", found != nullptr ? found->gr_name : "p2p",
                      " $USER` and log in again (members can read all of the agent's store)");
}

Error no_agent_error() {
  if (const auto socket = forbidden_socket())
    return unreachable_error(Cause::kNoAgent, "no agent found that this user can access; for ",
                             socket->string(), ", ", group_advice(*socket));
  return unreachable_error(Cause::kNoAgent, "no agent found that this user can access; start `",
                           service_command("agent"), "`, or pass its socket with --agent (tried ",
                           kSystemSocket,
                           user_socket().empty() ? "" : " and " + user_socket().string(), ")");
}

}  // namespace p2p::agent
