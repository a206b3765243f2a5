#include "engine/cache/entry_record.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "crypto/sha256.h"
#include "engine/options_json.h"
#include "engine/request.h"
#include "net/exact_json.h"

namespace p2p::engine {

void json_fields(auto& f, SeededPath& r) {
  f("source", r.path);
  json_fields(f, r.tree);
  P2P_KEYS(kSparse, parts);
}

namespace {

constexpr int kVersion = 1;
constexpr std::string_view kStates[] = {"wanted", "partial", "complete"};        // by State
constexpr std::string_view kBlobKinds[] = {"open", "closed", "url", "listing"};  // by BlobKind

// Throws where it is no list of addresses.
std::vector<HostPort> addresses_of(const nlohmann::json& json) {
  if (json.size() > kMaxLinkAddresses) throw InvalidJsonValue({ErrorCode::kLimit, "too many"});
  return json.get<std::vector<HostPort>>();
}

// The keys that a record shares with a request.
void detached_fields(auto&& f, EntryRecord& r) {
  parts_field(f, "detached_parts", r.detached_parts);
  f("limits", r.detached_limits, Presence::kSparse);
}

// Throws as above.
std::optional<EntryRecord> record_of(const nlohmann::json& json) {
  EntryRecord record;
  if (json.at("version").get<int>() != kVersion) return std::nullopt;
  const auto state = std::ranges::find(kStates, json.at("state").get<std::string>());
  const auto psk = Secret::parse(json.at("psk").get<std::string>());
  if (state == std::end(kStates) || !psk) return std::nullopt;
  record.state = static_cast<EntryRecord::State>(state - kStates);
  record.psk = *psk;
  record.has_link_secret = json.at("has_link_secret").get<bool>();
  record.trackers = addresses_of(json.at("trackers"));
  record.seeders = addresses_of(json.at("seeders"));
  record.members = addresses_of(json.at("members"));
  record.name = json.at("name").get<std::string>();
  record.bytes = json.at("bytes").get<std::uint64_t>();
  record.hole_bytes = std::min(record.bytes, json.value("hole_bytes", std::uint64_t{0}));
  if (json.at("pinned").get<bool>()) record.pins = json.value("pins", Pins{{kLegacyOwner, 0}});
  record.pin_volumes = json.value("pin_volumes", record.pin_volumes);
  record.verified_at = std::max<std::int64_t>(json.value("verified_at", std::int64_t{0}), 0);
  record.added = json.at("added").get<std::int64_t>();
  record.last_used = json.at("last_used").get<std::int64_t>();
  if (auto seeded = json.get<SeededPath>(); !seeded.path.empty()) record.kind = std::move(seeded);
  record.spare_paths = json.value("spare_paths", record.spare_paths);
  if (const auto used = json.find("used_at"); used != json.end())
    record.used_at = used->get<std::int64_t>();
  record.only_copy = json.value("only_copy", "");
  if (!record.only_copy.empty()) record.state = EntryRecord::State::kComplete;
  record.predates_reserve = !json.value("reserve", false);
  record.is_transient = json.value("transient", false);
  detached_fields(JsonReader{json}, record);
  if (const auto blob = json.find("blob"); blob != json.end()) {
    const auto digest = parse_sha256(blob->at("sha256").get<std::string>());
    const auto kind = std::find(std::begin(kBlobKinds), std::end(kBlobKinds),
                                blob->at("kind").get<std::string>());
    if (!digest || kind == std::end(kBlobKinds)) return std::nullopt;
    const std::string manifest = absl::HexStringToBytes(blob->at("manifest").get<std::string>());
    record.kind =
        StoredBlob{*digest, static_cast<BlobKind>(kind - std::begin(kBlobKinds)),
                   ContentId::from_bytes(bytes_of(manifest)),
                   blob->value("edition", std::uint64_t{0}), blob->value("public", false)};
  }
  return record;
}

}  // namespace

std::vector<std::string> owners_of(const EntryRecord& record) {
  std::vector<std::string> owners;
  for (const auto& [owner, release] : record.pins)
    owners.push_back(release == 0 ? owner : absl::StrCat(owner, ", release ", release));
  if (!record.in_store()) owners.push_back(kSeedOwner + record.source());
  for (const SeededPath& spare : record.spare_paths) owners.push_back(kSeedOwner + spare.path);
  return owners;
}

OwnerKind kind_of_owner(std::string_view owner) {
  if (owner == kOperator || owner == kLegacyOwner) return OwnerKind::kOperatorsPin;
  if (owner == "replica for operator") return OwnerKind::kOperatorsReplica;
  return owner.starts_with(kSeedOwner) ? OwnerKind::kSeed : OwnerKind::kOther;
}

std::string_view state_name(EntryRecord::State state) {
  return kStates[static_cast<std::size_t>(state)];
}

std::string encode_record(const EntryRecord& record) {
  nlohmann::json json = {
      {"version", kVersion},         {"state", std::string(state_name(record.state))},
      {"psk", record.psk.reveal()},  {"has_link_secret", record.has_link_secret},
      {"trackers", record.trackers}, {"seeders", record.seeders},
      {"members", record.members},   {"name", record.name},
      {"bytes", record.bytes},       {"pinned", record.is_pinned()},
      {"added", record.added},       {"last_used", record.last_used}};
  json.update(nlohmann::json(SeededPath{record.source(), record.tree(), record.parts()}));
  if (!record.spare_paths.empty()) json["spare_paths"] = record.spare_paths;
  if (record.is_pinned()) json["pins"] = record.pins;
  for (const auto& [owner, volume] : record.pin_volumes)
    if (record.pins.contains(owner)) json["pin_volumes"][owner] = volume;
  // An earlier agent would download a complete entry without data into its store.
  if (record.is_at_target()) json.update({{"only_copy", record.only_copy}, {"state", "partial"}});
  if (record.verified_at > 0) json["verified_at"] = record.verified_at;
  if (record.used_at) json["used_at"] = *record.used_at;
  if (record.hole_bytes > 0) json["hole_bytes"] = record.hole_bytes;
  if (!record.predates_reserve) json["reserve"] = true;
  if (record.is_transient) json["transient"] = true;
  detached_fields(JsonWriter{json}, const_cast<EntryRecord&>(record));
  if (const StoredBlob* const blob = record.blob())
    json["blob"] = {{"sha256", blob->digest.hex()},
                    {"kind", kBlobKinds[static_cast<std::size_t>(blob->kind)]},
                    {"manifest", blob->manifest ? blob->manifest->hex() : ""},
                    {"edition", blob->edition},
                    {"public", blob->is_public}};
  return dump_exact(json, 2) + "\n";
}

Result<EntryRecord> decode_record(std::string_view text, const ContentId& content) {
  const Error malformed{ErrorCode::kMalformed,
                        "the record of content " + content.hex() +
                            " is corrupt, or was written by another version of p2p"};
  try {
    auto record = record_of(parse_exact(text));
    if (!record) return malformed;
    record->content = content;
    return *std::move(record);
  } catch (const nlohmann::json::exception&) {
    return malformed;
  }
}

EntryRecord salvage_record(std::string_view text, const ContentId& content) {
  EntryRecord record;
  record.content = content;
  record.state = EntryRecord::State::kPartial;
  record.pins[kOperator];  // unless it says otherwise: nothing is removed for a record's damage
  const nlohmann::json json = nlohmann::json::accept(text) ? parse_exact(text) : nullptr;
  if (!json.is_object()) return record;
  const auto take = [&](const char* name, auto is_right, auto& value) {
    const auto found = json.find(name);
    if (found != json.end() && ((*found).*is_right)()) found->get_to(value);
  };
  using Json = nlohmann::json;
  take("name", &Json::is_string, record.name);
  take("bytes", &Json::is_number_unsigned, record.bytes);
  bool is_pinned = true;
  take("pinned", &Json::is_boolean, is_pinned);
  if (!is_pinned) record.pins.clear();
  std::string path;
  take("source", &Json::is_string, path);
  if (!path.empty()) record.kind = SeededPath{path};
  return record;
}

}  // namespace p2p::engine
