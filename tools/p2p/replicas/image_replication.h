// The requests for an image that `p2p images fetch` and `p2p replicate` send to an agent.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <vector>

#include "images/name.h"
#include "tools/p2p/replicas/origin_replication.h"
#include "tools/p2p/replicas/replica_call.h"

namespace p2p::cli {

void add_platform_option(CommandSpec& command, std::vector<std::string>& platforms,
                         std::string_view variable);
// The values of --platform in one spelling and order. Empty if there is none.
Result<std::vector<std::string>> platform_names(const std::vector<std::string>& values);

std::string image_progress_text(const std::string& image, const nlohmann::json& event);

// The values of --platform and --registry.
struct ImageChoice {
  std::vector<std::string> platforms, registries;
};

// Nothing if the text is to be taken for the name or id of a content or request.
Result<std::optional<images::ImageName>> image_named(const std::string& text,
                                                     const ImageChoice& choice,
                                                     const std::optional<client::Client>& agent);

// Both block. `order` has no data yet.
Result<nlohmann::json> replicate_image(const images::ImageName& image, const ImageChoice& choice,
                                       const NetworkOptions& options,
                                       const std::optional<client::Client>& agent,
                                       replica::ReplicateOrder order, const TimeLimit& limit,
                                       const OnReplicaEvent& on_event);
// `text` is the image as it was typed.
Result<nlohmann::json> withdraw_image(const std::string& text, const images::ImageName& image,
                                      const ImageChoice& choice, const NetworkOptions& options,
                                      const std::optional<client::Client>& agent,
                                      replica::ReplicateOrder order);

}  // namespace p2p::cli
