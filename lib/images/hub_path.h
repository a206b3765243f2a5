// Parses the paths of a model hub.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace p2p::images {

// Whether a decoded path stays within its route at the upstream: it has no dot segment, even for a
// server that decodes it again, takes a backslash for a slash, or drops ";parameters".
bool is_safe_path(std::string_view path);

// A file of a repository, as its address names it.
struct HubPath {
  std::string repository;  // "org/model", "datasets/org/data"
  std::string revision;    // "main", a commit, "refs/pr/1"; no other name with a slash
  std::string file;        // "onnx/model.onnx"
  bool operator==(const HubPath&) const = default;
};
// `path`: as it came, without "/hf/" before it.
std::optional<HubPath> parse_hub_path(std::string_view path);

// A request to the hub's API that describes one repository.
struct HubApiPath {
  std::string repository;  // as in HubPath
  std::string revision;    // set if the response is the repository's info at this revision
  bool operator==(const HubApiPath&) const = default;
};
std::optional<HubApiPath> parse_hub_api_path(std::string_view path);
// "api/models/org/model", "api/datasets/org/data".
std::string api_path_of(std::string_view repository);

bool is_commit(std::string_view revision);

}  // namespace p2p::images
