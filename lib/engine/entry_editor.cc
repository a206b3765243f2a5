#include "engine/entry_editor.h"

#include "absl/time/clock.h"
#include "crypto/digest.h"
#include "engine/access.h"

namespace p2p::engine {

EntryEditor::EntryEditor(const ContentId& id, EntryKind kind, Save save)
    : entry_{.record = {.content = id,
                        .state = EntryRecord::State::kPartial,
                        .added = wall_clock_seconds(),
                        .kind = std::move(kind),
                        .is_leftover = true},
             .started_ms = absl::ToUnixMillis(absl::Now())},
      save_(std::move(save)) {}

EntryRecord& EntryEditor::record() {
  is_dirty_ = true;
  return entry_.record;
}

void EntryEditor::save(OnDone done) {
  is_dirty_ = false;
  save_(entry_, std::move(done));
}

void EntryEditor::load(Left left, bool is_changed, std::int64_t now) {
  is_dirty_ = is_changed || !left.record.used_at;  // idle time counts from this start on
  entry_.record = std::move(left.record);
  entry_.record.used_at = std::min(entry_.record.used_at.value_or(now), now);
  entry_.is_unknown = left.problem.has_value();
  entry_.is_unreadable = left.is_unreadable;
  if (left.problem) entry_.problem = {Problem::Kind::kUnreadable, left.problem->message};
}

void EntryEditor::seed(EntryRecord record, std::shared_ptr<const Manifest> manifest) {
  // A seeded path with a reservation is being copied.
  const std::uint64_t reserved = entry_.record.is_seeded() ? entry_.reserved_bytes : 0;
  entry_ = {
      .record = std::move(record), .manifest = std::move(manifest), .reserved_bytes = reserved};
  complete();
}

void EntryEditor::complete() {
  record().state = EntryRecord::State::kComplete;
  record().detached_parts.clear();
  record().is_leftover = false;
  entry_.is_repairing = false;
}

void EntryEditor::begin_look() {
  entry_.former_target.reset();
  entry_.problem = {};
  entry_.is_unreadable = false;
}

bool EntryEditor::on_found(const Found& found) {
  entry_.unloaded.reset();
  entry_.has_damaged = found.has_damaged;
  entry_.partial_bytes = found.partial_bytes;
  if (const auto& manifest = found.held.manifest ? found.held.manifest : entry_.manifest)
    set_manifest(manifest, entry_.record.name.empty());
  if (found.held.proofs) entry_.proofs = found.held.proofs;
  if (!found.files || entry_.is_complete()) return false;
  complete();
  return true;
}

void EntryEditor::begin_repair() {
  record().move_to_store();
  record().state = EntryRecord::State::kWanted;
  record().is_leftover = true;
  entry_.is_repairing = true;
  ++entry_.repairs;
}

void EntryEditor::begin_download(bool into_target) {
  entry_.unloaded.reset();
  into_target ? record().move_to_target("") : record().move_to_store();
}

void EntryEditor::end_download() {
  if (entry_.record.target() != nullptr && !entry_.is_complete()) record().move_to_store();
}

void EntryEditor::seal(std::int64_t now) {
  complete();
  mark_verified(now);
  entry_.ids = nullptr;
  entry_.problem = {};
}

void EntryEditor::on_downloaded(std::string target) {
  entry_.former_target.reset();
  if (!target.empty()) use_target({std::move(target)});
}

void EntryEditor::on_selection_stored() {
  if (entry_.record.is_leftover) record().is_leftover = false;
}

void EntryEditor::use_target(TargetCopy target) {
  entry_.former_target.reset();
  record().move_to_target(std::move(target.path), target.is_updated);
  complete();
}

void EntryEditor::move_to_store(std::int64_t now) {
  const bool was_seeded = entry_.record.is_seeded();
  record().move_to_store();
  if (!std::exchange(record().is_transient, false) && was_seeded)
    record().pins.try_emplace(kOperator);
  mark_verified(now);
}

void EntryEditor::leave_place() {
  EntryRecord& left = record();
  if (left.target() != nullptr) entry_.former_target = *left.target();
  if (!left.has_updated_target()) entry_.partial_bytes = 0;
  if (left.is_seeded() && !std::exchange(left.is_transient, false))
    left.spare_paths.push_back(std::get<SeededPath>(left.kind));
  left.move_to_store();
  left.state = EntryRecord::State::kPartial;
  left.is_leftover = true;
}

void EntryEditor::use_spare_path(bool keeps_path) {
  std::vector<SeededPath>& spares = record().spare_paths;
  if (keeps_path) spares.push_back(std::get<SeededPath>(entry_.record.kind));
  record().kind = std::move(spares.front());
  spares.erase(spares.begin());
  complete();
  entry_.partial_bytes = entry_.reserved_bytes = entry_.read_bytes = 0;
}

// An entry with only some chunks selected is "partial", which no version of the agent fetches or
// serves by itself.
bool EntryEditor::set_intent(bool is_whole, std::vector<PartPatterns> parts,
                             net::BandwidthLimits limits) {
  using enum EntryRecord::State;
  const auto state = entry_.is_complete() ? kComplete : is_whole ? kWanted : kPartial;
  if (state == kComplete) parts.clear();
  if (const EntryRecord& old = entry_.record;
      state == old.state && parts == old.detached_parts && limits == old.detached_limits)
    return false;
  record().state = state;
  record().detached_parts = std::move(parts);
  record().detached_limits = limits;
  return true;
}

void EntryEditor::describe(const BlobSource& blob, bool is_hosted) {
  if (!blob.name.empty()) record().name = blob.name;
  if (!is_hosted && !entry_.is_complete()) record().bytes = blob.bytes;
  if (!blob.ids) return;
  StoredBlob& stored = *record().blob();
  stored.edition = blob.edition;
  stored.selection = blob.selection;
  stored.is_public |= !blob.is_closed;
  if (!entry_.is_complete()) entry_.ids = blob.ids;
}

void EntryEditor::set_manifest(std::shared_ptr<const Manifest> manifest, bool is_new) {
  entry_.manifest = std::move(manifest);
  entry_.unloaded.reset();
  const EntryRecord& known = entry_.record;
  if (known.exposure == Exposure::kUndecided && !known.is_blob() && !known.is_seeded())
    expose(has_private_paths(*entry_.manifest));
  if (!is_new) return;
  record().name = entry_.manifest->name;
  record().bytes = entry_.manifest->layout().total_bytes;
}

void EntryEditor::unload_list() {
  entry_.unloaded = UnloadedList::of(*std::exchange(entry_.manifest, nullptr));
  entry_.proofs = nullptr;
  entry_.ids = nullptr;
}

Bytes EntryEditor::set_proofs(std::shared_ptr<ChunkProofs> proofs) {
  auto whole = std::make_shared<Manifest>(*entry_.manifest);
  whole->chunk_hashes = proofs->digests();
  Bytes encoded = encode_manifest(*whole);
  entry_.manifest = std::move(whole);
  entry_.proofs = std::move(proofs);
  record().blob()->manifest = content_id_of(encoded);
  return encoded;
}

bool EntryEditor::on_request(bool pins) {
  entry_.is_unknown = false;
  return pins && record().pins.try_emplace(kOperator).second;
}

void EntryEditor::touch(std::optional<std::int64_t> now) {
  entry_.touched = net::Loop::now();
  record().last_used = wall_clock_seconds();
  record().predates_reserve = false;
  if (now) record().used_at = now;
}

void EntryEditor::set_access(const EntryRecord& other) {
  const auto fields = [](auto& of) {
    return std::tie(of.psk, of.has_link_secret, of.trackers, of.seeders, of.members);
  };
  // A cluster key is not saved, so a rotation writes nothing.
  if (!entry_.record.has_link_secret && !other.has_link_secret) entry_.record.psk = other.psk;
  // No peer has confirmed the link of the earlier users.
  const bool has_other_secret = entry_.record.has_link_secret && entry_.record.psk != other.psk;
  if (has_other_secret && !other.is_blob() && entry_.record.exposure == Exposure::kUndecided)
    record().users.clear();
  if (fields(entry_.record) != fields(other)) fields(record()) = fields(other);
}

void EntryEditor::expose(bool is_private) {
  if (entry_.record.exposure == Exposure::kOpen) return;
  record().exposure = is_private ? Exposure::kRestricted : Exposure::kOpen;
  if (!is_private) record().users.clear();
}

void EntryEditor::add_user(const Requester& user) {
  if (!entry_.record.admits(user)) record().users.insert(user->id);
}

void EntryEditor::add_place(std::uint64_t place, std::size_t most) {
  set_superseded(false);
  if (std::ranges::count(entry_.record.places, place) > 0) return;
  std::vector<std::uint64_t>& places = record().places;
  places.push_back(place);
  if (places.size() > most) places.erase(places.begin());
}

void EntryEditor::set_superseded(bool is_superseded) {
  if (entry_.record.is_superseded == is_superseded) return;
  record().is_superseded = is_superseded;
  if (!is_superseded) record().base = {};
}

void EntryEditor::set_pin_volume(const std::string& owner, const std::string& volume) {
  record().pin_volumes.erase(owner);
  if (!volume.empty()) record().pin_volumes[owner] = volume;
}

void EntryEditor::take_over(const CacheEntry& earlier) {
  entry_.started_ms = earlier.started_ms;
  entry_.partial_bytes = earlier.partial_bytes;
}

}  // namespace p2p::engine
