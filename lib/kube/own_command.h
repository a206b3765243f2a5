// Runs another command of this binary, for a role that gets that command's flags from the chart.
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <stop_token>
#include <string>
#include <vector>

#include "base/result.h"

namespace p2p::kube {

using Variables = std::map<std::string, std::string>;

// Adds --json and --quiet to the words, and returns the last object that the command prints, also
// if it fails. Blocks.
Result<nlohmann::json> run_own_command(std::vector<std::string> words, const std::stop_token& stop,
                                       const Variables& variables = {});

}  // namespace p2p::kube
