#include "images/image_manifest.h"

#include <sys/utsname.h>

#include <algorithm>
#include <iterator>
#include <nlohmann/json.hpp>
#include <optional>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/json.h"
#include "crypto/sha256.h"

namespace p2p::images {
namespace {

using nlohmann::json;

constexpr char kOciIndex[] = "application/vnd.oci.image.index.v1+json";
constexpr char kOciManifest[] = "application/vnd.oci.image.manifest.v1+json";
constexpr std::size_t kMaxMediaTypeBytes = 255;  // RFC 6838: 127 before the slash and behind it

Error malformed(std::string why) {
  return malformed_error("invalid image manifest: " + std::move(why));
}

// It goes into a header of the answer, and a browser must not take the answer for a page.
bool is_media_type(std::string_view text) {
  return text.starts_with("application/") && text.size() <= kMaxMediaTypeBytes &&
         std::ranges::all_of(text, [](char c) {
           return absl::ascii_isalnum(static_cast<unsigned char>(c)) ||
                  std::string_view("!#$&-^_.+/").find(c) != std::string_view::npos;
         });
}

std::string architecture_of(std::string_view machine) {
  static constexpr std::pair<std::string_view, std::string_view> kNames[] = {
      {"x86_64", "amd64"}, {"aarch64", "arm64"}, {"i686", "386"},           {"i386", "386"},
      {"armv7l", "arm"},   {"armv6l", "arm"},    {"loongarch64", "loong64"}};
  for (const auto& [name, architecture] : kNames)
    if (name == machine) return std::string(architecture);
  return std::string(machine);  // the others are the same: ppc64le, riscv64, s390x
}

// What is said with and without a variant, for the same hosts.
Platform plain(Platform platform) {
  if (platform.architecture == "arm64" && platform.variant == "v8") platform.variant.clear();
  if (platform.architecture == "amd64" && platform.variant == "v1") platform.variant.clear();
  if (platform.architecture == "arm" && platform.variant.empty()) platform.variant = "v7";
  return platform;
}

// How well the host runs what is for the other platform; 0: not at all.
int fit(const Platform& host, const BlobInfo& offered) {
  if (!offered.has_platform) return 1;
  const Platform other = plain(offered.platform);
  if (other.os != host.os || other.architecture != host.architecture) return 0;
  if (other.variant == host.variant) return 100;
  // Later ones run what is for earlier ones, and the latest of these is the best. What has no
  // variant is for all.
  if (other.variant.empty()) return 2;
  if (host.variant.size() != 2 || other.variant.size() != 2 || other.variant > host.variant)
    return 0;
  return 3 + (other.variant[1] - '0');
}

// Nothing of it where the digest is of another kind.
Result<std::optional<BlobInfo>> read_blob(const json& item) {
  if (!item.is_object()) return malformed("an entry is not an object");
  const std::string digest = json_text(item, "digest");
  const json& size = json_member(item, "size");
  if (digest.empty() || !size.is_number_unsigned())
    return malformed("an entry has no digest or no size");
  const auto sha256 = digest.starts_with("sha256:") ? parse_sha256(digest) : std::nullopt;
  if (!sha256) return std::optional<BlobInfo>();
  BlobInfo blob{*sha256, size.get<std::uint64_t>()};
  if (const json& platform = json_member(item, "platform"); platform.is_object()) {
    blob.has_platform = true;
    blob.platform = {json_text(platform, "os"), json_text(platform, "architecture"),
                     json_text(platform, "variant")};
  }
  const json& urls = json_member(item, "urls");
  blob.is_elsewhere = urls.is_array() && !urls.empty();
  if (const json& annotations = json_member(item, "annotations");
      json_text(annotations, "vnd.docker.reference.type") == "attestation-manifest")
    blob.attests = parse_sha256(json_text(annotations, "vnd.docker.reference.digest"));
  return std::optional(blob);
}

}  // namespace

Platform Platform::of_this_host() {
  utsname names{};
  uname(&names);
  const std::string_view machine = names.machine;
  Platform platform{"linux", architecture_of(machine), ""};
  if (machine == "armv6l") platform.variant = "v6";
  return plain(platform);
}

std::string Platform::to_string() const {
  return absl::StrCat(os, "/", architecture, variant.empty() ? "" : "/", variant);
}

Result<Platform> parse_platform(std::string_view text) {
  std::vector<std::string> parts = absl::StrSplit(std::string(text), '/');
  const bool is_plain =
      std::ranges::count(parts, "") == 0 && std::ranges::all_of(text, [](unsigned char c) {
        return absl::ascii_isalnum(c) || c == '/' || c == '_';  // x86_64
      });
  if (!is_plain || parts.size() > 3)
    return usage_error(
        "'", std::string(text),
        "' is not a valid platform; write it as linux/amd64, linux/arm64 or linux/arm/v7");
  if (parts.size() == 1) parts.insert(parts.begin(), "linux");
  if (parts.size() == 2) parts.emplace_back();
  return plain({parts[0], architecture_of(parts[1]), parts[2]});
}

const BlobInfo* ImageManifest::find(const Platform& platform) const {
  const Platform host = plain(platform);
  const BlobInfo* best = nullptr;
  int best_fit = 0;
  for (const BlobInfo& blob : blobs)
    if (const int fits = fit(host, blob); fits > best_fit) {
      best = &blob;
      best_fit = fits;
    }
  return best;
}

std::vector<BlobInfo> ImageManifest::attestations_of(const Sha256& entry) const {
  std::vector<BlobInfo> found;
  std::ranges::copy_if(blobs, std::back_inserter(found),
                       [&](const BlobInfo& blob) { return blob.attests == entry; });
  return found;
}

Result<ImageManifest> parse_image_manifest(std::string_view text) {
  if (text.size() > kMaxImageManifestBytes)
    return limit_error("the image manifest is larger than ", kMaxImageManifestBytes, " bytes");
  if (is_nested_too_deeply(text)) return malformed("it is nested too deeply");
  const json whole = parse_untrusted_json(text);
  if (!whole.is_object()) return malformed("it is not a JSON object");
  ImageManifest manifest{.media_type = json_text(whole, "mediaType")};
  if (!manifest.media_type.empty() && !is_media_type(manifest.media_type))
    return malformed("its media type is invalid");
  std::vector<const json*> items;
  const auto add_list = [&](const char* key) {
    const json& list = json_member(whole, key);
    if (!list.is_array()) return false;
    for (const json& item : list) items.push_back(&item);
    return true;
  };
  if (add_list("manifests")) {
    manifest.is_index = true;
    if (manifest.media_type.empty()) manifest.media_type = kOciIndex;
  } else if (whole.contains("config")) {
    items.push_back(&whole["config"]);
    if (!add_list("layers")) return malformed("it has no layers");
    if (manifest.media_type.empty()) manifest.media_type = kOciManifest;
  } else {
    return usage_error(Cause::kUnsupported,
                       "unsupported manifest format: it has neither manifests nor a config");
  }
  if (items.size() > kMaxManifestItems)
    return limit_error("the image manifest lists more than ", kMaxManifestItems, " blobs");
  for (const json* item : items) {
    P2P_ASSIGN(const std::optional<BlobInfo> blob, read_blob(*item));
    if (blob)
      manifest.blobs.push_back(*blob);
    else
      manifest.names_others = true;
  }
  return manifest;
}

}  // namespace p2p::images
