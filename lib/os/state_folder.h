// The user's state folder. Readable by the user alone.
#pragma once

#include <filesystem>
#include <string>

#include "base/result.h"

namespace p2p {

// $XDG_STATE_HOME/p2p, or ~/.local/state/p2p.
Result<std::filesystem::path> state_folder();

// Creates the state folder if it is missing.
Result<std::filesystem::path> make_state_folder();
// A folder of the state folder, made where it is missing, for the user alone.
Result<std::filesystem::path> make_state_folder(const std::string& name);

}  // namespace p2p
