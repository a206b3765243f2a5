#include "engine/url/download/blob_attempts.h"

#include <algorithm>
#include <future>

#include "content/small_reads.h"
#include "engine/cache/cache.h"
#include "engine/network.h"
#include "engine/url/sync/stored_trees.h"
#include "engine/url/sync/url_blob.h"
#include "net/log.h"

namespace p2p::engine {
namespace {

// The files of `manifest` are objects of the listing, in its order.
ObjectPlaces places_at_target(const std::shared_ptr<const Manifest>& manifest,
                              const std::filesystem::path& path, const origin::Listing& listing) {
  const auto open = [manifest, path] {
    auto opened = FileSet::open(manifest, path, FileSet::Mode::kRead);
    return opened ? verified_runs(manifest, *std::move(opened)) : nullptr;
  };
  const auto read =
      std::make_shared<std::shared_future<ReadRun>>(std::async(std::launch::deferred, open));
  const auto source = std::make_shared<ObjectSource>(
      ObjectSource::Kind::kStore,
      [read](std::uint64_t offset, MutableBytes out, const std::stop_token&) -> Status {
        return read->get() ? read->get()(offset, out) : Error{};
      });
  source->has_gaps = true;  // its user may have edited some files
  ObjectPlaces places;
  std::uint64_t end = 0;
  const bool has_all = manifest->entries.size() == listing.objects.size();
  for (auto file = manifest->entries.begin(); const origin::Object& object : listing.objects)
    if (has_all || (file != manifest->entries.end() && file->path == local_path(object.path)))
      places[object.path] = {source, std::exchange(end, end + file++->size_bytes)};
  return places;
}

// The checksum of a single file is mostly one that the user has typed.
bool has_checksums_from_origin(const origin::Listing& listing) {
  return listing.is_folder || (listing.bucket && !listing.objects.front().sha256);
}

}  // namespace

Result<std::unique_ptr<BlobFetch>> BlobAttempts::next(Context& context, const CacheEntry& entry,
                                                      const Consumers& consumers) const {
  const EntryRecord& record = entry.record;
  if (!record.is_blob()) return std::unique_ptr<BlobFetch>();
  BlobSource source{record.blob()->digest};
  if (record.blob()->kind == BlobKind::kUrl) source.kind = BlobSource::Kind::kVersionedUrl;
  std::string name = "blob";
  // The newest request has the freshest credentials, but an unfinished access check needs its own.
  for (const auto& consumer : consumers.all()) {
    const auto& blob = consumer->blob;
    if (!blob) continue;
    if (!blob->file_name.empty()) name = blob->file_name;
    // A replica has a listing without an origin.
    if (!blob->origin.url.empty() || (blob->listing && source.origin.url.empty())) source = *blob;
    if (consumer->awaits_access()) break;
  }
  if (record.blob()->kind == BlobKind::kListing && !source.listing)
    return corrupt_error(record.name + " is incomplete; fetch it by its URL again");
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
  config.access = source.access;
  config.claimed = folder;
  config.refused = refused_;
  config.borrows = borrows_;
  if (source.spooled) config.places = *source.spooled;
  for (const std::string& path : reread_) config.places.erase(path);
  // A blob that moves from a target into the store is read from there.
  if (borrows_ && entry.former_target && entry.manifest)
    config.places.merge(
        places_at_target(entry.manifest, entry.former_target->path, *config.listing));
  if (const auto& held = source.held_files; borrows_ && held)
    config.places.merge(places_at_target(held->manifest, held->data, *config.listing));
  config.resumes = source.has_version();
  config.awaits_check = source.awaits_check;
  if (!source.origin.url.empty()) {
    config.origin = context.origin_host;
    // A local file costs no origin anything, so this host need not wait for its turn.
    config.origin_only = source.origin.local_file || refused_.size() + 1 >= kMaxBlobAttempts;
  }
  return std::make_unique<BlobFetch>(context, std::move(config), entry);
}

// The signer with the fewest chunks is the most likely to have lied.
bool BlobAttempts::may_retry(const BlobFetch& failed, const std::string& name, const Error& why) {
  if (failed.borrowed_bytes() > 0 && std::exchange(borrows_, false)) {
    net::log_warn(name, ": ", why.message, "; retrying without the files of other versions");
    return true;
  }
  const Mismatch& wrong = *failed.mismatch();
  std::map<SignerId, ChunkIndex> signers;
  for (ChunkIndex i = 0; i < wrong.chunks.size(); ++i)
    if (const auto proven = failed.proofs()->find(i);
        wrong.chunks.test(i) && proven && !proven->is_own)
      ++signers[proven->proof.signer];
  if (signers.empty() || refused_.size() + 1 >= kMaxBlobAttempts) {
    const origin::Listing& listing = failed.listing();
    const std::size_t before = reread_.size();
    reread_.insert(wrong.paths.begin(), wrong.paths.end());
    const bool is_first_mismatch =
        !wrong.paths.empty() && reread_.size() >= before + wrong.paths.size();
    if (!signers.empty() || !is_first_mismatch || !has_checksums_from_origin(listing)) return false;

    const std::string which = listing.is_folder ? *wrong.paths.begin() : "the file";
    net::log_warn(name, ": ", which, " has a checksum mismatch; reading it again");
    return true;
  }
  refused_.insert(
      std::ranges::min_element(signers, {}, [](const auto& each) { return each.second; })->first);
  net::log_warn(name, ": ", why.message,
                ". Either the origin or a peer sent corrupt data; retrying without "
                "the chunks that this peer signed");
  return true;
}

void BlobAttempts::on_complete(const BlobFetch& finished, EntryEditor& edit, Cache& cache) {
  reset();
  const ContentId id = edit.entry().record.content;
  cache.change([id, encoded = edit.set_proofs(finished.proofs()),
                proofs = finished.proofs()](const Catalog& catalog) -> Status {
    P2P_TRY(catalog.save_proofs(id, *proofs));
    return catalog.save_manifest(id, encoded);
  });
  store_tree(cache, id, finished.listing());
}

}  // namespace p2p::engine
