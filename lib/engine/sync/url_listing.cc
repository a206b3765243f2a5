#include "engine/sync/url_listing.h"

#include "content/unmatched_patterns.h"
#include "engine/sync/url_blob.h"
#include "origin/url.h"
#include "origin/web.h"
#include "os/resources.h"

namespace p2p::engine {
namespace {

// Measured during the download of a prefix with keys of 70 bytes.
constexpr std::uint64_t kMemoryPerObject = 2048;

Status apply_sha256(origin::Listing& listing, const UrlSource& source) {
  if (listing.is_folder)
    return usage_error("--sha256 needs a single file, but " + source.url + " is a folder");
  std::optional<Sha256>& stated = listing.objects.front().sha256;
  if (stated && stated != source.sha256)
    return corrupt_error("the file has a checksum mismatch: its SHA-256 is ", stated->hex(),
                         ", expected ", source.sha256->hex());
  stated = source.sha256;
  return {};
}

}  // namespace

Result<UrlListing> list_url(origin::Client& client, const UrlSource& source,
                            const PartPatterns& part, origin::ListOptions options) {
  const origin::Caller caller = source.caller ? *source.caller : origin::Caller();
  const origin::SchemeTraits& scheme = origin::scheme_traits(source.url);
  UrlListing found;
  if (!scheme.lists_files) {
    P2P_ASSIGN(found.listing, origin::list_web(client, source.url, caller, source.sha256, options));
    return found;
  }
  P2P_ASSIGN(PartFilter filter, PartFilter::parse(part));
  UnmatchedPatterns unmatched(part);
  std::size_t kept = 0;
  options.keeps = [&](const origin::Object& object) -> Result<bool> {
    std::string path = local_path(object.path);
    const bool is_folder = path.ends_with('/');
    if (is_folder) path.pop_back();
    if (path.empty()) return part.empty();
    unmatched.add(path, is_folder);
    if (!filter.selects(path, is_folder)) return false;
    P2P_TRY(check_manifest_memory(++kept, 0, own_resources().memory_bytes, kMemoryPerObject));
    if (kept <= kMaxEntries) return true;
    return limit_error(source.url, " has more than ", kMaxEntries,
                       " objects; select fewer with --only or --except");
  };
  const auto list = scheme.is_object_store ? origin::list_bucket : origin::list_hub;
  P2P_ASSIGN(found.listing, list(client, source.url, caller, options));
  if (source.sha256) P2P_TRY(apply_sha256(found.listing, source));
  if (part.empty()) return found;
  if (!found.listing.is_folder)
    return usage_error("--only and --except select files in a folder, but " + source.url +
                       " is a single file");
  if (kept == 0) return usage_error("--only and --except select nothing in " + source.url);
  found.unmatched = unmatched.left();
  return found;
}

}  // namespace p2p::engine
