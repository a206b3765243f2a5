#include "engine/url_resolver.h"

#include "engine/network.h"
#include "engine/notes.h"
#include "net/log.h"
#include "node/url_blob.h"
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

BlobSource blob_of(const UrlSource& source, const net::UrlBlob& found, bool has_cluster_key) {
  BlobSource blob = blob_at(source.url, found.digest, found.config.bytes);
  blob.origin = found.config.origin;
  blob.state = found.config.state;
  blob.resumes = found.config.resumes;
  blob.is_url = found.kind == BlobKind::kUrl;
  blob.is_alone = !found.is_shared;
  if (blob.is_alone) {
    net::log_info(
        "this host reads the whole file from the web server: the server does not say by a strong "
        "ETag which file it is, so other hosts may mean another one. With --sha256 they share it");
  } else if (source.trusted_only && blob.is_url && !has_cluster_key) {
    net::log_info(
        "this host reads the whole file from the web server: without --sha256 or a cluster key, "
        "nothing proves the bytes of a peer");
    blob.is_alone = true;
    blob.digest = sha256_of(blob.digest.view());  // not the entry that peers may have filled
  }
  return blob;
}

}  // namespace

void UrlResolver::resolve(const UrlSource& source, const std::vector<HostPort>& trackers,
                          std::function<void(Result<BlobSource>)> done) {
  if (const auto bytes = source.sha256 ? contents_.bytes_of_blob(*source.sha256) : std::nullopt)
    return done(blob_at(source.url, *source.sha256, *bytes));
  auto found = std::make_shared<Result<net::UrlBlob>>(Error{});
  const std::function<void()> on_response = lifetime_.guard([this, found, source, trackers, done] {
    if (*found)
      return done(blob_of(source, **found, !context_.network.config().cluster_keys.empty()));
    if (!source.sha256 || found->error().code != ErrorCode::kUnreachable)
      return done(found->error());
    const auto on_length = [found, source, done](std::optional<std::uint64_t> bytes) {
      if (!bytes) return done(found->error());
      net::log_warn(found->error().message + "; fetching the file from peers");
      done(blob_at(source.url, *source.sha256, *bytes));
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
