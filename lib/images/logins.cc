#include "images/logins.h"

#include <unistd.h>

#include <algorithm>
#include <thread>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "net/log.h"
#include "net/loop.h"
#include "origin/environment.h"
#include "origin/retry.h"
#include "origin/url.h"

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
  return refused_error("it exited with code ", output.exit_code);
}

MaybeLogin usable_login(Result<MaybeLogin> found, const std::string& place) {
  if (!found) {
    net::log_warn("cannot use the logins of ", place, ": ", found.error().message);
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

Result<origin::Request> token_request(const Login& login, const Challenge& challenge,
                                      const RegistryAddress& registry,
                                      const std::string& repository) {
  const std::string realm(challenge.parameter("realm")), service(challenge.parameter("service"));
  const std::string scope = absl::StrCat("repository:", registry.scope_of(repository), ":pull");
  const auto url =
      token_url({challenge.scheme, {{"realm", realm}, {"service", service}, {"scope", scope}}},
                registry.is_encrypted());
  if (!url)
    return refused_error(registry.name, " has no https token server, so the login from ",
                         login.place, " is not sent");
  if (login.refresh_token.empty())
    return origin::Request{.url = *url, .headers = {{"authorization", login.authorization}}};
  return origin::Request{
      .url = realm,
      .headers = {{"content-type", "application/x-www-form-urlencoded"}},
      .method = "POST",
      .body = absl::StrCat(
          "grant_type=refresh_token&client_id=p2p&service=", origin::encode_component(service),
          "&scope=", origin::encode_component(scope),
          "&refresh_token=", origin::encode_component(login.refresh_token))};
}

// The storage that a registry redirects to has no say in where the login goes.
void LoginTokens::learn_challenges(const origin::Answer& answer) {
  if (!challenges_.empty() || !answer.redirected_to.empty()) return;
  for (const auto& [name, value] : answer.headers)
    if (name == "www-authenticate")
      for (Challenge& challenge : parse_challenges(value))
        challenges_.push_back(std::move(challenge));
}

Result<Tokens::Token> LoginTokens::log_in(const std::stop_token& stop) {
  if (login_.authorization.starts_with("Bearer "))
    return Tokens::Token{login_.authorization, kNever};
  if (challenges_.empty()) {
    P2P_ASSIGN(const auto response,
               client_->open({.url = registry_.api_root(), .follows_to_registry = true}, stop));
    learn_challenges(response->answer());
  }
  const auto bearer = std::ranges::find(challenges_, "bearer", &Challenge::scheme);
  if (bearer == challenges_.end()) return Tokens::Token{login_.authorization, kNever};
  P2P_ASSIGN(const origin::Request request, token_request(login_, *bearer, registry_, repository_));
  UpstreamReply reply;
  P2P_ASSIGN(reply.response,
             origin::open_with_retries(*client_, request, std::chrono::seconds(5), stop));
  if (auto token = Tokens::read_token(reply, stop)) return *std::move(token);
  const bool is_refused = reply.status() >= 400 && !origin::is_transient(reply.status());
  return Error{is_refused ? ErrorCode::kRefused : ErrorCode::kUnreachable,
               absl::StrCat("the token server of ", registry_.name,
                            " issued no token for the login from ", login_.place, " (status ",
                            reply.status(), is_refused ? "); log in again" : ")")};
}

Result<std::string> LoginTokens::authorization(const std::stop_token& stop) {
  const std::lock_guard lock(mutex_);
  if (!token_ || token_->until <= net::Loop::now()) P2P_SET(token_, log_in(stop));
  return token_->authorization;
}

void LoginTokens::on_refused(const std::string& authorization, const origin::Answer& answer) {
  const std::lock_guard lock(mutex_);
  learn_challenges(answer);
  if (token_ && token_->authorization == authorization) token_.reset();
}

Status LoginTokens::authorize(origin::Request& request, const std::stop_token& stop) {
  P2P_ASSIGN(std::string value, authorization(stop));
  std::erase_if(request.headers, [](const auto& each) { return each.first == "authorization"; });
  request.headers.emplace_back("authorization", std::move(value));
  return {};
}

Result<bool> LoginTokens::on_rejected(const origin::Request& sent, const origin::Answer& answer,
                                      std::string_view) {
  if (answer.status != 401 || !answer.redirected_to.empty()) return false;
  const std::string& rejected = sent.headers.back().second;  // of authorize()
  on_refused(rejected, answer);
  return rejected != login_.authorization;
}

}  // namespace p2p::images
