// The part of `p2p replicate` for images.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "images/name.h"
#include "tools/p2p/replica_call.h"
#include "tools/p2p/time_limit.h"

namespace p2p::cli {

// The values of --platform and --registry.
struct ImageChoice {
  std::vector<std::string> platforms, registries;
};

// Nothing if the text is to be taken for the name or id of a content or request.
Result<std::optional<images::ImageName>> image_named(const std::string& text,
                                                     const ImageChoice& choice,
                                                     const std::optional<agent::Client>& agent);

// Both block. `request` is the op "replicate" without its data.
Result<nlohmann::json> replicate_image(const images::ImageName& image, const ImageChoice& choice,
                                       const NetworkOptions& options,
                                       const std::optional<agent::Client>& agent,
                                       nlohmann::json request, const TimeLimit& limit,
                                       const OnReplicaEvent& on_event);
// `text` is the image as it was typed.
Result<nlohmann::json> withdraw_image(const std::string& text, const images::ImageName& image,
                                      const ImageChoice& choice, const NetworkOptions& options,
                                      const std::optional<agent::Client>& agent,
                                      nlohmann::json request);

}  // namespace p2p::cli
