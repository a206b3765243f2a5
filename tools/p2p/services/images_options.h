// The flags of the agent's registry mirror.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "images/mirror.h"
#include "tools/p2p/commands.h"

namespace p2p::cli {

struct ImagesOptions {
  std::string listen;                           // --images; empty: there is no mirror
  std::vector<std::string> registries;          // --registry: HOST or HOST=URL
  std::string hub;                              // --hub
  bool forgets_tags = false;                    // --no-remembered-tags
  std::vector<std::string> private_registries;  // --serve-private
};
void add_images_options(CommandSpec& command, ImagesOptions& options);

// Nothing without --images.
Result<std::optional<images::MirrorConfig>> mirror_config(const ImagesOptions& options);

}  // namespace p2p::cli
