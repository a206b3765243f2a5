#pragma once

#include <cstddef>

namespace p2p {

// The numbers of files, folders and symlinks that an update changes at its target.
struct UpdateCounts {
  std::size_t added = 0, replaced = 0, metadata = 0, deleted = 0;
  std::size_t unverified = 0;  // in a dry run: files that could not be compared
  bool operator==(const UpdateCounts&) const = default;
  UpdateCounts operator+(const UpdateCounts& more) const {
    return {added + more.added, replaced + more.replaced, metadata + more.metadata,
            deleted + more.deleted, unverified + more.unverified};
  }
};

}  // namespace p2p
