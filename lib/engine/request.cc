#include "engine/request.h"

#include "content/unmatched_patterns.h"
#include "engine/url/sync/weak_checksum.h"
#include "net/log.h"
#include "origin/url.h"
#include "origin/web.h"
#include "storage/records/url_copy.h"

namespace p2p::engine {

namespace {

bool has_credentials(const UrlSource& source) {
  const origin::Caller caller = source.caller ? *source.caller : origin::Caller();
  return caller.credentials || !caller.headers.empty() ||
         (!origin::scheme_traits(source.url).lists_files &&
          origin::may_have_credentials(source.url, caller));
}

}  // namespace

OpenOldSources older_at(std::vector<std::filesystem::path> paths) {
  if (paths.empty()) return nullptr;
  return [paths = std::move(paths)]() -> Result<std::vector<OldSource>> {
    std::vector<OldSource> sources;
    for (const std::filesystem::path& path : paths)
      P2P_SET(sources.emplace_back(), OldContents::source_at(path));
    return sources;
  };
}

Error with_side(const Error& failure) {
  if (failure.code == ErrorCode::kInterrupted || failure.cause == Cause::kOutOfResources)
    return failure.on(Side::kAgent);
  return failure.on(failure.code == ErrorCode::kDiskFull ? Side::kStore : Side::kSource);
}

void track_objects(Request& request) {
  UrlSource* const url = request.url();
  if (url == nullptr || !request.target) return;
  Placement& placement = request.target->placement;
  if (!origin::scheme_traits(url->url).lists_files && !(url->sha256 && placement.updates)) return;
  placement.url_copy = std::make_shared<UrlCopy>(request.target->output, placement, request.part,
                                                 weak_checksum_of(url->url));
  url->compare = [placement, name = url->url](const ObjectList& objects,
                                              const std::stop_token& stop) {
    if (!placement.deletes)
      for (const std::string& warning : UnmatchedPatterns({{}, objects.unmatched}).warnings(name))
        net::log_warn(warning);
    auto held = placement.url_copy->compare(objects, stop);
    return held;
  };
}

void warn_of_unmatched_patterns(const Manifest& manifest, const PartPatterns& patterns) {
  UnmatchedPatterns unmatched(patterns);
  unmatched.add(manifest);
  for (const std::string& warning : unmatched.warnings(manifest.name))
    net::log_warn(warning + "; `p2p inspect LINK --files` lists its files");
}

void warn_of_unmatched_patterns(const Manifest& manifest, const Request& request) {
  // With --delete, find_surplus() also looks for the patterns of --except in the target.
  const bool deletes = request.target && request.target->placement.deletes;
  warn_of_unmatched_patterns(manifest,
                             deletes ? PartPatterns{request.part.only, {}} : request.part);
}

Status check_request(const Request& request, bool is_blob) {
  P2P_TRY(check_patterns(request.part));
  if (request.older && request.detach)
    return usage_error(
        "--from cannot be used with --detach: the older version is read by this command, which "
        "exits at once with --detach");
  if (request.older && request.demand == Demand::kOnRead)
    return usage_error(
        "--from cannot be used with --on-demand: --from copies all shared data first, and "
        "--on-demand stores only what is read");
  const auto* const url = std::get_if<UrlSource>(&request.source);
  if (!is_blob && url == nullptr) return {};
  if (!request.part.empty() && url == nullptr)
    return usage_error("--only and --except need the URL that this content was fetched from");
  if (!request.part.empty() && !origin::scheme_traits(url->url).lists_files)
    return usage_error(
        "--only and --except select files in a folder, but this URL is a single file");
  if (request.older)
    return usage_error(
        "--from needs a link: the chunk hashes of a file at a URL are not known in advance, so no "
        "older data can be matched");
  if (request.detach && url == nullptr)
    return usage_error("--detach needs a link, or the URL that this content was fetched from");
  if (request.detach && has_credentials(*url))
    return usage_error(
        "--detach cannot be used with credentials, headers or a query, since the agent would have "
        "to store them to resume after a restart; pass --no-sign-request for a public URL, or use "
        "--store-only");

  const bool has_objects = url != nullptr && origin::scheme_traits(url->url).is_object_store;
  if (request.demand == Demand::kOnRead && (!has_objects || url->sha256))
    return usage_error(
        "--on-demand needs a link, or a bucket's URL without --sha256: other files can be verified "
        "only as a whole. To mount some files of a repository, pass --only");
  if (request.demand == Demand::kOnRead && (request.pin || request.detach))
    return usage_error("an on-demand request for a bucket can be neither pinned nor detached");
  return {};
}

}  // namespace p2p::engine
