#include "engine/siblings.h"

#include <algorithm>

#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "base/transformed.h"
#include "crypto/digest.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/cache/evictor.h"
#include "engine/network.h"
#include "engine/sync/url_blob.h"
#include "net/jobs.h"
#include "origin/url.h"

namespace p2p::engine {
namespace {

ContentId note_id_of(const std::string& topic) {
  return ContentId{Hasher::derive("p2p 1 objects").update(bytes_of(topic)).finish().bytes};
}

bool is_offered_folder(const Transfer& transfer, const Network& network) {
  const CacheEntry& entry = transfer.entry();
  const Manifest* const manifest = entry.manifest_or_sample();
  const bool is_folder = manifest != nullptr && manifest->root == Manifest::Root::kFolder;
  if (!entry.record.is_blob() || !is_folder) return false;
  return transfer.swarm() != nullptr && entry.record.psk == network.public_psk();
}

// Empty if no table has an object.
Bytes note_of(const std::vector<TableMaker>& entries, const std::vector<ObjectTable>& taps) {
  std::vector<ObjectTable> tables;
  std::size_t space = kMaxNoteObjects;
  const auto add = [&](ObjectTable table) {
    if (table.offsets.empty() || table.offsets.size() > space || tables.size() == kMaxNoteTables)
      return;
    space -= table.offsets.size();
    tables.push_back(std::move(table));
  };

  add(entries.front().make(space));
  for (const ObjectTable& tap : taps) add(tap);
  for (std::size_t i = 1; i < entries.size() && space > 0; ++i) add(entries[i].make(space));
  return tables.empty() ? Bytes() : encode_object_tables(tables);
}

}  // namespace

std::vector<std::string> topics_of(const std::string& name) {
  const std::string url = url_of_name(name);
  const origin::SchemeTraits& scheme = origin::scheme_traits(url);
  if (!scheme.lists_files) return {};
  const bool is_hub = scheme.has_revisions;
  // The scheme, nothing, and the bucket or the owner come first.
  std::vector<std::string> parts =
      absl::StrSplit(url.substr(0, is_hub ? url.find('@') : url.npos), '/');
  const std::size_t least = !is_hub ? 3 : parts[2] == "datasets" || parts[2] == "spaces" ? 5 : 4;
  parts.resize(is_hub ? least : std::max(least, parts.size() - 1));
  std::vector<std::string> topics;
  for (; parts.size() >= least && topics.size() < kMaxAskedTopics; parts.pop_back())
    topics.push_back(absl::StrJoin(parts, "/"));
  return topics;
}

TableMaker::TableMaker(const Context& context, const Transfer& transfer)
    : list_(context.cache.get(), transfer.entry()), is_complete_(transfer.entry().is_complete()) {
  const CacheEntry& entry = transfer.entry();
  const StoredBlob& blob = *entry.record.blob();
  head_ = {blob.digest,
           blob.kind,
           entry.record.bytes,
           blob.edition,
           entry.is_complete() ? 0 : entry.started_ms,
           blob.is_public};
  if (const Download* const download = transfer.last_download(); download && download->blob())
    ids_ = download->blob()->ids();
}

std::vector<Digest> TableMaker::keys() const {
  if (ids_) return transformed(*ids_, &FileId::key);
  const auto index = is_complete_ ? list_.index() : nullptr;
  return index ? transformed(*index, &IndexedFile::key) : std::vector<Digest>();
}

ObjectTable TableMaker::make(std::size_t most_objects) const {
  ObjectTable table = head_;
  const std::vector<Digest> keys = this->keys();
  const auto manifest = list_.manifest().value_or(nullptr);
  if (!manifest || keys.size() != manifest->entries.size()) return table;
  std::vector<std::tuple<std::uint64_t, std::size_t, std::uint64_t>> files;  // size, entry, offset
  for (std::uint64_t i = 0, offset = 0; i < keys.size(); ++i) {
    const std::uint64_t size = manifest->entries[i].size_bytes;
    if (size > 0 && keys[i] != Digest()) files.emplace_back(size, i, offset);
    offset += size;
  }
  if (files.size() > most_objects) {
    std::ranges::sort(files, std::greater());
    files.resize(most_objects);
  }
  for (const auto& [size, number, offset] : files) table.offsets.emplace_back(keys[number], offset);
  return table;
}

void Siblings::update_offers() {
  if (!accepts_claims(context_.network.config()) || !context_.network.can_find_peers({})) return;
  std::vector<const Transfer*> folders;
  for (const auto& [id, transfer] : contents_.all())
    if (is_offered_folder(*transfer, context_.network)) folders.push_back(transfer.get());
  std::ranges::stable_sort(folders, std::greater(),
                           [](const Transfer* each) { return each->entry().record.added; });
  std::map<std::string, Offer> offers;
  for (const Transfer* const folder : folders)
    if (const auto topics = topics_of(folder->entry().record.name);
        !topics.empty() && (offers.size() < kMaxOfferedTopics || offers.contains(topics.front())))
      offers[topics.front()].entries.push_back(folder);
  // Hosts that help with a download, or have yet another listing, then find its sources too.
  std::erase_if(context_.taps, [](const auto& each) { return each.second.expired(); });
  for (const auto& [id, each] : context_.taps)
    if (auto tap = each.lock(); tap->is_open() && offers.contains(tap->topic()))
      offers[tap->topic()].taps.push_back(std::move(tap));
  std::erase_if(offered_, [&](const auto& each) {
    if (!offers.contains(each.first)) notes_.withdraw(note_id_of(each.first));
    return !offers.contains(each.first);
  });
  for (const auto& [topic, each] : offers) offer(topic, each);
}

void Siblings::offer(const std::string& topic, const Offer& offer) {
  const ContentId id = note_id_of(topic);
  if (notes_.is_asking(id)) return;
  std::vector<std::pair<ContentId, bool>> blobs;
  for (const Transfer* const each : offer.entries)
    blobs.emplace_back(each->entry().record.content, each->entry().is_complete());
  for (const auto& tap : offer.taps) blobs.emplace_back(tap->table().content(), false);
  Offered& offered = offered_[topic];
  const bool is_same = std::exchange(offered.blobs, blobs) == blobs;
  if (is_same && notes_.is_offering(id)) return;

  std::vector<TableMaker> makers;
  for (std::size_t i = 0; i < std::min(offer.entries.size(), kMaxNoteTables); ++i)
    makers.emplace_back(context_, *offer.entries[i]);
  if (is_same && offered.awaits_lists && !makers.front().is_loaded()) return;
  const auto make = std::bind_front(
      note_of, makers, transformed(offer.taps, [](const auto& tap) { return tap->table(); }));

  const auto publish = [this, id, topic, blobs](Bytes note) {
    const auto current = offered_.find(topic);
    if (current == offered_.end() || current->second.blobs != blobs) return;
    current->second.awaits_lists &= note.empty();
    if (notes_.is_asking(id)) return current->second.blobs.clear();  // it is made again later
    note.empty() ? notes_.withdraw(id) : notes_.offer(id, std::move(note));
  };
  offered.awaits_lists = !std::ranges::all_of(makers, &TableMaker::is_loaded);
  if (!offered.awaits_lists) return publish(make());
  net::run_job(context_.loop, context_.cache->catalog()->folder(), net::Loop::Job::kSearch, make,
               lifetime_.guard(publish));
}

void Siblings::ask(const std::string& topic, std::function<void(std::vector<ObjectTable>)> done) {
  notes_.ask_others(note_id_of(topic),
                    [this, done = std::move(done)](const std::optional<Bytes>& note) {
                      auto tables = note ? decode_object_tables(*note) : Error{};
                      done(tables ? *std::move(tables) : std::vector<ObjectTable>());
                      update_offers();
                    });
}

std::shared_ptr<SwarmTap> Siblings::tap(ObjectTable table, const std::string& topic,
                                        const net::BandwidthLimits& limits) {
  const ContentId id = table.content();
  if (auto tap = context_.taps[id].lock(); tap && tap->is_open())
    return tap->table().edition == table.edition && tap->table().bytes == table.bytes ? tap
                                                                                      : nullptr;
  if (contents_.get(id) != nullptr || notes_.is_asking(id)) return nullptr;

  const bool has_valid_size = table.bytes != 0 && table.bytes <= kMaxBlobBytes;
  const bool has_too_many_swarms = context_.taps.size() > kMaxTaps ||
                                   contents_.all().size() + kMaxTaps > kMaxContents + kMaxBlobs;
  if (!has_valid_size || has_too_many_swarms) return nullptr;

  auto tap = std::make_shared<SwarmTap>(context_, std::move(table), topic, limits);
  context_.taps[id] = tap;
  return tap;
}

}  // namespace p2p::engine
