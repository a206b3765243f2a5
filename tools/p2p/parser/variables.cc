#include "tools/p2p/parser/variables.h"

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <initializer_list>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "base/endpoint.h"

namespace p2p::cli {
namespace {

std::string in_capitals(const std::string& name) {
  return absl::AsciiStrToUpper(absl::StrReplaceAll(name, {{"-", "_"}}));
}

// Flags of a fetch or seed that an agent does not take from a command.
bool is_for_own_process(const std::string& command, const std::string& flag) {
  return is_one_of(command, {"fetch", "seed", "deploy"}) &&
         (is_one_of(flag, {"--listen", "--gossip", "--join", "--cluster-key", "--advertise"}) ||
          (command == "seed" && flag.ends_with("-limit")));
}

bool is_for_agent(const std::string& flag) {
  return is_one_of(flag, {"--store-only", "--detach", "--pin"});
}

bool needs_agent(const GivenFlags& given) {
  const auto is_given = [&](const char* flag) { return !given(flag).empty(); };
  if (is_given("--no-agent")) return false;
  return is_given("--agent") || is_given("--store-only") || is_given("--detach") ||
         is_given("--pin");
}

// Does the variable that all commands share mean this command?
bool makes_sense(const std::string& command, const std::string& flag, const std::string& value,
                 const GivenFlags& given) {
  // A folder for the agent, redis://HOST:PORT for the tracker.
  if (flag == "--store") return (value.find("://") != value.npos) == (command == "tracker");
  // Patterns for other fetches of the host must not cut down a release.
  if (is_one_of(command, {"follow", "deploy"}) && is_one_of(flag, {"--only", "--except"}))
    return false;
  // What to fetch is not what is seeded.
  if (command == "seed" && flag == "--link") return false;
  std::error_code ignored;
  if (command == "keygen" && flag == "--output")
    return value != "-" && value.back() != '/' && !std::filesystem::is_directory(value, ignored);
  if (command == "node" && flag == "--advertise") return IpAddress::parse(value).has_value();
  if (flag == "--store-password-file") return !given("--store").empty();
  if (command == "tracker" && flag == "--http-host")
    return !given("--http").empty() || !given("--metrics").empty();
  if (command == "fetch" && (is_for_agent(flag) || flag == "--json"))
    return given("--output") != "-";
  return !is_for_own_process(command, flag) || !needs_agent(given);
}

// The shared variables of a flag, in order of precedence.
std::vector<std::string> shared_names(const FlagSpec& flag) {
  if (flag.old_name.empty()) return {flag.variable};
  return {flag.variable, shared_name(flag.old_name)};
}

}  // namespace

bool is_one_of(std::string_view word, std::initializer_list<std::string_view> words) {
  return std::ranges::count(words, word) > 0;
}

std::string shared_name(const std::string& flag) { return "P2P_" + in_capitals(flag.substr(2)); }

std::string own_name(const std::string& command, const std::string& shared) {
  return "P2P_" + in_capitals(command) + shared.substr(3);
}

std::string variable(const std::string& name) {
  const char* const value = std::getenv(name.c_str());
  const std::string text = value ? value : "";
  return text.find_first_not_of(" \t\r\n") == text.npos ? "" : text;
}

std::string expand_home(std::string& path) {
  if (path != "~" && !path.starts_with("~/")) return "";
  const std::string home = variable("HOME");
  if (home.empty()) return "HOME is not set, so ~ has no meaning; write the full path";
  path.replace(0, 1, home);
  return "";
}

int dependency_of(const std::string& command, const std::string& flag) {
  if (is_for_own_process(command, flag)) return 2;
  const bool second =
      is_for_agent(flag) || is_one_of(flag, {"--json", "--http-host", "--store-password-file",
                                             "--release", "--sha256", "--registry", "--root"});
  return second ? 1 : 0;
}

std::optional<VariableValue> own_variable(const std::string& command, const FlagSpec& flag) {
  if (command.empty() || flag.variable.empty()) return std::nullopt;
  for (const std::string& shared : shared_names(flag)) {
    const std::string name = own_name(command, shared);
    if (std::string value = variable(name); !value.empty())
      return VariableValue{name, value, own_name(command, flag.variable)};
  }
  return std::nullopt;
}

std::optional<VariableValue> value_of_variable(const std::string& command, const FlagSpec& flag,
                                               const GivenFlags& given) {
  if (auto own = own_variable(command, flag)) return own;
  for (const std::string& name : shared_names(flag))
    if (std::string value = variable(name);
        !value.empty() && makes_sense(command, flag.name, value, given))
      return VariableValue{name, std::move(value), flag.variable, true};
  return std::nullopt;
}

}  // namespace p2p::cli
