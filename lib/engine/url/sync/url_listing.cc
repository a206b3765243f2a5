#include "engine/url/sync/url_listing.h"

#include <algorithm>
#include <functional>
#include <set>

#include "content/unmatched_patterns.h"
#include "engine/url/sync/url_blob.h"
#include "origin/bucket.h"
#include "origin/url.h"
#include "origin/web.h"
#include "os/resources.h"

namespace p2p::engine {
namespace {

// Measured during the download of a prefix with keys of 70 bytes.
constexpr std::uint64_t kMemoryPerObject = 2048;
// Each stem costs a request, however small the prefix is. More are listed by their common folder.
constexpr std::size_t kMaxStems = 32;

// The text with which all paths begin that a valid pattern selects; see content/name_pattern.h.
std::string pattern_stem(std::string_view pattern) {
  const bool is_anchored = pattern.find('/') < pattern.size() - 1;
  if (!is_anchored) return {};
  if (pattern.starts_with('/')) pattern.remove_prefix(1);
  return std::string(pattern.substr(0, pattern.find_first_of("*?[\\")));
}

std::string common_folder(const std::string& a, const std::string& b) {
  const std::string common(a.begin(), std::ranges::mismatch(a, b).in1);
  return common.substr(0, common.rfind('/') + 1);
}

// For origin::list_stems(). Empty if a selected path may be anywhere.
std::vector<std::string> selected_stems(const PartPatterns& part) {
  std::set<std::string> all;
  for (const std::string& pattern : part.only)
    if (!pattern.starts_with('!')) all.insert(pattern_stem(pattern));  // a negation adds no path

  std::vector<std::string> stems;
  for (const std::string& stem : all)
    if (stems.empty() || !stem.starts_with(stems.back())) stems.push_back(stem);
  if (stems.size() > kMaxStems) stems = {common_folder(stems.front(), stems.back())};
  std::erase(stems, "");
  return stems;
}

// Applies --only and --except to the objects of one listing.
struct ObjectSelector {
  Result<bool> operator()(const origin::Object& object) {
    std::string path = local_path(object.path);
    const bool is_folder = path.ends_with('/');
    if (is_folder) path.pop_back();
    if (path.empty()) return part.empty();

    unmatched.add(path, is_folder);
    if (!filter.selects(path, is_folder)) return false;

    P2P_TRY(check_manifest_memory(++kept, 0, own_resources().memory_bytes, kMemoryPerObject));
    if (kept <= kMaxEntries) return true;
    return limit_error(url, " has more than ", kMaxEntries,
                       " objects; select fewer with --only or --except");
  }

  const std::string& url;
  const PartPatterns& part;
  PartFilter filter;
  UnmatchedPatterns unmatched{part};
  std::size_t kept = 0;
};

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
  P2P_ASSIGN(const PartFilter filter, PartFilter::parse(part));

  if (const auto stems = selected_stems(part); scheme.is_object_store && !stems.empty()) {
    ObjectSelector selector{source.url, part, filter};
    options.keeps = std::ref(selector);
    P2P_ASSIGN(auto listing, origin::list_stems(client, source.url, caller, stems, options));
    // Only the whole listing shows that a pattern matches nothing, which --delete relies on.
    if (listing && selector.unmatched.left().empty()) {
      if (source.sha256) P2P_TRY(apply_sha256(*listing, source));
      return UrlListing{*std::move(listing), {}};
    }
  }

  ObjectSelector selector{source.url, part, filter};
  options.keeps = std::ref(selector);
  const auto list = scheme.is_object_store ? origin::list_bucket : origin::list_hub;
  P2P_ASSIGN(found.listing, list(client, source.url, caller, options));
  if (source.sha256) P2P_TRY(apply_sha256(found.listing, source));
  if (part.empty()) return found;
  if (!found.listing.is_folder)
    return usage_error("--only and --except select files in a folder, but " + source.url +
                       " is a single file");
  if (selector.kept == 0) return usage_error("--only and --except select nothing in " + source.url);
  found.unmatched = selector.unmatched.left();
  return found;
}

}  // namespace p2p::engine
