#include "os/state_folder.h"

#include <cstdlib>

#include "base/shell_word.h"
#include "os/private_file.h"

namespace p2p {
namespace {

// p2p's folder in the one that `variable` names, or else in that of the home folder. May be empty.
std::filesystem::path xdg_folder(const char* variable, const char* in_home) {
  if (const char* xdg = std::getenv(variable); xdg && *xdg == '/')
    return std::filesystem::path(xdg) / "p2p";
  const char* const home = std::getenv("HOME");
  return home && *home == '/' ? std::filesystem::path(home) / in_home / "p2p" : "";
}

}  // namespace

Result<std::filesystem::path> make_state_folder() {
  P2P_ASSIGN(const std::filesystem::path folder, state_folder());
  std::error_code failure;
  std::filesystem::create_directories(folder.parent_path(), failure);
  P2P_TRY(make_folder(folder, 0700));
  return folder;
}

Result<std::filesystem::path> state_folder() {
  if (auto folder = xdg_folder("XDG_STATE_HOME", ".local/state"); !folder.empty()) return folder;
  return io_error("no state folder for the link's secret; set HOME or XDG_STATE_HOME");
}

Result<std::filesystem::path> make_state_folder(const std::string& name) {
  P2P_ASSIGN(const std::filesystem::path folder, make_state_folder());
  P2P_TRY(make_folder(folder / name, 0700));
  return folder / name;
}

std::filesystem::path user_config_folder() { return xdg_folder("XDG_CONFIG_HOME", ".config"); }

std::optional<std::filesystem::path> joined_user_folder() {
  std::filesystem::path folder = user_config_folder();
  if (std::error_code ignored; !folder.empty() && exists(folder / "agent.toml", ignored))
    return folder;
  return std::nullopt;
}

std::string service_command(const std::string& service) {
  const auto folder = joined_user_folder();
  return "p2p " + service +
         (folder ? " --config " + shell_word((*folder / service).string() + ".toml") : "");
}

}  // namespace p2p
