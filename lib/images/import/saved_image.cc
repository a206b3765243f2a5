#include "images/import/saved_image.h"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <set>

#include "base/json.h"
#include "images/image_manifest.h"

namespace p2p::images {
namespace {

std::string digest_text(const Sha256& digest) { return "sha256:" + digest.hex(); }

Result<std::string> read_document(const SpooledTar& tar, const SpooledFile& file) {
  if (file.bytes > kMaxImageManifestBytes)
    return limit_error("it has a manifest or config above ", kMaxImageManifestBytes, " bytes");
  return tar.text_of(file, kMaxImageManifestBytes);
}

// Null if the file is absent.
Result<nlohmann::json> read_json(const SpooledTar& tar, const SpooledFile* file) {
  if (file == nullptr) return {nlohmann::json()};
  P2P_ASSIGN(const std::string text, read_document(tar, *file));
  return {parse_untrusted_json(text)};
}

// Returns the digests of the uncompressed layers. The config of an artifact has none.
Result<std::vector<Sha256>> read_diff_ids(const SpooledTar& tar, const SpooledFile& config) {
  P2P_ASSIGN(const nlohmann::json whole, read_json(tar, &config));
  std::vector<Sha256> ids;
  for (const nlohmann::json& id : json_member(json_member(whole, "rootfs"), "diff_ids")) {
    const auto digest = id.is_string() ? parse_sha256(id.get<std::string>()) : std::nullopt;
    if (!digest) return malformed_error("its config has an invalid digest of a layer");
    ids.push_back(*digest);
  }
  return ids;
}

Error several_images(std::size_t count) {
  return usage_error("it has ", count, " images; save one at a time, by its name and tag");
}

Error wrong_layer_count() {
  return corrupt_error("its manifest and its config list different numbers of layers");
}

enum class LayerCompression { kNone, kGzip, kZstd };

struct SavedLayer {
  SpooledFile file;
  LayerCompression compression;
};

struct MediaTypes {
  const char *manifest, *config;
  std::array<const char*, 3> layers;  // by LayerCompression
};
constexpr MediaTypes kDockerTypes{
    "docker.distribution.manifest.v2+json",
    "docker.container.image.v1+json",
    {"docker.image.rootfs.diff.tar", "docker.image.rootfs.diff.tar.gzip"}};
constexpr MediaTypes kOciTypes{
    "oci.image.manifest.v1+json",
    "oci.image.config.v1+json",
    {"oci.image.layer.v1.tar", "oci.image.layer.v1.tar+gzip", "oci.image.layer.v1.tar+zstd"}};

std::string vendor_type(const std::string& type) { return "application/vnd." + type; }

nlohmann::json descriptor_of(const SpooledFile& file, const std::string& type) {
  return {
      {"mediaType", vendor_type(type)}, {"digest", digest_text(file.digest)}, {"size", file.bytes}};
}

// A stream may begin with a skippable frame; see RFC 8878, section 3.1.
bool is_zstd_magic(const std::string& start) {
  return start == "\x28\xb5\x2f\xfd" ||
         (start.ends_with("\x2a\x4d\x18") && (start[0] & 0xf0) == 0x50);
}

// Docker's own layers are uncompressed. Those of kaniko, crane and Jib have gzip or zstd.
Result<SavedLayer> find_layer(const SpooledTar& tar, const Sha256& diff_id,
                              const nlohmann::json& path) {
  if (const SpooledFile* const plain = tar.find(diff_id))
    return SavedLayer{*plain, LayerCompression::kNone};
  const SpooledFile* const file = path.is_string() ? tar.find(path.get<std::string>()) : nullptr;
  if (file == nullptr) return corrupt_error("it lacks the layer ", digest_text(diff_id));

  P2P_ASSIGN(const std::string start, tar.text_of(*file, sizeof(std::uint32_t)));
  if (start.starts_with("\x1f\x8b")) return SavedLayer{*file, LayerCompression::kGzip};
  if (is_zstd_magic(start)) return SavedLayer{*file, LayerCompression::kZstd};
  return corrupt_error("the layer ", digest_text(diff_id), " does not match its digest");
}

// `entry` is from manifest.json. The result has Docker's schema 2, since Podman ignores the
// HEALTHCHECK in the config of an OCI manifest. But only OCI has a media type for zstd.
Result<BlobInfo> add_docker_manifest(SpooledTar& tar, const nlohmann::json& entry) {
  const std::filesystem::path path = json_text(entry, "Config");
  const SpooledFile* const config = tar.find(path.string());
  if (config == nullptr) return corrupt_error("it lacks the config of its image");
  if (parse_sha256(path.stem().string()).value_or(config->digest) != config->digest)
    return corrupt_error("its config does not match its digest");

  P2P_ASSIGN(const std::vector<Sha256> diff_ids, read_diff_ids(tar, *config));
  const nlohmann::json& paths = json_member(entry, "Layers");
  if ((paths.is_array() ? paths.size() : 0) != diff_ids.size()) return wrong_layer_count();
  std::vector<SavedLayer> layers(diff_ids.size());
  for (std::size_t i = 0; i < layers.size(); ++i)
    P2P_SET(layers[i], find_layer(tar, diff_ids[i], paths[i]));

  const bool has_zstd =
      std::ranges::count(layers, LayerCompression::kZstd, &SavedLayer::compression) > 0;
  const MediaTypes& types = has_zstd ? kOciTypes : kDockerTypes;
  nlohmann::json manifest = {{"schemaVersion", 2},
                             {"mediaType", vendor_type(types.manifest)},
                             {"config", descriptor_of(*config, types.config)},
                             {"layers", nlohmann::json::array()}};
  for (const auto& [file, compression] : layers)
    manifest["layers"].push_back(
        descriptor_of(file, types.layers.at(static_cast<std::size_t>(compression))));
  P2P_ASSIGN(const SpooledFile added, tar.add(SpooledTar::input_of(bytes_of(json_line(manifest)))));
  return BlobInfo{added.digest, added.bytes};
}

// index.json lists an image once for each of its tags, or else the platforms of one image.
Result<BlobInfo> root_of_layout(const SpooledTar& tar, const SpooledFile& file,
                                const nlohmann::json& entries) {
  P2P_ASSIGN(const std::string text, read_document(tar, file));
  P2P_ASSIGN(const ImageManifest index, parse_image_manifest(text));
  if (index.names_others) return BlobInfo{file.digest, file.bytes};  // refused as any such index

  std::map<Sha256, BlobInfo> images;
  std::set<std::string> names, platforms;
  for (std::size_t i = 0; i < index.blobs.size(); ++i) {
    const nlohmann::json& annotations = json_member(entries[i], "annotations");
    if (annotations.contains("io.containerd.manifest.subject")) continue;  // a signature or SBOM
    const BlobInfo& image = index.blobs[i];
    images.emplace(image.digest, image);
    names.insert(json_text(annotations, "io.containerd.image.name") + " " +
                 json_text(annotations, "org.opencontainers.image.ref.name"));
    if (image.has_platform) platforms.insert(image.platform.to_string());
  }
  if (images.size() == 1) return images.begin()->second;
  if (names.size() != 1 || platforms.size() != images.size()) return several_images(images.size());
  return BlobInfo{file.digest, file.bytes};
}

// Docker 25 leaves index.json empty for an image that was saved by its id.
Result<BlobInfo> find_root(SpooledTar& tar) {
  const SpooledFile* const layout = tar.find("index.json");
  P2P_ASSIGN(const nlohmann::json index, read_json(tar, layout));
  const nlohmann::json& entries = json_member(index, "manifests");
  if (entries.is_array() && !entries.empty()) return root_of_layout(tar, *layout, entries);

  P2P_ASSIGN(const nlohmann::json images, read_json(tar, tar.find("manifest.json")));
  if (!images.is_array() || images.empty())
    return malformed_error(
        "it has no valid index.json or manifest.json; make it with `docker save` or `podman save`, "
        "not with `export`");
  if (images.size() > 1) return several_images(images.size());
  return add_docker_manifest(tar, images[0]);
}

// Collects and verifies all that a manifest refers to.
class ImageCollector {
 public:
  explicit ImageCollector(const SpooledTar& tar) : tar_(tar) {}

