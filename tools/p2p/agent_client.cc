#include "tools/p2p/agent_client.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "agent/json_line.h"
#include "agent/requests.h"
#include "agent/socket_path.h"
#include "base/exit_code.h"
#include "net/log.h"
#include "os/state_folder.h"
#include "tools/p2p/parser/command_line.h"

namespace p2p::cli {
namespace {

using agent::kMaxSocketPath;
// How soon an interruption is noticed.
constexpr int kPollMs = 100;

volatile std::sig_atomic_t interrupted = 0;

void notice_interruptions() {
  struct sigaction action {};
  action.sa_handler = [](int) { interrupted = 1; };
  sigaction(SIGINT, &action, nullptr);
  sigaction(SIGTERM, &action, nullptr);
}

// The variable that all commands of a host share: P2P_UP_LIMIT.
std::string variable_of(const std::string& flag) {
  return "P2P_" + absl::AsciiStrToUpper(absl::StrReplaceAll(flag.substr(2), {{"-", "_"}}));
}

// A connected socket, or the error number.
Result<int> try_connect(const std::filesystem::path& path, int& failure) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  const std::string text = path.string();
  if (text.size() > kMaxSocketPath)
    return Error{ErrorCode::kUsage, absl::StrCat("--agent: the path of a socket has at most ",
                                                 kMaxSocketPath, " bytes")};
  std::memcpy(address.sun_path, text.data(), text.size());
  const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  failure = fd < 0 ? errno : 0;
  if (fd >= 0 && connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0) {
    failure = errno;
    ::close(fd);
  }
  return fd;
}

}  // namespace

bool is_interrupted() { return interrupted != 0; }

std::vector<std::string> own_network_flags(const std::string& listen, const GossipOptions& gossip,
                                           const std::string& cluster_key,
                                           const LimitOptions& limits) {
  std::vector<std::string> flags;
  if (!listen.empty()) flags.push_back("--listen");
  if (!gossip.gossip.empty()) flags.push_back("--gossip");
  if (!gossip.join.empty()) flags.push_back("--join");
  if (!cluster_key.empty()) flags.push_back("--cluster-key");
  for (std::string& flag : limits.given_flags()) flags.push_back(std::move(flag));
  return flags;
}

std::string flag_without_agent(const std::vector<std::string>& flags, const AgentOptions& options) {
  if (flags.empty()) return "";
  const auto of_host = [](const std::string& flag) {
    return with_origin(flag + ":") == variable_of(flag) + ":";
  };
  const auto typed = std::find_if_not(flags.begin(), flags.end(), of_host);
  if (options.never || typed != flags.end()) return typed == flags.end() ? flags.front() : *typed;
  auto agent = AgentClient::connect(options);
  if (!agent || !*agent) return flags.front();
  const auto status = (*agent)->ask({{"op", "status"}});
  // Agents of older versions do not say it.
  const auto settings =
      status ? status->value("settings", std::vector<std::string>()) : std::vector<std::string>();
  for (const std::string& flag : flags) {
    if (std::find(settings.begin(), settings.end(), flag.substr(2)) != settings.end()) continue;
    const std::string variable = variable_of(flag);
    net::log_info(absl::StrCat(variable,
                               " is set, so this works without the agent of this host. If it "
                               "is meant for the agent alone, call it P2P_AGENT_",
                               variable.substr(4)));
    return flag;
  }
  return "";
}

Result<std::optional<AgentClient>> AgentClient::connect(const AgentOptions& options) {
  std::vector<std::filesystem::path> places = {agent::find_socket().value_or("")};
  const bool named = !options.socket.empty();
  if (named) places = {options.socket};
  if (options.never) places.clear();
  for (const std::filesystem::path& place : places) {
    if (place.empty() || (!named && place.string().size() > kMaxSocketPath)) continue;
    int failure = 0;
    P2P_ASSIGN(const int fd, try_connect(place, failure));
    if (failure == 0) {
      notice_interruptions();
      return std::optional(AgentClient(fd, place));
    }
    if (named)
      return Error{
          ErrorCode::kUnreachable,
          absl::StrCat("no agent answers at ", place.string(), ": ", std::strerror(failure),
                       failure == EACCES ? "; its socket is for its user and group"
                                         : ". Does `p2p agent` run?")};
  }
  return std::optional<AgentClient>();
}

Result<AgentClient> AgentClient::require(const AgentOptions& options) {
  P2P_ASSIGN(auto client, connect(options));
  if (client) return *std::move(client);
  return agent::no_agent_error();
}

AgentClient::AgentClient(AgentClient&& other) noexcept
    : fd_(std::exchange(other.fd_, -1)),
      place_(std::move(other.place_)),
      unread_(std::move(other.unread_)) {}

AgentClient::~AgentClient() {
  if (fd_ >= 0) ::close(fd_);
}

Status AgentClient::send(nlohmann::json request, const nlohmann::json& wishes) {
  P2P_TRY(agent::check_understood(request, [this] { return ask_status(); }));
  request.update(wishes);
  return write(request);
}

Result<nlohmann::json> AgentClient::ask_status() const {
  int failure = 0;
  P2P_ASSIGN(const int fd, try_connect(place_, failure));
  if (failure != 0)
    return Error{ErrorCode::kUnreachable,
                 absl::StrCat("the agent has gone: ", std::strerror(failure))};
  return AgentClient(fd, place_).ask({{"op", "status"}});
}

Status AgentClient::write(const nlohmann::json& request) {
  const std::string line = agent::json_line(request) + "\n";
  for (std::size_t sent = 0; sent < line.size();) {
    const ssize_t count = ::send(fd_, line.data() + sent, line.size() - sent, MSG_NOSIGNAL);
    if (count < 0 && errno == EINTR && !is_interrupted()) continue;
    if (count < 0)
      return Error{ErrorCode::kUnreachable,
                   absl::StrCat("the agent does not take the request: ", std::strerror(errno))};
    sent += static_cast<std::size_t>(count);
  }
  return {};
}

Result<nlohmann::json> AgentClient::next() {
  for (;;) {
    const std::size_t end = unread_.find('\n');
    if (end != std::string::npos) {
      auto answer = nlohmann::json::parse(unread_.substr(0, end), nullptr, false);
      unread_.erase(0, end + 1);
      if (!answer.is_object() || !answer.contains("event"))
        return Error{ErrorCode::kMalformed,
                     "the agent's answer makes no sense: is it of another "
                     "version of p2p?"};
      if (answer["event"] != "error") return answer;
      return Error{error_code_of(answer.value("exit_code", 1)), answer.value("message", "")};
    }
    if (is_interrupted()) return Error{ErrorCode::kInterrupted, "interrupted"};
    pollfd waiting{fd_, POLLIN, 0};
    if (poll(&waiting, 1, kPollMs) <= 0) continue;
    char block[16 * 1024];
    const ssize_t count = recv(fd_, block, sizeof block, 0);
    if (count < 0 && errno == EINTR) continue;
    if (count <= 0)
      return Error{ErrorCode::kUnreachable,
                   "the agent has gone; when it is back, run the same command again"};
    unread_.append(block, static_cast<std::size_t>(count));
  }
}

Result<nlohmann::json> AgentClient::ask(const nlohmann::json& request) {
  P2P_TRY(send(request));
  return next();
}

}  // namespace p2p::cli
