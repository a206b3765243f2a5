// Finds and verifies the image in an archive of `docker save`, or in an OCI image layout.
#pragma once

#include <string>
#include <vector>

#include "images/import/spooled_tar.h"

namespace p2p::images {

struct SavedImage {
  // The manifests, configs and layers, each once. The first one's digest is that of the image.
  std::vector<SpooledFile> blobs;
  std::vector<std::string> absent_platforms;  // an index names them, but the archive has no image
};

// Docker's archives before version 25 have no manifest, so one is added to `tar`. It depends only
// on the config and the layers.
Result<SavedImage> find_saved_image(SpooledTar& tar);

}  // namespace p2p::images