  Result<SavedImage> collect(const BlobInfo& root) && {
    P2P_TRY(add_manifest(root, 0));
    if (!has_image_) return corrupt_error("it has none of the platforms that its index names");
    return std::move(image_);
  }

 private:
  // Also if the file is damaged.
  bool is_present(const BlobInfo& blob) const {
    return tar_.find(blob.digest) != nullptr ||
           tar_.find("blobs/sha256/" + blob.digest.hex()) != nullptr;
  }

  Result<SpooledFile> file_of(const BlobInfo& blob, const char* kind) const {
    const SpooledFile* const file = tar_.find(blob.digest);
    if (file != nullptr && file->bytes == blob.bytes) return *file;
    if (!is_present(blob))
      return corrupt_error("it lacks the ", kind, " ", digest_text(blob.digest));
    return corrupt_error("the ", kind, " ", digest_text(blob.digest), " does not match its ",
                         file != nullptr ? "stated size" : "digest");
  }

  void keep(const SpooledFile& file) {
    if (kept_.insert(file.digest).second) image_.blobs.push_back(file);
  }

  Status note_absent(const BlobInfo& entry) {
    if (entry.is_for_hosts()) image_.absent_platforms.push_back(entry.platform.to_string());
    return {};
  }

  // containerd also saves the manifests of platforms that it has never pulled.
  bool is_bare(const ImageManifest& manifest) const {
    const auto lacks = [this](const BlobInfo& blob) { return !is_present(blob); };
    return !manifest.is_index && lacks(manifest.blobs.front()) &&
           std::any_of(manifest.blobs.begin() + 1, manifest.blobs.end(), lacks);
  }

