// The parts of a request for an image (images/image_service.h) that `images fetch` and `replicate`
// share.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "images/name.h"
#include "tools/p2p/commands.h"

namespace p2p::cli {

void add_platform_option(CommandSpec& command, std::vector<std::string>& platforms,
                         std::string_view variable);
// The values of --platform in one spelling and order. Empty if there is none.
Result<std::vector<std::string>> platform_names(const std::vector<std::string>& values);

// Adds this user's login for the image, if there is one. Blocks, at most until `deadline`.
void add_login(nlohmann::json& request, const images::ImageName& image, Time deadline = kNever);

std::string image_progress_text(const std::string& image, const nlohmann::json& event);

}  // namespace p2p::cli
