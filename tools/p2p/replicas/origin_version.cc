#include "tools/p2p/replicas/origin_version.h"

#include <algorithm>
#include <stop_token>
#include <utility>

#include "absl/strings/strip.h"
#include "client/call.h"
#include "client/dry_run.h"
#include "crypto/sha256.h"
#include "engine/cache/entry_record.h"
#include "engine/url/sync/url_blob.h"
#include "engine/url/sync/url_listing.h"
#include "net/jobs.h"
#include "net/log.h"
#include "origin/caller.h"
#include "origin/url.h"

namespace p2p::cli {
namespace {

// The stored version may be a selection, and the origin may have gained files since.
void keep_stored_objects(origin::Listing& listing, const Manifest& stored) {
  std::erase_if(listing.objects, [&](const origin::Object& object) {
    const std::string path(absl::StripSuffix(engine::local_path(object.path), "/"));
    return !std::ranges::binary_search(stored.entries, path, {}, &Entry::path);
  });
}

// Whether a fetch of the listed objects would make this entry.
bool has_id_of_entry(engine::BlobSource listed, const engine::ListedContent& content) {
  const auto has_id = [&] {
    return blob_id(listed.digest, listed.blob_kind()).hex() == content.id;
  };
  if (!listed.has_version()) return false;

  const engine::EntryRecord record{.added = content.added, .kind = engine::StoredBlob()};
  if (has_id()) return !engine::is_other_edition(record, listed);
  engine::date_blob(listed);
  return has_id();
}

// The id of a fetch with --sha256 says nothing of an ETag, so only the bytes can confirm it.
Result<bool> has_bytes_of_entry(origin::Client& client, const origin::Request& request,
                                const engine::ListedContent& content, const std::stop_token& stop) {
  Sha256Hasher hasher;
  std::uint64_t bytes = 0;
  const auto hash = [&](ByteView part) -> Status {
    if ((bytes += part.size()) > content.bytes) return corrupt_error("it has another length");
    hasher.update(part);
    return {};
  };
  P2P_TRY(client.perform(request, {.on_body = hash}, stop));

  const Sha256 digest = hasher.finish();
  return blob_id(digest, BlobKind::kOpen).hex() == content.id ||
         blob_id(digest, BlobKind::kClosed).hex() == content.id;
}

Result<bool> compare_with_origin(const engine::UrlSource& source, const Manifest& stored,
                                 const engine::ListedContent& content,
                                 const std::stop_token& stop) {
  origin::Client client;
  P2P_ASSIGN(engine::UrlListing found, engine::list_url(client, source, {}, {.stop = stop}));
  origin::Listing& listing = found.listing;
  if (listing.started) listing.started->take();

  if (listing.is_folder) {
    keep_stored_objects(listing, stored);
    P2P_ASSIGN(engine::BlobSource blob, engine::blob_of(source, std::move(listing)));
    return has_id_of_entry(std::move(blob), content);
  }

  const origin::Object& file = listing.objects.front();
  if (file.state.bytes) {
    if (file.bytes() != content.bytes) return false;
    P2P_ASSIGN(engine::BlobSource blob, engine::blob_of(source, listing));
    if (has_id_of_entry(std::move(blob), content)) return true;
  }
  if (file.has_digest()) return false;

  net::log_info("reading ", source.url, " to compare it with the stored version");
  return has_bytes_of_entry(client, listing.request_for(file), content, stop);
}

Result<bool> ask_origin(const std::string& url, const client::Client& agent,
                        const engine::ListedContent& content) {
  P2P_ASSIGN(
      const client::FoundManifest stored,
      client::fetch_manifest({{.source = engine::StoredSource{content.id}}, agent}, nullptr));
  P2P_ASSIGN(origin::Caller caller, origin::caller_for(url, {}));
  const engine::UrlSource source{url, std::nullopt,
                                 std::make_shared<const origin::Caller>(std::move(caller))};

  net::Loop loop;
  std::stop_source stop;
  Result<bool> is_same = false;
  client::on_interrupt(loop, [&] { stop.request_stop(); });
  net::run_job(
      loop,
      [&] { return compare_with_origin(source, *stored.manifest, content, stop.get_token()); },
      [&](Result<bool> outcome) {
        is_same = std::move(outcome);
        loop.stop();
      });
  loop.run();
  if (stop.stop_requested()) return interrupted_error("interrupted");
  return is_same;
}

}  // namespace

Result<bool> is_served_by_origin(const client::Client& agent,
                                 const engine::ListedContent& content) {
  const std::string url = engine::url_of_name(content.name);
  if (!origin::is_url(url)) return false;

  const Result<bool> is_served = ask_origin(url, agent, content);
  if (is_served || is_served.error().code == ErrorCode::kInterrupted) return is_served;
  net::log_warn("cannot tell whether ", url,
                " still has the stored version: ", is_served.error().message);
  return false;
}

}  // namespace p2p::cli
