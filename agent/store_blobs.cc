#include "agent/store_blobs.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "content/blob.h"
#include "crypto/digest.h"
#include "crypto/sha256.h"
#include "engine/cache/cache.h"
#include "engine/notes.h"

namespace p2p::agent {
namespace {

// A record may be of the future by what clocks are apart.
constexpr std::int64_t kClockSeconds = 300;

ContentId name_id(const std::string& name) {
  Hasher hasher = Hasher::derive("p2p 1 name at an origin");
  hasher.update(bytes_of(name));
  return ContentId{hasher.finish().bytes};
}

// Detects damage on the disk, which could turn the record of one tag into that of another.
std::string checksum_of(const std::string& name, const Sha256& digest) {
  return sha256_of(bytes_of(absl::StrCat(name, "\n", digest.hex()))).hex();
}

}  // namespace

Bytes encode_name_record(const std::string& name, const NameRecord& record) {
  const std::string text = nlohmann::json{
      {"name", name},
      {"sha256", record.digest.hex()},
      {"bytes", record.bytes},
      {"check", checksum_of(name, record.digest)},
      {"told", record.told}}.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  return Bytes(text.begin(), text.end());
}

std::optional<NameRecord> decode_name_record(ByteView bytes, const std::string& name) {
  const auto json = nlohmann::json::parse(bytes.begin(), bytes.end(), nullptr, false);
  if (!json.is_object()) return std::nullopt;
  try {
    const auto digest = parse_sha256(json.at("sha256").get<std::string>());
    if (!digest || json.at("name") != name) return std::nullopt;
    // Earlier versions write no checksum.
    if (json.contains("check") && json.at("check") != checksum_of(name, *digest))
      return std::nullopt;
    const NameRecord record{*digest, json.at("bytes").get<std::uint64_t>(),
                            json.at("told").get<std::int64_t>()};
    if (record.told > engine::wall_clock_seconds() + kClockSeconds) return std::nullopt;
    return record;
  } catch (const nlohmann::json::exception&) {
    return std::nullopt;
  }
}

StoreBlobs::StoreBlobs(net::Loop& loop, engine::LocalEngine& agent) : loop_(loop), agent_(agent) {
  const std::string text = agent.context().cache->catalog()->load_names();
  for (const absl::string_view line : absl::StrSplit(text, '\n', absl::SkipEmpty())) {
    const auto json = nlohmann::json::parse(line.begin(), line.end(), nullptr, false);
    if (!json.contains("name") || !json.at("name").is_string()) continue;
    const std::string name = json.at("name");
    if (const auto record = decode_name_record(bytes_of({line.data(), line.size()}), name))
      learn(name, *record);
  }
}

void StoreBlobs::save() const {
  std::string text;
  for (const auto& [name, record] : names_) {
    const Bytes line = encode_name_record(name, record);
    text.append(line.begin(), line.end());
    text += '\n';
  }
  agent_.context().cache->change(
      [text](const engine::Catalog& catalog) { return catalog.save_names(text); });
}

void StoreBlobs::open(engine::BlobSource blob, OnOpen done) {
  agent_.read({std::move(blob)},
              [done = std::move(done)](auto reader, const auto&) { done(std::move(reader)); });
}

void StoreBlobs::find(const Sha256& digest, OnFound done) {
  agent_.notes().find_blob(digest, std::move(done));
}

void StoreBlobs::remember(const std::string& name, const NameRecord& record) {
  if (learn(name, record)) save();
}

// Returns whether it is news.
bool StoreBlobs::learn(const std::string& name, const NameRecord& record) {
  if (names_.size() == engine::kMaxNotes && !names_.contains(name))
    names_.erase(std::min_element(names_.begin(), names_.end(), [](const auto& a, const auto& b) {
      return a.second.told < b.second.told;
    }));
  const auto [known, is_new] = names_.try_emplace(name, record);
  const bool is_same = !is_new && known->second.digest == record.digest;
  known->second = record;
  if (is_same) return false;
  agent_.notes().offer(name_id(name), encode_name_record(name, record));
  return true;
}

void StoreBlobs::look_up(const std::string& name, OnName done) {
  if (const auto known = names_.find(name); known != names_.end())
    return loop_.post([done = std::move(done), record = known->second] { done(record); });
  agent_.notes().ask_claim(name_id(name), name,
                           [done = std::move(done), name](const std::optional<Bytes>& answer) {
                             done(answer ? decode_name_record(*answer, name) : std::nullopt);
                           });
}

}  // namespace p2p::agent
