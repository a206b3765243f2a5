#include "engine/url/sync/check_notes.h"

#include <algorithm>
#include <utility>

#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/contents.h"
#include "engine/network.h"
#include "engine/notes.h"
#include "engine/siblings/table_maker.h"
#include "net/jobs.h"
#include "origin/url.h"

namespace p2p::engine {
namespace {

constexpr std::size_t kMaxNoteKeys = kMaxManifestBytes / Digest::kSize - 1;

ContentId check_note_id(const ContentId& content, const ChunkProofs& proofs) {
  Hasher hasher = Hasher::derive("p2p 1 checked objects");
  hasher.update(content.view());
  for (const Digest& digest : proofs.digests()) hasher.update(digest.view());
  return ContentId{hasher.finish().bytes};
}

}  // namespace

Bytes CheckNote::encode() const {
  Bytes bytes{static_cast<std::uint8_t>(is_verified)};
  for (const Digest& key : keys) bytes.insert(bytes.end(), key.bytes.begin(), key.bytes.end());
  return bytes;
}

std::optional<CheckNote> CheckNote::decode(ByteView bytes, std::size_t entries) {
  if (bytes.size() != 1 + entries * Digest::kSize) return std::nullopt;
  CheckNote note{bytes[0] == 1, {}};
  for (std::size_t at = 1; at < bytes.size(); at += Digest::kSize) {
    const Digest key = *Digest::from_bytes(bytes.subspan(at, Digest::kSize));
    note.keys.push_back(FileId::is_of_version(key) ? key : Digest());
  }
  return note;
}

bool CheckNotes::applies_to(const EntryRecord& record, const Manifest& manifest) const {
  if (manifest.root != Manifest::Root::kFolder || manifest.entries.size() > kMaxNoteKeys)
    return false;
  if (!context_.cache || !context_.network.can_find_peers({})) return false;
  return access_of(record, context_.network) == Access::kKey &&
         origin::scheme_traits(record.name).is_object_store;
}

void CheckNotes::update_offers() {
  const auto has_note = [this](const Transfer* transfer) {
    if (transfer == nullptr || transfer->swarm() == nullptr) return false;
    const CacheEntry& entry = transfer->entry();
    const bool is_loaded_blob = entry.is_complete() && entry.proofs && entry.manifest;
    return is_loaded_blob && applies_to(entry.record, *entry.manifest);
  };
  std::erase_if(candidates_, [&](const ContentId& id) { return !has_note(contents_.get(id)); });
  for (const auto& [id, transfer] : contents_.awake())
    if (has_note(transfer)) candidates_.insert(id);

  std::vector<const Transfer*> due;
  due.reserve(candidates_.size());
  for (const ContentId& id : candidates_) due.push_back(contents_.get(id));
  std::ranges::stable_sort(due, std::greater(), [](const Transfer* each) {
    return std::tuple(each->swarm()->session().has_connections(), each->is_replica(),
                      each->entry().record.added);
  });
  due.resize(std::min(due.size(), kMaxCheckNotes));

  std::map<ContentId, ContentId> before = std::exchange(offered_, {});
  for (const Transfer* const transfer : due) {
    if (auto kept = before.extract(transfer->entry().record.content))
      offered_.insert(std::move(kept));
    else
      offer(*transfer);
  }
  for (const auto& [content, id] : before) notes_.withdraw(id);
}

void CheckNotes::offer(const Transfer& transfer) {
  const ContentId content = transfer.entry().record.content;
  const ContentId id = offered_[content] = check_note_id(content, *transfer.entry().proofs);

  const auto publish = [this, content, id,
                        is_verified = transfer.is_verified()](std::vector<Digest> keys) {
    if (keys.empty()) offered_.erase(content);  // its index is not written yet
    if (offered_.contains(content) && std::ranges::any_of(keys, FileId::is_of_version))
      notes_.offer(id, CheckNote{is_verified, std::move(keys)}.encode(), content);
  };
  const TableMaker list(context_, transfer);
  if (list.is_loaded()) return publish(list.keys());
  net::run_job(
      context_.loop, context_.cache->catalog()->folder(), net::Loop::Job::kSearch,
      [list] { return list.keys(); }, lifetime_.guard(publish));
}

void CheckNotes::ask(const ContentId& content, const ChunkProofs& proofs, std::size_t entries,
                     std::function<void(std::optional<CheckNote>)> done) {
  notes_.ask(check_note_id(content, proofs),
             [entries, done = std::move(done)](const std::optional<Bytes>& note) {
               done(note ? CheckNote::decode(*note, entries) : std::nullopt);
             });
}

}  // namespace p2p::engine
