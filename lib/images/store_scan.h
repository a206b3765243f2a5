// The op images_stored: reads the manifests in an agent's store, and responds with its images.
#pragma once

#include "agent/requests.h"
#include "agent/service.h"
#include "client/client.h"
#include "engine/local_engine.h"
#include "images/stored_images.h"

namespace p2p::images {

// `tags` may also have names that are not those of images. The scan counts as no use of any blob.
Status scan_images(engine::LocalEngine& engine, std::map<std::string, Sha256> tags,
                   const agent::StoredImagesRequest& request, const agent::Tell& tell);

// `wanted` may be a name with a digest, which is then among the results if that manifest is stored.
// Blocks.
Result<std::vector<StoredImage>> stored_images(const client::Client& agent,
                                               const std::string& wanted = {});

}  // namespace p2p::images
