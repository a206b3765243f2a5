#include "engine/download/blob_attempts.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "engine/cache/cache.h"
#include "engine/network.h"
#include "engine/stored_trees.h"
#include "engine/url_blob.h"
#include "net/log.h"

namespace p2p::engine {

Result<std::unique_ptr<BlobFetch>> BlobAttempts::next(Context& context, const CacheEntry& entry,
                                                      const Consumers& consumers) const {
  const EntryRecord& record = entry.record;
  if (!record.is_blob()) return std::unique_ptr<BlobFetch>();
  BlobSource source{record.blob()->digest};
  source.is_url = record.blob()->kind == BlobKind::kUrl;
  std::string name = "blob";
  // The newest request has the freshest credentials.
  for (const auto& consumer : consumers.all()) {
    const auto* const blob = std::get_if<BlobSource>(&consumer->request.source);
    if (blob == nullptr) continue;
    if (!blob->file_name.empty()) name = blob->file_name;
    // A replica has a listing without an origin.
    if (!blob->origin.url.empty() || (blob->listing && source.origin.url.empty())) source = *blob;
  }
  if (record.blob()->kind == BlobKind::kListing && !source.listing)
    return Error{ErrorCode::kCorrupt, record.name + " is incomplete; fetch it by its URL again"};
  Manifest manifest = blob_manifest(record.bytes, name);
  const auto& folder = source.folder ? source.folder : entry.manifest;
  if (folder && folder->root == Manifest::Root::kFolder) {
    manifest.root = folder->root;
    manifest.entries = folder->entries;
  }
  source.bytes = record.bytes;
  BlobConfig config{listing_of(source), std::make_shared<const Manifest>(std::move(manifest)),
                    record.name};
  config.ids = ids_of(source);
  config.claimed = folder;
  config.refused = refused_;
  config.resumes = source.resumes;
  config.awaits_check = source.awaits_check;
  if (!source.origin.url.empty()) {
    config.origin = context.origin_host;
    config.origin_only = refused_.size() + 1 >= kMaxBlobAttempts;
  }
  return std::make_unique<BlobFetch>(context.loop, std::move(config), record.content);
}

// The signer with the fewest chunks is the most likely to have lied.
bool BlobAttempts::may_retry(const BlobFetch& failed, const std::string& name, const Error& why) {
  const auto signers = failed.proofs()->signers();
  if (signers.empty() || refused_.size() + 1 >= kMaxBlobAttempts) return false;
  refused_.insert(
      std::ranges::min_element(signers, {}, [](const auto& each) { return each.second; })->first);
  net::log_warn(absl::StrCat(name, ": ", why.message,
                             ". Either the origin or a peer sent corrupt data; retrying without "
                             "the chunks that this peer signed"));
  return true;
}

void BlobAttempts::on_complete(const BlobFetch& finished, CacheEntry& entry, Cache& cache) {
  reset();
  auto whole = std::make_shared<Manifest>(*entry.manifest);
  whole->chunk_hashes = finished.proofs()->digests();
  Bytes encoded = encode_manifest(*whole);
  entry.manifest = std::move(whole);
  entry.proofs = finished.proofs();
  entry.record.blob()->manifest = content_id_of(encoded);
  cache.change([id = entry.record.content, encoded = std::move(encoded),
                proofs = entry.proofs](const Catalog& catalog) -> Status {
    P2P_TRY(catalog.save_proofs(id, *proofs));
    return catalog.save_manifest(id, encoded);
  });
  store_tree(cache, entry.record.content, finished.listing());
}

}  // namespace p2p::engine
