// The manifests that a user's fetches leave in the state folder. With them, an update can run again
// without a peer, and a copy can be checked or seeded although its excludes and private marks
// cannot be told from its files. They are a cache, so any of them may be missing.
#pragma once

#include <filesystem>
#include <memory>

#include "content/manifest.h"

namespace p2p::cli {

void keep_manifest(const ContentId& content, const Manifest& manifest);
// Notes that the copy at `path` is of this content.
void keep_copy(const std::filesystem::path& path, const ContentId& content);

// These return null, or nothing, if it is not kept.
std::shared_ptr<const Bytes> kept_encoded_manifest(const ContentId& content);
std::shared_ptr<const Manifest> kept_manifest(const ContentId& content);
std::optional<ContentId> content_of_copy(const std::filesystem::path& path);

}  // namespace p2p::cli
