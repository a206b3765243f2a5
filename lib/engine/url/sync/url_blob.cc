#include "engine/url/sync/url_blob.h"

#include <algorithm>
#include <unordered_map>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "base/units.h"
#include "content/name_pattern.h"
#include "content/path_rules.h"
#include "crypto/digest.h"
#include "crypto/sha256.h"
#include "engine/cache/evictor.h"
#include "origin/object_checksums.h"
#include "origin/url.h"
#include "origin/web.h"

namespace p2p::engine {
namespace {

constexpr char kFallbackName[] = "download";
// Further invalid names are only counted.
constexpr std::size_t kMaxListedNames = 10;

std::string valid_name(const std::string& name) { return check_name(name) ? name : kFallbackName; }

struct PlacedObject {
  std::string path;  // see local_path()
  origin::Object object;

  bool is_marker() const { return path.empty() || path.ends_with('/'); }
  std::string_view entry_path() const {
    return std::string_view(path).substr(0, path.size() - path.ends_with('/'));
  }
};

// Leaves the files and the markers of empty folders, in the order of a manifest.
Status arrange_objects(origin::Listing& listing, const std::string& shown) {
  std::vector<PlacedObject> all;
  for (origin::Object& object : listing.objects)
    all.push_back({local_path(object.path), std::move(object)});
  std::ranges::stable_sort(all, {}, &PlacedObject::path);
  const auto has_children = [&](const std::string& folder) {
    const auto next = std::ranges::upper_bound(all, folder, {}, &PlacedObject::path);
    return next != all.end() && next->path.starts_with(folder);
  };
  std::vector<PlacedObject> kept;
  std::string problems, patterns;
  std::size_t count = 0;
  for (const PlacedObject& each : all) {
    const auto& [path, object] = each;
    if (each.is_marker() && (path.empty() || has_children(path))) continue;
    // The marker of s3fs and Hadoop.
    if (object.bytes() == 0 && has_children(path + "/")) continue;
    Status valid = p2p::check_path(each.entry_path());
    if (valid && !each.is_marker() && has_children(path + "/"))
      valid = usage_error("'" + path + "' is both a file and a folder");
    if (valid && !each.is_marker() && !kept.empty() && kept.back().path == path)
      valid =
          usage_error("'", kept.back().object.path, "' and '", object.path, "' are the same path");
    if (!valid && ++count <= kMaxListedNames) {
      absl::StrAppend(&problems, count > 1 ? "; " : "", valid.error().message);
      absl::StrAppend(&patterns, " --except ", exclude_argument(path));
      // A pattern for a file also matches the folder of its name.
      if (!each.is_marker() && has_children(path + "/"))
        absl::StrAppend(&patterns, " --except ", exclude_argument(path + "/", true));
    }
    kept.push_back({path, each.is_marker() ? origin::Object{path, {0}} : object});
  }
  if (count > kMaxListedNames)
    absl::StrAppend(&problems, "; and ", count - kMaxListedNames, " more");
  if (count > 0)
    return usage_error(shown, " has objects whose names cannot be paths: ", problems,
                       ". Exclude them with", patterns);
  // A marker beside a file of the same name adds nothing.
  std::ranges::stable_sort(kept, {}, &PlacedObject::entry_path);
  const auto is_same = [](const auto& a, const auto& b) {
    return a.entry_path() == b.entry_path();
  };
  kept.erase(std::unique(kept.begin(), kept.end(), is_same), kept.end());
  listing.objects.clear();
  for (PlacedObject& each : kept) listing.objects.push_back(std::move(each.object));
  return {};
}

Result<Manifest> folder_manifest(const origin::Listing& listing, const BlobSource& blob) {
  Manifest manifest = blob_manifest(blob.bytes, blob.file_name);
  manifest.root = Manifest::Root::kFolder;
  manifest.entries.clear();
  for (const origin::Object& object : listing.objects) {
    std::string path = local_path(object.path);
    const bool is_folder = path.ends_with('/');
    if (is_folder) path.pop_back();
    manifest.entries.push_back({is_folder ? Entry::Kind::kEmptyFolder : Entry::Kind::kFile,
                                std::move(path), object.bytes()});
  }
  P2P_TRY(validate_manifest(manifest));
  return manifest;
}

FileId id_of(const origin::Listing& listing, const origin::Object& object) {
  if (object.has_digest()) return FileId::of_digest(digest_of(object));
  if (object.state.etag.empty()) return {};
  const std::string version =
      absl::StrCat(listing.location, origin::encode_path(object.path), "\n", object.state.etag,
                   "\n", object.bytes(), "\n", object.modified);
  return {FileId::key_of_version(version),
          object.md5 != Checksum() ? object.md5 : origin::md5_of_etag(object.state.etag),
          object.modified};
}

// Some gateways give every file the same ETag.
void identify_objects(const origin::Listing& listing, BlobSource& blob) {
  const auto ids = std::make_shared<std::vector<FileId>>();
  Hasher times;
  bool has_times = false, has_hashes = true;
  std::unordered_map<std::string_view, std::uint64_t> sizes;  // by ETag
  for (const origin::Object& object : listing.objects) {
    const FileId& id = ids->emplace_back(id_of(listing, object));
    if (object.bytes() == 0 || id.modified == 0) continue;
    has_times = true;
    times.update(id.key.view());
    has_hashes &=
        (id.checksum != Checksum() || object.checksum != Checksum()) &&
        sizes.try_emplace(object.state.etag, object.bytes()).first->second == object.bytes();
  }
  blob.ids = ids;
  if (has_times) blob.edition = get_u64(times.finish().bytes.data()) | 1;
  if (!has_hashes) date_blob(blob);
}

// Digests identify the objects wherever they lie. ETags do so only at their location.
Sha256 digest_of_listing(const origin::Listing& listing, bool has_digests) {
  Hasher hasher = Hasher::derive("p2p 1 listing");
  const auto add = [&](const std::string& field) {
    hasher.update(bytes_of(absl::StrCat(field.size(), ":", field)));
  };
  add(!has_digests ? listing.location : listing.needs_credentials ? "closed" : "open");
  for (const origin::Object& object : listing.objects) {
    add(object.path);
    add(std::to_string(object.bytes()));
    add(object.sha256         ? object.sha256->hex()
        : object.has_digest() ? object.git_hash
                              : object.state.etag);
  }
  return Sha256{hasher.finish().bytes};
}

}  // namespace

std::string local_path(std::string_view key) {
  std::string path;
  for (std::size_t slash = key.find('/'); slash != key.npos; slash = key.find('/')) {
    if (slash > 0 && !key.starts_with("./")) path += key.substr(0, slash + 1);
    key.remove_prefix(slash + 1);
  }
  return path.append(key);
}

std::string url_of_name(const std::string& name) {
  const std::string url = name.substr(0, std::min(name.find(" --only "), name.find(" --except ")));
  return std::string(absl::StripSuffix(url, kChangedFiles));
}

std::string display_name(const std::string& url) {
  return origin::scheme_traits(url).lists_files ? url : origin::shown_url(url);
}

BlobSource public_blob(const UrlSource& source, const std::string& url, std::uint64_t bytes) {
  BlobSource blob{*source.sha256, bytes, {.url = url}, origin::shown_url(url)};
  if (source.caller) blob.origin.certificates = source.caller->certificates;
  blob.file_name = valid_name(origin::web_file_name(url));
  return blob;
}

Result<BlobSource> blob_of(const UrlSource& source, origin::Listing listing) {
  using enum BlobSource::Kind;
  const origin::SchemeTraits& scheme = origin::scheme_traits(source.url);
  BlobSource blob{{}, 0, listing.request, display_name(source.url), listing.needs_credentials};
  blob.file_name = valid_name(listing.name);
  if (listing.is_folder) P2P_TRY(arrange_objects(listing, blob.name));
  bool has_digests = true, has_versions = true;
  for (origin::Object& object : listing.objects) {
    if (object.bytes() > kMaxBlobBytes - blob.bytes)
      return limit_error("the stated length of ", blob.name, " is above the limit of ",
                         kMaxBlobBytes, " bytes");
    blob.bytes += object.bytes();
    object.state.lacks_digest = !object.has_digest();
    // A CDN's servers may differ in the time, so it counts only beside a gateway's placeholder.
    if (!scheme.lists_files && object.state.etag.starts_with('"' + std::string(32, '0')))
      object.modified = origin::seconds_of_date(object.state.last_modified);
    if (object.has_digest()) object.state = {object.bytes()};
    if (listing.is_folder && object.bytes() == 0) continue;
    has_digests &= object.has_digest();
    has_versions &= object.has_digest() || !object.state.etag.empty();
  }
  if (listing.is_folder) {
    P2P_ASSIGN(Manifest manifest, folder_manifest(listing, blob));
    blob.folder = std::make_shared<const Manifest>(std::move(manifest));
  }
  const origin::Object* const file = listing.is_folder ? nullptr : &listing.objects.front();
  if (has_digests)
    blob.kind = file != nullptr && file->sha256 ? kFile : kListing;
  else
    blob.kind = has_versions ? kVersionedUrl : kUnversionedUrl;
  if (file == nullptr || blob.kind == kListing)
    blob.digest = digest_of_listing(listing, has_digests);
  else
    blob.digest = file->sha256.value_or(url_digest(listing.location, file->state.etag, blob.bytes));
  identify_objects(listing, blob);
  blob.awaits_check = !scheme.is_object_store || blob.kind != kVersionedUrl;
  if (scheme.lists_files) listing.has_ranges = true;
  if (scheme.is_object_store || listing.is_folder)
    listing.first_connections = origin::kObjectStoreConnections;
  blob.listing = std::make_shared<const origin::Listing>(std::move(listing));
  return blob;
}

std::shared_ptr<const Manifest> manifest_of(const BlobSource& blob) {
  return blob.folder ? blob.folder
                     : std::make_shared<const Manifest>(blob_manifest(blob.bytes, blob.file_name));
}

void date_blob(BlobSource& blob) {
  blob.digest = sha256_of(bytes_of(absl::StrCat(blob.digest.hex(), "\n", blob.edition)));
}

bool is_other_edition(const EntryRecord& stored, const BlobSource& blob) {
  if (!stored.is_blob() || blob.edition == 0) return false;
  if (stored.blob()->edition != 0) return stored.blob()->edition != blob.edition;
  return std::ranges::any_of(*blob.ids,
                             [&](const FileId& id) { return id.modified > stored.added; });
}

Checksum digest_of(const origin::Object& object) {
  if (object.sha256)
    return {Checksum::Kind::kSha256, std::string(p2p::text_of(object.sha256->view()))};
  if (object.git_hash.empty()) return {};
  return {Checksum::Kind::kGitHash, absl::HexStringToBytes(object.git_hash)};
}

FileIds ids_of(const BlobSource& blob) {
  if (blob.ids || blob.kind != BlobSource::Kind::kFile) return blob.ids;
  return std::make_shared<std::vector<FileId>>(1, FileId::of_digest(blob.digest));
}

std::shared_ptr<const origin::Listing> listing_of(const BlobSource& blob) {
  if (blob.listing) return blob.listing;
  origin::Listing listing{blob.origin};
  listing.objects.push_back(
      {"",
       {blob.bytes},
       blob.blob_kind() == BlobKind::kUrl ? std::nullopt : std::optional(blob.digest)});
  return std::make_shared<const origin::Listing>(std::move(listing));
}

Status check_blob_size(const BlobSource& blob, const Evictor* evictor) {
  const auto refuse = [&](ErrorCode code, const std::string& why) {
    return Error{code, absl::StrCat("the stated length of ", blob.name, " is ", blob.bytes,
                                    " bytes, ", why)};
  };
  if (blob.bytes > kMaxBlobBytes)
    return refuse(ErrorCode::kLimit, "above the limit of " + format_bytes(kMaxBlobBytes));
  // An empty response is complete with its headers, so no later check could stop it.
  if (blob.bytes == 0 && blob.kind == BlobSource::Kind::kFile && blob.digest != sha256_of({}))
    return refuse(ErrorCode::kCorrupt, "but its SHA-256 is not that of an empty file");
  // A download allocates its chunk tables before it reserves space. They grow with the length once
  // chunks have their largest size.
  if (evictor == nullptr || blob_chunk_bytes(blob.bytes) < kMaxChunkBytes) return {};
  if (const auto disk = evictor->disk(); disk && blob.bytes > disk->total_bytes)
    return refuse(ErrorCode::kDiskFull, "more than the space available on the store's disk");
  return {};
}

}  // namespace p2p::engine
