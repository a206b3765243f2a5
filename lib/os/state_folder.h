// The user's state folder, which only the user can read, and configuration folder.
#pragma once

#include <filesystem>
#include <optional>
#include <string>

#include "base/result.h"

namespace p2p {

// $XDG_STATE_HOME/p2p, or ~/.local/state/p2p.
Result<std::filesystem::path> state_folder();

// Creates the state folder if it is missing.
Result<std::filesystem::path> make_state_folder();
// A folder of the state folder, made where it is missing, for the user alone.
Result<std::filesystem::path> make_state_folder(const std::string& name);

// $XDG_CONFIG_HOME/p2p, or ~/.config/p2p, or empty.
std::filesystem::path user_config_folder();
// That folder, if it has an agent.toml.
std::optional<std::filesystem::path> joined_user_folder();
// For hints: the command that runs "agent" or "tracker", with its configuration in that folder.
std::string service_command(const std::string& service);

}  // namespace p2p