  Status add_manifest(const BlobInfo& entry, int depth) {
    if (depth > kMaxIndexDepth)
      return limit_error("its indexes are nested more than ", kMaxIndexDepth, " levels deep");
    if (depth > 0 && !is_present(entry)) return note_absent(entry);
    P2P_ASSIGN(const SpooledFile file, file_of(entry, "manifest"));
    if (!visited_.insert(entry.digest).second) return {};

    P2P_ASSIGN(const std::string text, read_document(tar_, file));
    P2P_ASSIGN(const ImageManifest manifest, parse_image_manifest(text));
    if (manifest.names_others)
      return usage_error(Cause::kUnsupported, "it has digests that are not SHA-256");
    if (depth > 0 && is_bare(manifest)) return note_absent(entry);
    keep(file);
    if (manifest.is_index) {
      for (const BlobInfo& part : manifest.blobs) P2P_TRY(add_manifest(part, depth + 1));
      return {};
    }

    has_image_ |= entry.is_for_hosts() || !entry.has_platform;
    Status added = add_layers(manifest);
    if (added || !entry.is_for_hosts()) return added;
    return added.error().prefixed(entry.platform.to_string() + ": ");
  }

  // A runtime would reject a layer that contradicts the config, as those of Docker 25.0.0 do.
  Status add_layers(const ImageManifest& manifest) {
    P2P_ASSIGN(const SpooledFile config, file_of(manifest.blobs.front(), "config"));
    keep(config);
    P2P_ASSIGN(const std::vector<Sha256> diff_ids, read_diff_ids(tar_, config));
    const auto layers = std::span(manifest.blobs).subspan(1);
    if (!diff_ids.empty() && diff_ids.size() != layers.size()) return wrong_layer_count();

    for (std::size_t i = 0; i < layers.size(); ++i) {
      if (layers[i].is_elsewhere && !is_present(layers[i])) continue;
      P2P_ASSIGN(const SpooledFile layer, file_of(layers[i], "layer"));
      keep(layer);
      if (diff_ids.empty() || diff_ids[i] == layer.digest) continue;
      if (!decompressed_.contains(layer.digest))
        P2P_SET(decompressed_[layer.digest], tar_.decompressed_digest(layer));
      if (decompressed_.at(layer.digest) != diff_ids[i])
        return corrupt_error("layer ", i + 1, " does not match its digest in the config");
    }
    return {};
  }

  const SpooledTar& tar_;
  SavedImage image_;
  std::set<Sha256> kept_, visited_;
  std::map<Sha256, Sha256> decompressed_;
  bool has_image_ = false;  // an attestation is none
};

}  // namespace

Result<SavedImage> find_saved_image(SpooledTar& tar) {
  P2P_ASSIGN(const BlobInfo root, find_root(tar));
  return ImageCollector(tar).collect(root);
}

}  // namespace p2p::images
