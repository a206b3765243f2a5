// ImageManifest: the JSON that says what an image is made of, and ImageIndex: that which names one
// of them for each platform. By the OCI image specification and Docker's older formats. (What p2p
// calls a manifest is another thing: content/manifest.h.)
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/id.h"
#include "base/result.h"

namespace p2p::images {

// What registries and runtimes take, by the distribution specification.
inline constexpr std::size_t kMaxImageManifestBytes = 4 * 1024 * 1024;
// Blobs of one image, or platforms of an index. Runtimes stack 128 layers at most; models that are
// brought as images have some hundreds of files.
inline constexpr std::size_t kMaxManifestItems = 10'000;
// An index may name another one.
inline constexpr int kMaxIndexDepth = 3;

struct Platform {
  std::string os = "linux";
  std::string architecture;  // as Go has it: "amd64", "arm64"
  std::string variant;       // "v7" of arm; empty where there is one only

  static Platform of_this_host();
  std::string to_string() const;  // "linux/arm/v7"
  bool operator==(const Platform&) const = default;
};
// "linux/arm64", "linux/arm/v7", or "arm64", which is of linux. kUsage.
Result<Platform> parse_platform(std::string_view text);

struct BlobInfo {
  Sha256 digest;
  std::uint64_t bytes = 0;
  Platform platform = {};     // of a manifest in an index, where it has one
  bool has_platform = false;  // else it may be for any
  bool is_elsewhere = false;  // it has URLs of its own: runtimes do not ask the registry for it
  // Set for an attestation in an index: the digest of the manifest that it describes.
  std::optional<Sha256> attests = std::nullopt;
  // BuildKit gives attestations the platform unknown/unknown.
  bool is_for_hosts() const { return has_platform && platform.os != "unknown"; }
  bool operator==(const BlobInfo&) const = default;
};

struct ImageManifest {
  std::string media_type;
  bool is_index = false;
  std::vector<BlobInfo> blobs;  // the config, then the layers; of an index, manifests
  // Some are named by another hash than SHA-256, and are not among `blobs`.
  bool names_others = false;

  // Of an index: that which a host of the platform runs; null where it has none.
  const BlobInfo* find(const Platform& platform) const;
  // The attestations of an entry of this index. Docker 29.1 and later pull them with that entry.
  std::vector<BlobInfo> attestations_of(const Sha256& entry) const;
};

// kMalformed where it is none; kUsage where it is of a format that has no blobs by digest.
Result<ImageManifest> parse_image_manifest(std::string_view json);

}  // namespace p2p::images
