// Reads and edits the JSON of a hub's API.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "images/buffer.h"

namespace p2p::images {

// Without the fields that make clients download by the Xet protocol, which bypasses the mirror.
// Text that has none, or is no JSON, is returned as it is.
SharedText without_xet(SharedText json);

struct RepositoryInfo {
  std::string commit;           // empty if it is not stated
  std::optional<bool> is_open;  // neither private nor gated; nothing unless both are stated
};
RepositoryInfo parse_repository_info(std::string_view json);

// Whether it is a list of files, or the description of a repository.
bool is_hub_response(std::string_view json);

}  // namespace p2p::images
