#include "images/login_file.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "base/json.h"

namespace p2p::images {
namespace {

Result<nlohmann::json> login_object(std::string_view text) {
  nlohmann::json object = parse_untrusted_json(text);
  if (!object.is_object()) return malformed_error("it is not a JSON object");
  return Result<nlohmann::json>(std::move(object));
}

bool is_visible_ascii(const std::string& text) {
  return std::ranges::all_of(text, [](unsigned char each) { return absl::ascii_isgraph(each); });
}

// "REGISTRY/" or "REGISTRY/NAMESPACE/". The path of a URL is that of an API, not a namespace.
std::string scope_of_key(std::string key) {
  if (const std::size_t scheme = key.find("://"); scheme != std::string::npos) {
    key.erase(0, scheme + 3);
    key.resize(std::min(key.find('/'), key.size()));
  }
  if (key == "index.docker.io" || key == "registry-1.docker.io") key = kDockerHub;
  return key.ends_with('/') ? key : key + "/";
}

// Null if no key of the section matches. Skips the empty objects that Docker leaves as markers.
const nlohmann::json* best_login_entry(const nlohmann::json& file, const char* section,
                                       const ImageName& image) {
  const auto entries = file.find(section);
  if (entries == file.end() || !entries->is_object()) return nullptr;
  const std::string path = absl::StrCat(image.registry, "/", image.repository, "/");
  const nlohmann::json* best = nullptr;
  std::size_t best_length = 0;
  for (auto entry = entries->begin(); entry != entries->end(); ++entry) {
    const std::string scope = scope_of_key(entry.key());
    if (entry->empty() || scope.size() <= best_length || !path.starts_with(scope)) continue;
    best = &*entry;
    best_length = scope.size();
  }
  return best;
}

std::string basic_authorization(const std::string& user_and_password) {
  return "Basic " + absl::Base64Escape(user_and_password);
}

Result<std::optional<Login>> login_of_entry(const nlohmann::json& entry) {
  Login login{.refresh_token = json_text(entry, "identitytoken")};
  if (const std::string token = json_text(entry, "registrytoken"); !token.empty()) {
    if (!is_visible_ascii(token))
      return malformed_error("\"registrytoken\" has invalid characters");
    login.authorization = "Bearer " + token;
  } else if (const std::string auth = json_text(entry, "auth"); !auth.empty()) {
    std::string decoded;
    if (!absl::Base64Unescape(auth, &decoded) || decoded.find(':') == std::string::npos)
      return malformed_error("\"auth\" is not USER:PASSWORD in base64");
    login.authorization = basic_authorization(decoded);
  } else if (const std::string password = json_text(entry, "password"); !password.empty()) {
    login.authorization = basic_authorization(json_text(entry, "username") + ":" + password);
  }
  if (login.authorization.empty() && login.refresh_token.empty()) return std::optional<Login>();
  return std::optional(std::move(login));
}

}  // namespace

Result<LoginEntry> parse_login_file(std::string_view text, const ImageName& image) {
  P2P_ASSIGN(const nlohmann::json file, login_object(text));
  LoginEntry found{json_text(file, "credsStore")};
  if (const auto* const helper = best_login_entry(file, "credHelpers", image);
      helper != nullptr && helper->is_string())
    found.helper = helper->get<std::string>();
  // With a slash it would be a path, and not a program in PATH.
  if (!is_visible_ascii(found.helper) || found.helper.find('/') != std::string::npos)
    return malformed_error("the name of its credential helper is not valid");
  if (const auto* const entry = best_login_entry(file, "auths", image))
    P2P_SET(found.login, login_of_entry(*entry));
  return found;
}

Result<std::optional<Login>> parse_helper_output(std::string_view text) {
  P2P_ASSIGN(const nlohmann::json output, login_object(text));
  const std::string user = json_text(output, "Username"), secret = json_text(output, "Secret");
  if (secret.empty()) return std::optional<Login>();
  return std::optional(user == "<token>" ? Login{.refresh_token = secret}
                                         : Login{basic_authorization(user + ":" + secret)});
}

}  // namespace p2p::images
