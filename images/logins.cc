#include "images/logins.h"

#include <unistd.h>

#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "net/log.h"
#include "net/loop.h"
#include "origin/environment.h"
#include "origin/program_output.h"
#include "origin/retry.h"

namespace p2p::images {
namespace {

using MaybeLogin = std::optional<Login>;

// In the order of containers-auth.json(5).
std::vector<std::string> login_files() {
  using origin::first_variable;
  const std::string runtime = first_variable({"XDG_RUNTIME_DIR"});
  const std::string primary = runtime.empty()
                                  ? absl::StrCat("/run/containers/", getuid(), "/auth.json")
                                  : runtime + "/containers/auth.json";
  return {first_variable({"REGISTRY_AUTH_FILE"}, primary),
          origin::expand_home(first_variable({"XDG_CONFIG_HOME"}, "~/.config") +
                              "/containers/auth.json"),
          origin::expand_home(first_variable({"DOCKER_CONFIG"}, "~/.docker") + "/config.json")};
}

Result<MaybeLogin> ask_helper(const std::string& program, const std::string& server,
                              const std::stop_token& stop) {
  P2P_ASSIGN(const origin::ProgramOutput output,
             origin::run_program({program, "get"}, server, kMaxHelperOutputBytes, stop));
  if (output.exit_code == 0) return parse_helper_output(output.text);
  if (absl::StrContains(output.text, "credentials not found")) return MaybeLogin();
  return Error{ErrorCode::kRefused, absl::StrCat("it exited with code ", output.exit_code)};
}

MaybeLogin usable_login(Result<MaybeLogin> found, const std::string& place) {
  if (!found) {
    net::log_warn(absl::StrCat("cannot use the logins of ", place, ": ", found.error().message));
    return std::nullopt;
  }
  MaybeLogin login = *std::move(found);
  if (login && login->place.empty()) login->place = place;
  return login;
}

Result<MaybeLogin> login_in(const Result<std::string>& text, const ImageName& image,
                            const std::stop_token& stop) {
  if (!text) return text.error();
  if (absl::StripAsciiWhitespace(*text).empty()) return MaybeLogin();
  P2P_ASSIGN(LoginEntry entry, parse_login_file(*text, image));
  if (entry.helper.empty()) return std::move(entry.login);
  const std::string program = "docker-credential-" + entry.helper;
  // Docker and Podman store the login of Docker Hub under different names.
  Result<MaybeLogin> found = MaybeLogin();
  if (image.registry == kDockerHub) found = ask_helper(program, kDockerHubLoginKey, stop);
  if (found && !*found) found = ask_helper(program, image.registry, stop);
  MaybeLogin login = usable_login(std::move(found), program);
  return login ? std::move(login) : std::move(entry.login);
}

}  // namespace

std::optional<Login> find_login(const ImageName& image, Time deadline) {
  std::stop_source late;
  const std::jthread watch([&](const std::stop_token& done) {
    if (deadline != kNever && origin::pause_for(deadline - net::Loop::now(), done))
      late.request_stop();
  });
  const auto look_in = [&](const Result<std::string>& text, const std::string& place) {
    return usable_login(login_in(text, image, late.get_token()), place);
  };
  for (const std::string& path : login_files())
    if (auto login = look_in(origin::read_optional_settings(path), path)) return login;
  constexpr char kVariable[] = "DOCKER_AUTH_CONFIG";  // GitLab CI's, with the text of such a file
  return look_in(origin::first_variable({kVariable}), kVariable);
}

}  // namespace p2p::images
