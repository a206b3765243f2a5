// What a container runtime asks a mirror for, by the address of its request.
//
//   /v2/                                            is there a registry?
//   /v2/NAME/manifests/TAG, .../manifests/DIGEST    the manifest of an image
//   /v2/NAME/blobs/DIGEST                           its config, a layer
//   /v2/NAME/tags/list, .../referrers/DIGEST, ...   forwarded, as are digests other than SHA-256
//
// NAME is a repository. Its registry is in the query as ns=REGISTRY (containerd), or the first part
// of NAME (Podman, CRI-O); without either it is Docker Hub (Docker's registry-mirrors). In NAME a
// registry's port stands behind two underscores, since these runtimes take no colon there:
// 10.0.0.5__5000/app is 10.0.0.5:5000/app.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "images/name.h"

namespace p2p::images {

struct Route {
  enum class Kind { kManifest, kBlob, kOther };
  Kind kind;
  ImageName name;          // with a tag or a digest, never both; kOther has neither
  std::string rest = {};   // of the path, after NAME: "tags/list"
  std::string query = {};  // without ns
  // The request has ns, so it is from containerd, which tries the registry itself after each
  // error. Other runtimes stay with the mirror once it has served the manifest.
  bool has_ns = false;
};

// As NAME begins for this registry: "10.0.0.5__5000" for "10.0.0.5:5000".
std::string path_of_registry(std::string_view registry);

bool is_registry_check(std::string_view path);
// Nothing for all other addresses. `path` is decoded, `query` is not.
std::optional<Route> parse_route(std::string_view path, std::string_view query);

}  // namespace p2p::images
