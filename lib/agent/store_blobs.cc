#include "agent/store_blobs.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "crypto/digest.h"
#include "crypto/sha256.h"
#include "engine/cache/cache.h"
#include "engine/notes.h"

namespace p2p::agent {
namespace {

// A record may be of the future by what clocks are apart.
constexpr std::int64_t kClockSeconds = 300;
constexpr std::uint64_t kMaxNamesBytes = std::uint64_t{4} * 1024 * 1024;

ContentId name_id(const std::string& name) {
  Hasher hasher = Hasher::derive("p2p 1 name at an origin");
  hasher.update(bytes_of(name));
  return ContentId{hasher.finish().bytes};
}

// Detects damage on the disk, which could turn the record of one tag into that of another.
std::string checksum_of(const std::string& name, const NameRecord& record) {
  std::string text = absl::StrCat(name, "\n", record.digest.hex());
  for (const auto& [key, value] : record.fields) absl::StrAppend(&text, "\n", key, ": ", value);
  return sha256_of(bytes_of(text)).hex();
}

}  // namespace

Bytes encode_name_record(const std::string& name, const NameRecord& record) {
  nlohmann::json json = {{"name", name},
                         {"sha256", record.digest.hex()},
                         {"bytes", record.bytes},
                         {"check", checksum_of(name, record)},
                         {"told", record.told}};
  if (!record.fields.empty()) json["fields"] = record.fields;
  if (record.is_fixed) json["fixed"] = true;
  const std::string text = json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
  return Bytes(text.begin(), text.end());
}

std::optional<NameRecord> decode_name_record(ByteView bytes, const std::string& name) {
  const auto json = nlohmann::json::parse(bytes.begin(), bytes.end(), nullptr, false);
  if (!json.is_object()) return std::nullopt;
  try {
    const auto digest = parse_sha256(json.at("sha256").get<std::string>());
    if (!digest || json.at("name") != name) return std::nullopt;
    const NameRecord record{
        *digest, json.at("bytes").get<std::uint64_t>(), json.at("told").get<std::int64_t>(),
        json.value("fields", std::map<std::string, std::string>()), json.value("fixed", false)};
    // Earlier versions write no checksum.
    if (json.contains("check") && json.at("check") != checksum_of(name, record))
      return std::nullopt;
    if (record.told > engine::wall_clock_seconds() + kClockSeconds) return std::nullopt;
    return record;
  } catch (const nlohmann::json::exception&) {
    return std::nullopt;
  }
}

StoreBlobs::StoreBlobs(net::Loop& loop, engine::LocalEngine& agent)
    : loop_(loop),
      agent_(agent),
      file_(loop, agent.cache().catalog()->folder() / "names", kMaxNamesBytes),
      timer_(loop, [this] { end_late_questions(); }) {
  file_.load(std::bind_front(&StoreBlobs::restore, this), [this] { save(); });
}

Status StoreBlobs::restore(std::string_view text) {
  for (const absl::string_view line : absl::StrSplit(std::string(text), '\n', absl::SkipEmpty())) {
    const auto json = nlohmann::json::parse(line.begin(), line.end(), nullptr, false);
    if (!json.contains("name") || !json.at("name").is_string()) continue;
    const std::string name = json.at("name");
    if (const auto record = decode_name_record(bytes_of({line.data(), line.size()}), name);
        record && !names_.contains(name))
      learn(name, *record);
  }
  return {};
}

void StoreBlobs::save() const {
  std::string text;
  for (const auto& [name, known] : names_) {
    const Bytes line = encode_name_record(name, known.own);
    text.append(line.begin(), line.end());
    text += '\n';
  }
  agent_.cache().write(file_, std::move(text));
}

void StoreBlobs::open(engine::BlobSource blob, OnOpen done) {
  agent_.read({std::move(blob)},
              [done = std::move(done)](auto reader, const auto&) { done(std::move(reader)); });
}

void StoreBlobs::find(const Sha256& digest, OnFound done) {
  agent_.notes().find_blob(digest, std::move(done));
}

std::uint64_t StoreBlobs::stored_bytes(const ContentId& blob) const {
  const auto report = agent_.report(blob);
  return report ? report->bytes_verified : 0;
}

void StoreBlobs::remember(const std::string& name, const NameRecord& record) {
  if (learn(name, record)) save();
}

void StoreBlobs::remember_unless_older(const std::string& name, const NameRecord& record) {
  const auto found = names_.find(name);
  if (found == names_.end() || found->second.own.told <= record.told) remember(name, record);
}

void StoreBlobs::offer(const std::string& name, const NameRecord& record) {
  agent_.notes().offer(name_id(name), encode_name_record(name, record));
}

// A model has many records and an image has one, so each kind may keep half of the space.
void StoreBlobs::evict() {
  const auto is_tag = [](const auto& each) { return each.second.own.fields.empty(); };
  const bool evicts_tag = 2 * std::ranges::count_if(names_, is_tag) > std::ssize(names_);
  names_.erase(std::ranges::min_element(names_, {}, [&](const auto& each) {
    return std::pair(is_tag(each) != evicts_tag, each.second.own.told);
  }));
}

// Returns whether the record is worth saving.
bool StoreBlobs::learn(const std::string& name, const NameRecord& record) {
  if (names_.size() == engine::kMaxNotes && !names_.contains(name)) evict();
  const auto [known, is_new] = names_.try_emplace(name, Name{record});
  const NameRecord old = std::exchange(known->second, Name{record}).own;
  const bool is_news = is_new || old.digest != record.digest || old.fields != record.fields;
  // Peers compare times, so they need the latest one.
  if (is_news || (!record.is_fixed && old.told != record.told)) offer(name, record);
  return is_news || old.told / kClockSeconds != record.told / kClockSeconds;
}

void StoreBlobs::look_up(const std::string& name, OnName done) {
  const auto found = names_.find(name);
  if (found == names_.end())
    return agent_.notes().ask_claim(
        name_id(name), name, [done = std::move(done), name](const std::optional<Bytes>& answer) {
          done(answer ? decode_name_record(*answer, name) : std::nullopt);
        });
  const Name& known = found->second;
  if (!known.own.is_fixed && net::Loop::now() >= known.next_question)
    return ask_for_newer(name, std::move(done));
  loop_.post([done = std::move(done), record = known.newer.value_or(known.own)] { done(record); });
}

// A host cannot offer a note and ask for it at once, so the question is kept short.
void StoreBlobs::ask_for_newer(const std::string& name, OnName done) {
  const auto [question, is_new] =
      questions_.try_emplace(name, Question{net::Loop::now() + kNewerRecordTime});
  question->second.waiting.push_back(std::move(done));
  if (!is_new) return;
  if (questions_.size() == 1) timer_.arm(question->second.until);
  agent_.notes().end_question(name_id(name));
  agent_.notes().ask_claim(
      name_id(name), name, lifetime_.guard([this, name](const std::optional<Bytes>& answer) {
        const auto record = answer ? decode_name_record(*answer, name) : std::nullopt;
        if (const auto found = names_.find(name); found != names_.end() && record) {
          Name& known = found->second;
          if (record->told > known.newer.value_or(known.own).told) known.newer = record;
        }
        end_question(name);
      }));
}

void StoreBlobs::end_question(const std::string& name) {
  const auto question = questions_.extract(name);
  if (!question) return;
  std::optional<NameRecord> record;
  if (const auto found = names_.find(name); found != names_.end()) {
    Name& known = found->second;
    known.next_question = net::Loop::now() + kNewerRecordInterval;
    record = known.newer.value_or(known.own);
    offer(name, known.own);
  }
  for (const OnName& done : question.mapped().waiting) done(record);
}

void StoreBlobs::end_late_questions() {
  std::vector<std::string> late;
  Time next = kNever;
  for (const auto& [name, question] : questions_) {
    if (question.until <= net::Loop::now())
      late.push_back(name);
    else
      next = std::min(next, question.until);
  }
  timer_.arm(next);
  for (const std::string& name : late) end_question(name);
}

}  // namespace p2p::agent
