// Groups the blobs of a store into images, by the manifests among them. The store keeps no list of
// images, and a blob has only the name of its latest pull. It does no I/O.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/id.h"
#include "base/json_fields.h"
#include "images/image_manifest.h"

namespace p2p::images {

struct ImageBlob {
  std::string id;  // in hex. A digest has two if it was pulled both with and without a login
  Sha256 digest;
  std::string name;                      // see image_name_of()
  std::set<std::string> pinned_as = {};  // the images whose pins it has
  bool is_complete = true;
  std::int64_t last_used = 0;
  std::optional<ImageManifest> manifest = std::nullopt;
};

// All versions of one name.
struct StoredImage {
  std::string name;
  // Empty if the name is left only on parts of other images.
  std::vector<std::string> blobs = {};
  std::vector<std::string> roots = {};  // the blobs that the name has stood for, the current first

  // These describe the current version. A missing part is its digest, or "the manifest".
  std::string digest = {};
  std::vector<std::string> missing = {}, platforms = {};
  // The missing parts of those platforms' attestations. Most runtimes never pull them, so an image
  // is complete without them.
  std::vector<std::string> missing_attestations = {};

  friend void json_fields(auto& f, StoredImage& r) {
    P2P_KEYS(kRequired, name, blobs, roots, digest, missing, platforms);
    P2P_KEYS(kSparse, missing_attestations);
  }
};

// The image that a blob of this name belongs to; empty if it is none. A tag counts before a digest.
std::string image_name_of(const std::string& blob_name);

// `tags` has the digests that registries have stated last. Sorted by name.
std::vector<StoredImage> group_images(const std::vector<ImageBlob>& blobs,
                                      const std::map<std::string, Sha256>& tags,
                                      const Platform& host);

}  // namespace p2p::images
