// Finds the parts of one image in a store, by following its stored manifests.
#pragma once

#include <optional>
#include <vector>

#include "content/blob.h"
#include "images/image_manifest.h"
#include "net/lifetime.h"

namespace p2p::engine {
class Catalog;
class LocalEngine;
}  // namespace p2p::engine

namespace p2p::images {

struct ImageParts {
  // The blobs of all stored platforms, in the order of eviction: top layers first, and manifests
  // last. Most layers are not checked, so an id may be unknown.
  std::vector<ContentId> ids;
  // The config and layers that this host would pull. Nothing if a manifest is missing.
  std::optional<std::vector<Sha256>> needed;
  bool is_closed = false;  // its manifest was pulled with a login
};

// These two block. Nothing if the manifest is missing, corrupt or no manifest.
std::optional<ImageManifest> stored_manifest(const engine::Catalog& catalog, const Sha256& digest,
                                             BlobKind kind);
ImageParts stored_parts(const engine::Catalog& catalog, const Sha256& digest);

// Counts a manifest that is served as a use of all its parts. A runtime requests only the layers
// that it lacks, so the store would not see the use of the others.
class UseMarker {
 public:
  explicit UseMarker(engine::LocalEngine& engine) : engine_(engine) {}
  void on_served(const ImageManifest& manifest);

 private:
  engine::LocalEngine& engine_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::images
