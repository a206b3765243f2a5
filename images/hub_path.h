// Parses the paths of a model hub, and the pointers that stand for its large files.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/id.h"

namespace p2p::images {

inline constexpr std::size_t kMaxPointerBytes = 1024;  // of git LFS; its specification's limit

// Whether a decoded path stays within its route at the hub: it has no dot segment, even for a
// server that decodes it again, takes a backslash for a slash, or drops ";parameters".
bool is_safe_hub_path(std::string_view path);

// A file of a repository, as its address names it.
struct HubPath {
  std::string repository;  // "org/model", "datasets/org/data"
  std::string revision;    // "main", a commit, "refs/pr/1"; no other name with a slash
  std::string file;        // "onnx/model.onnx"
  bool operator==(const HubPath&) const = default;
};
// `path`: decoded, without "/hf/" before it.
std::optional<HubPath> parse_hub_path(std::string_view path);

// The pointer that git LFS stores for a large file (github.com/git-lfs/git-lfs, docs/spec.md).
struct LfsPointer {
  Sha256 digest;
  std::uint64_t bytes = 0;
  bool operator==(const LfsPointer&) const = default;
};
std::optional<LfsPointer> parse_lfs_pointer(std::string_view text);

}  // namespace p2p::images
