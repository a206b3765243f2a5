#pragma once

#include <cstddef>

namespace p2p {

// The numbers of files, folders and symlinks that an update changes at its target.
struct UpdateCounts {
  std::size_t added = 0, replaced = 0, metadata = 0, deleted = 0;
  bool operator==(const UpdateCounts&) const = default;
};

}  // namespace p2p
