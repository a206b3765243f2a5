#include "replica/items.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_join.h"
#include "content/path_rules.h"
#include "crypto/digest.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/notes.h"
#include "engine/seed/seeder.h"
#include "engine/url/sync/url_blob.h"
#include "replica/imports.h"

namespace p2p::replica {
namespace {

// Only a request by id finds a folder idle, which is rare enough to read its list on the loop.
Result<std::shared_ptr<const Manifest>> manifest_of(const engine::LocalEngine& engine,
                                                    const engine::ContentReport& entry) {
  if (!entry.has_unloaded_list) return entry.manifest;
  P2P_ASSIGN(const engine::Held held, engine.cache().catalog()->load_manifest(entry.record));
  return held.manifest;
}

// A complete item keeps its handle if the engine needs its link, listing or name for a repair. An
// image's parts need none, and a shared layer would otherwise have one for each image.
bool needs_handle(const Item& item) {
  return !item.blob || item.blob->fingerprint || !item.blob->file_name.empty();
}

// A tag stands for all its stored versions, by the names of their blobs. So the request of an
// imported digest, which changes when the tag moves on, must not rename them.
bool is_tag_of(const std::string& blob_name, const Request& request) {
  return is_import(request) && !is_import_tag(request) &&
         blob_name.starts_with(std::string(repository_of(request)) + ":");
}

}  // namespace

Result<Item> item_of(const engine::LocalEngine& engine, const ContentId& content) {
  const auto found = engine.report(content);
  if (!found)
    return limit_error("content " + content.short_hex() +
                       " was evicted from this host's store; raise its --max-size");
  engine::ContentReport entry = *found;
  const engine::EntryRecord& record = entry.record;
  if (!record.is_blob() && entry.has_unloaded_list) return Item{content, record.bytes};
  if (record.is_complete()) P2P_SET(entry.manifest, manifest_of(engine, entry));
  if (!record.is_blob() && entry.manifest) return Item{content, record.bytes};
  if (!entry.record.is_complete() || !entry.manifest)
    return usage_error("this host has only a part of " + entry.record.title() +
                       "; pass its link or URL");
  if (access_of(record, engine.network()) != engine::Access::kKey)
    return usage_error(record.name +
                       " cannot be shared with other hosts, since nothing identifies its version. "
                       "Pass --sha256, or fetch the file and `p2p seed --copies` it");
  Item::Blob blob{record.blob()->digest, record.blob()->kind,
                  entry.manifest->root == Manifest::Root::kFolder};
  if (entry.manifest->name != blob_manifest(0).name) blob.file_name = entry.manifest->name;
  if (blob.kind == BlobKind::kUrl || blob.kind == BlobKind::kListing)
    blob.fingerprint = fingerprint_of(*entry.manifest);
  return Item{content, record.bytes, std::move(blob)};
}

engine::Source source_of(const Request& request, const Item& item,
                         std::shared_ptr<const Manifest> folder) {
  if (!item.blob) return Link::parse(request.link).value();
  engine::BlobSource blob{item.blob->digest, item.bytes, {}, request.name};
  if (check_name(item.blob->file_name)) blob.file_name = item.blob->file_name;
  blob.is_closed = item.blob->kind == BlobKind::kClosed;
  if (!item.blob->fingerprint) return blob;
  // The objects' digests are unknown here, so the fingerprint is checked in their place.
  blob.kind = engine::BlobSource::Kind::kVersionedUrl;
  blob.listing = engine::listing_of(blob);
  if (item.blob->kind == BlobKind::kListing) blob.kind = engine::BlobSource::Kind::kListing;
  blob.awaits_check = false;
  blob.folder = std::move(folder);
  return blob;
}

ContentId fingerprint_of(Manifest manifest) {
  manifest.name = blob_manifest(0).name;
  return content_id_of(encode_manifest(manifest));
}

std::string purge_items(engine::LocalEngine& engine, const Request& request) {
  std::set<std::string> keepers;
  for (const Item& item : request.items)
    for (const std::string& keeper : engine.purge(item.content)) keepers.insert(keeper);
  return absl::StrJoin(keepers, " and ");
}

StoredCopy::StoredCopy(engine::LocalEngine& engine, KeptItems& kept, const StartCopy& start,
                       std::unique_ptr<StoredCopy> replaced,
                       std::function<void(const Status&)> on_outcome)
    : engine_(engine),
      kept_(kept),
      request_(start.request),
      is_urgent_(start.is_urgent),
      verifies_after_(start.verifies_after),
      replaced_(std::move(replaced)),
      on_outcome_(std::move(on_outcome)),
      handles_(request_->items.size()) {
  for (const Item& item : request_->items)
    marks_.push_back(kept_.keep(item.content, request_->owner_text()));
  if (!replaced_) return;

  replaced_->lifetime_.end();
  replaced_->replaced_.reset();
  // Its handles keep the earlier items. Only a complete item without a handle needs its mark.
  for (std::size_t index = 0; index < replaced_->marks_.size(); ++index)
    if (replaced_->handles_[index] || needs_handle(replaced_->request_->items[index]))
      replaced_->marks_[index].reset();
}

void StoredCopy::fetch() {
  for (std::size_t index = 0; index < handles_.size(); ++index) prepare(index);
}

bool StoredCopy::restore() {
  bool is_complete = true, is_in_place = true;
  for (const Item& item : request_->items) {
    is_in_place &= !needs_handle(item);
    if (kept_.is_watched(item.content)) continue;  // an earlier copy has examined it

    is_complete &= kept_.is_intact(item.content);
    const auto entry = engine_.report(item.content);
    is_in_place &= entry && entry->record.in_store() && !entry->record.is_transient;
  }

  if (is_complete && is_in_place)
    engine_.loop().post(lifetime_.guard([this] { finish(); }));
  else
    fetch();

  if (is_complete)
    for (const Item& item : request_->items) kept_.watch(item.content);
  return is_complete;
}

void StoredCopy::prepare(std::size_t index) {
  const Item& item = request_->items[index];
  const auto entry = engine_.report(item.content);
  // The engine reads the manifest of a complete entry from the disk.
  if (!item.blob || !item.blob->is_folder || (entry && entry->record.is_complete()))
    return open(index, nullptr);
  engine_.notes().find_manifest(
      item.content, lifetime_.guard([this, index, &item](std::shared_ptr<const Manifest> folder) {
        if (folder && folder->layout().total_bytes == item.bytes)
          return open(index, std::move(folder));
        fail(unreachable_error("no peer sent its manifest"));
      }));
}

void StoredCopy::open(std::size_t index, std::shared_ptr<const Manifest> folder) {
  engine::Request wanted{source_of(*request_, request_->items[index], std::move(folder))};
  wanted.is_replica = true;
  const ContentId& content = request_->items[index].content;
  if (auto* const blob = std::get_if<engine::BlobSource>(&wanted.source))
    if (const auto entry = engine_.report(content);
        entry && is_tag_of(entry->record.name, *request_))
      blob->name = entry->record.name;
  wanted.verifies = verifies_after_ && !kept_.was_rehashed_after(content, *verifies_after_);
  wanted.is_background = !is_urgent_;
  engine::Events events;
  events.on_complete = lifetime_.guard([this, index, content, verifies = wanted.verifies,
                                        began = net::Loop::now()](const engine::FetchProgress&) {
    if (verifies) kept_.on_rehashed(content, began);
    on_complete(index);
  });
  events.on_failed = lifetime_.guard([this](const Error& why) { fail(why); });
  handles_[index] = engine_.open(std::move(wanted), std::move(events));
}

void StoredCopy::on_complete(std::size_t index) {
  const Item& item = request_->items[index];
  const auto entry = engine_.report(item.content);
  if (!entry) return;  // on_failed follows
  // A path may be deleted at any time, so it is no replica.
  if (entry->record.is_seeded())
    return engine_.seeder().copy_to_cache(
        item.content, lifetime_.guard([this](const Status& copied) { on_stored(copied); }));
  if (item.blob && item.blob->fingerprint &&
      (!entry->manifest || fingerprint_of(*entry->manifest) != item.blob->fingerprint)) {
    handles_[index].reset();
    marks_[index].reset();
    engine_.remove(item.content, [](const Status&) {});
    return fail(corrupt_error("the peers' data differs from that of the requester"));
  }
  on_stored({});
}

void StoredCopy::on_stored(const Status& stored) {
  if (!stored) return fail(stored.error());
  if (++stored_ == handles_.size() && !has_failed_) finish();
}

void StoredCopy::finish() {
  for (std::size_t index = 0; index < handles_.size(); ++index) {
    const Item& item = request_->items[index];
    kept_.watch(item.content);
    if (!needs_handle(item)) handles_[index].reset();
  }
  replaced_.reset();
  on_outcome_({});
}

void StoredCopy::fail(const Error& why) {
  if (!std::exchange(has_failed_, true)) on_outcome_(why);
}

bool StoredCopy::is_intact() const {
  return std::ranges::all_of(request_->items,
                             [&](const Item& item) { return kept_.is_intact(item.content); });
}

bool StoredCopy::has_any(const std::set<ContentId>& items) const {
  return std::ranges::any_of(request_->items,
                             [&](const Item& item) { return items.contains(item.content); });
}

}  // namespace p2p::replica
