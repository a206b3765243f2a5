#include "engine/cache/entry_record.h"

#include <algorithm>
#include <functional>
#include <span>

#include "absl/strings/str_cat.h"
#include "base/json.h"
#include "content/zeros.h"
#include "engine/options_json.h"

namespace p2p::engine {

void json_fields(auto& f, SeededPath& r) {
  f("source", r.path);
  json_fields(f, r.tree);
  P2P_KEYS(kSparse, parts);
}

void json_fields(auto& f, DeltaBase& r) { P2P_KEYS(kRequired, series, release); }

namespace {

constexpr int kVersion = 1;
// A placeholder for a cluster key begins with so many zeros.
constexpr std::size_t kPlaceholderZeros = 8;
constexpr std::string_view kStates[] = {"wanted", "partial", "complete"};        // by State
constexpr std::string_view kBlobKinds[] = {"open", "closed", "url", "listing"};  // by BlobKind

[[noreturn]] void reject_record() { throw InvalidJsonValue(malformed_error("invalid")); }

template <typename Enum>
void name_field(auto& f, const char* key, Enum& value, std::span<const std::string_view> names) {
  std::string name(names[static_cast<std::size_t>(value)]);
  f(key, name);
  if (std::ranges::count(names, name) == 0) reject_record();
  value = static_cast<Enum>(std::ranges::find(names, name) - names.begin());
}

void blob_fields(auto&& f, StoredBlob& r) {
  std::string manifest = r.manifest ? r.manifest->hex() : "";
  f("sha256", r.digest);
  name_field(f, "kind", r.kind, kBlobKinds);
  f("manifest", manifest);
  r.manifest = id_of_hex<ContentId>(manifest);
  P2P_KEYS(kOptional, edition);
  f("public", r.is_public, Presence::kOptional);
  P2P_KEYS(kSparse, selection);
}

// The images' pins have a key of their own, since `unpin` of an earlier version could not end them.
void pin_fields(auto& f, EntryRecord& r) {
  Pins of_images = r.pins;
  const auto is_of_image = [](const auto& pin) { return pin.first.starts_with(kImageOwner); };
  std::erase_if(of_images, std::not_fn(is_of_image));
  std::erase_if(r.pins, is_of_image);

  P2P_KEYS(kSparse, pins, pin_volumes);
  f("image_pins", of_images, Presence::kSparse);
  r.pins.merge(of_images);
}

// All but the kind. Its conversions work in both directions, so a writer needs a copy of the
// record.
void record_fields(auto&& f, EntryRecord& r) {
  int version = kVersion;
  std::string psk = r.psk.reveal();
  bool is_pinned = r.is_pinned(), has_reserve = !r.predates_reserve && !kReadsJson<decltype(f)>;
  f("version", version);
  name_field(f, "state", r.state, kStates);
  f("psk", psk);
  f("pinned", is_pinned);
  f("reserve", has_reserve, Presence::kSparse);
  f("transient", r.is_transient, Presence::kSparse);
  f("leftover", r.is_leftover, Presence::kSparse);
  f("limits", r.detached_limits, Presence::kSparse);
  parts_field(f, "detached_parts", r.detached_parts);
  P2P_KEYS(kRequired, has_link_secret, trackers, seeders, members, name, bytes, added, last_used);
  P2P_KEYS(kSparse, hole_bytes, verified_at, used_at, runs_until, spare_paths);
  P2P_KEYS(kSparse, users, places, base);
  f("superseded", r.is_superseded, Presence::kSparse);
  std::optional<bool> is_restricted;
  if (r.exposure != Exposure::kUndecided) is_restricted = r.exposure == Exposure::kRestricted;
  f("restricted", is_restricted, Presence::kSparse);
  if (is_restricted) r.exposure = *is_restricted ? Exposure::kRestricted : Exposure::kOpen;
  pin_fields(f, r);
  const auto secret = Secret::parse(psk);
  if (version != kVersion || !secret) reject_record();
  r.psk = *secret;
  r.predates_reserve = !has_reserve;
  if (!is_pinned) r.pins.clear();
  if (is_pinned && r.pins.empty()) r.pins[kLegacyOwner];
}

// An earlier agent must see only the stored chunks of an update, or it would not count them.
const char* target_key(bool is_updated) { return is_updated ? "updated_copy" : "only_copy"; }

EntryRecord record_of(const nlohmann::json& json) {
  EntryRecord record;
  record_fields(JsonReader{json}, record);
  if (std::max({record.trackers.size(), record.seeders.size(), record.members.size()}) >
      kMaxLinkAddresses)
    reject_record();
  record.hole_bytes = std::min(record.bytes, record.hole_bytes);
  record.verified_at = std::max<std::int64_t>(record.verified_at, 0);
  if (auto seeded = json.get<SeededPath>(); !seeded.path.empty()) record.kind = std::move(seeded);
  if (json.contains("blob"))
    blob_fields(JsonReader{json.at("blob")}, record.kind.emplace<StoredBlob>());
  for (const bool is_updated : {false, true})
    if (const std::string target = json.value(target_key(is_updated), ""); !target.empty()) {
      record.move_to_target(target, is_updated);
      record.state = EntryRecord::State::kComplete;
    }
  return record;
}

}  // namespace

std::vector<std::string> owners_of(const EntryRecord& record) {
  std::vector<std::string> owners;
  for (const auto& [owner, release] : record.pins)
    owners.push_back(release == 0 ? owner : absl::StrCat(owner, ", release ", release));
  if (record.is_seeded()) owners.push_back(kSeedOwner + record.source());
  for (const SeededPath& spare : record.spare_paths) owners.push_back(kSeedOwner + spare.path);
  return owners;
}

OwnerKind kind_of_owner(std::string_view owner) {
  if (owner == kOperator || owner == kLegacyOwner || owner.starts_with(kImageOwner))
    return OwnerKind::kOperatorsPin;
  if (owner == "replica for operator") return OwnerKind::kOperatorsReplica;
  return owner.starts_with(kSeedOwner) ? OwnerKind::kSeed : OwnerKind::kOther;
}

bool is_owned_by_release(std::string_view owner) { return owner.find(", release ") != owner.npos; }

std::string_view state_name(EntryRecord::State state) {
  return kStates[static_cast<std::size_t>(state)];
}

EntryRecord without_cluster_key(EntryRecord record) {
  if (record.has_link_secret) return record;

  const Secret noise = Secret::random();
  Bytes placeholder(noise.view().begin(), noise.view().end());
  std::fill_n(placeholder.begin(), kPlaceholderZeros, 0);
  record.psk = *Secret::from_bytes(placeholder);
  return record;
}

bool has_cluster_key(const EntryRecord& saved) {
  return !saved.has_link_secret && !is_all_zeros(saved.psk.view().first(kPlaceholderZeros));
}

std::string encode_record(EntryRecord record) {
  nlohmann::json json = SeededPath{record.source(), record.tree(), record.parts()};
  if (record.target() != nullptr && record.is_complete()) {
    json[target_key(record.target()->is_updated)] = record.target()->path;
    // An earlier agent would download a complete entry without data into its store.
    record.state = EntryRecord::State::kPartial;
  }
  std::erase_if(record.pin_volumes,
                [&](const auto& one) { return !record.pins.contains(one.first); });
  record_fields(JsonWriter{json}, record);
  if (record.is_blob()) blob_fields(JsonWriter{json["blob"]}, *record.blob());
  return dump_exact(json, 2) + "\n";
}

Result<EntryRecord> decode_record(std::string_view text, const ContentId& content) {
  try {
    EntryRecord record = record_of(parse_exact(text));
    record.content = content;
    return record;
  } catch (const nlohmann::json::exception&) {
    return malformed_error("the record of content " + content.hex() +
                           " is corrupt, or was written by another version of p2p");
  }
}

EntryRecord salvage_record(std::string_view text, const ContentId& content) {
  EntryRecord record{.content = content, .state = EntryRecord::State::kPartial};
  record.pins[kOperator];  // unless it says otherwise: nothing is removed for a record's damage
  const nlohmann::json json = nlohmann::json::accept(text) ? parse_exact(text) : nullptr;
  record.name = json_text(json, "name");
  if (const auto& bytes = json_member(json, "bytes"); bytes.is_number_unsigned())
    bytes.get_to(record.bytes);
  if (json_member(json, "pinned") == false) record.pins.clear();
  if (const std::string path = json_text(json, "source"); !path.empty())
    record.kind = SeededPath{path};
  return record;
}

}  // namespace p2p::engine
