#include "engine/url_resolver.h"

#include "absl/strings/str_cat.h"
#include "engine/network.h"
#include "engine/notes.h"
#include "engine/trust.h"
#include "net/log.h"
#include "node/url_blob.h"
#include "origin/probe.h"
#include "origin/shown_url.h"

namespace p2p::engine {
namespace {

BlobSource blob_at(const std::string& url, const Sha256& digest, std::uint64_t bytes) {
  BlobSource blob{digest, bytes};
  blob.origin.url = url;
  blob.name = origin::shown_url(url);
  blob.file_name = net::file_name_of_url(url);
  return blob;
}

BlobSource blob_of(const UrlSource& source, const net::UrlBlob& found) {
  BlobSource blob = blob_at(source.url, found.digest, found.config.bytes);
  blob.origin = found.config.origin;
  blob.state = found.config.state;
  blob.resumes = found.config.resumes;
  blob.is_url = found.kind == BlobKind::kUrl;
  blob.is_closed = found.needs_credentials;
  return blob;
}

}  // namespace

void UrlResolver::apply_trust(BlobSource& blob, const std::vector<HostPort>& trackers) {
  const NetworkConfig& network = context_.network.config();
  std::string why = why_not_shared(blob, network);
  const ContentId id = blob_id(blob.digest, blob.kind());
  if (Transfer* const stored = contents_.get(id);
      why.empty() && stored != nullptr && is_tainted(stored->entry().holding, network)) {
    if (stored->entry().holding.pinned || stored->consumers().any())
      why = absl::StrCat(
          "a copy from before the cluster had a key is pinned or in use. Remove it with `p2p rm ",
          id.short_hex(), "`");
    else
      contents_.remove(id);
  }
  if (why.empty()) return;
  isolate(blob);
  Holding wanted;
  wanted.trackers = trackers;
  if (context_.network.can_find_peers(wanted))
    net::log_info(absl::StrCat(blob.name, " is not shared with peers: ", why));
}

void UrlResolver::resolve(const UrlSource& source, const std::vector<HostPort>& trackers,
                          std::function<void(Result<BlobSource>)> done) {
  // Only the server can say that a file is public. Until it has, credentials must not fill a public
  // entry.
  const bool may_skip_server = source.sha256 && !origin::may_have_credentials(source.url);
  if (const auto bytes = may_skip_server ? contents_.bytes_of_blob(*source.sha256) : std::nullopt)
    return done(blob_at(source.url, *source.sha256, *bytes));
  if (pending_ == kMaxPendingUrls)
    return done(Error{
        ErrorCode::kLimit,
        absl::StrCat(kMaxPendingUrls, " URLs are waiting for their servers; try again later")});
  ++pending_;
  auto found = std::make_shared<Result<net::UrlBlob>>(Error{});
  const std::function<void()> on_response = lifetime_.guard([this, found, source, trackers, done] {
    --pending_;
    if (*found) {
      BlobSource blob = blob_of(source, **found);
      apply_trust(blob, trackers);
      return done(std::move(blob));
    }
    if (!source.sha256 || found->error().code != ErrorCode::kUnreachable)
      return done(found->error());
    const auto on_length = [found, source, done](std::optional<std::uint64_t> bytes) {
      if (!bytes) return done(found->error());
      net::log_warn(found->error().message + "; fetching the file from peers");
      done(blob_at(origin::shown_url(source.url), *source.sha256, *bytes));
    };
    notes_.find_blob(*source.sha256, on_length, trackers);
  });
  threads_.post(
      [found, client = context_.origins, source, stop = context_.stop.get_token()] {
        *found = net::look_at_url(client, source.url, source.sha256, stop);
      },
      [&loop = context_.loop, on_response] { loop.post(on_response); });
}

}  // namespace p2p::engine
