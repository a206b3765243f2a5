#include "agent/store_blobs.h"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <tuple>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/json.h"
#include "crypto/digest.h"
#include "crypto/sha256.h"
#include "engine/cache/cache.h"
#include "engine/notes.h"
#include "net/log.h"

namespace p2p::agent {
namespace {

// A record may be of the future by what clocks are apart.
constexpr std::int64_t kClockSeconds = 300;
constexpr std::uint64_t kMaxNamesBytes = std::uint64_t{16} * 1024 * 1024;

// A question takes the first peer's note. Withdrawals have a swarm of their own, so that the many
// hosts with an outdated record cannot hide the one that has seen the withdrawal.
ContentId note_id(const std::string& name, bool is_withdrawal) {
  Hasher hasher = is_withdrawal ? Hasher::derive("p2p 1 withdrawn name")
                                : Hasher::derive("p2p 1 name at an origin");
  hasher.update(bytes_of(name));
  return ContentId{hasher.finish().bytes};
}

// A withdrawn name may be that of a private image, so its note does not reveal it.
std::string note_name(const std::string& name, bool is_withdrawal) {
  return is_withdrawal ? note_id(name, true).hex() : name;
}

bool is_private_record(const std::string& name, const NameRecord& record) {
  return name.starts_with(kPrivateNamePrefix) && !record.is_withdrawal();
}

// Earlier versions skip a record without "name". They would offer it even without a cluster key.
const char* key_of_name(const std::string& name, const NameRecord& record) {
  return is_private_record(name, record) ? "private" : "name";
}

// Within one second, a withdrawal wins.
bool is_newer(const NameRecord& record, const NameRecord& other) {
  return std::pair(record.told, record.is_withdrawal()) >
         std::pair(other.told, other.is_withdrawal());
}

std::optional<NameRecord> newer_of(const std::optional<NameRecord>& known,
                                   const std::optional<NameRecord>& other) {
  return other && (!known || is_newer(*other, *known)) ? other : known;
}

// Detects damage on the disk, which could turn the record of one tag into that of another.
std::string checksum_of(const std::string& name, const NameRecord& record) {
  std::string text = absl::StrCat(name, "\n", record.digest.hex());
  for (const auto& [key, value] : record.fields) absl::StrAppend(&text, "\n", key, ": ", value);
  return sha256_of(bytes_of(text)).hex();
}

// A record as it goes from host to host.
Bytes encode_name_record(const std::string& name, const NameRecord& record) {
  nlohmann::json json = {{key_of_name(name, record), name},
                         {"sha256", record.digest.hex()},
                         {"bytes", record.bytes},
                         {"check", checksum_of(name, record)},
                         {"told", record.told}};
  if (!record.fields.empty()) json["fields"] = record.fields;
  if (record.is_fixed) json["fixed"] = true;
  const std::string text = json_line(json);
  return Bytes(text.begin(), text.end());
}

std::optional<NameRecord> decode_name_record(ByteView bytes, const std::string& name) {
  const auto json = parse_untrusted_json(text_of(bytes));
  if (!json.is_object()) return std::nullopt;
  try {
    const auto digest = parse_sha256(json.at("sha256").get<std::string>());
    if (!digest) return std::nullopt;
    const NameRecord record{
        *digest, json.at("bytes").get<std::uint64_t>(), json.at("told").get<std::int64_t>(),
        json.value("fields", std::map<std::string, std::string>()), json.value("fixed", false)};
    if (json.at(key_of_name(name, record)) != name) return std::nullopt;
    // Earlier versions write no checksum.
    if (json.contains("check") && json.at("check") != checksum_of(name, record))
      return std::nullopt;
    if (record.told > engine::wall_clock_seconds() + kClockSeconds) return std::nullopt;
    return record;
  } catch (const nlohmann::json::exception&) {
    return std::nullopt;
  }
}

// Hosts compare times, so a new time counts too: it may be the only sign of a rollback.
bool has_changed(const NameRecord& old, const NameRecord& record) {
  return old.digest != record.digest || old.fields != record.fields ||
         (!record.is_fixed && old.told != record.told);
}

}  // namespace

StoreBlobs::StoreBlobs(net::Loop& loop, engine::LocalEngine& agent,
                       std::vector<std::string> private_registries)
    : loop_(loop),
      agent_(agent),
      private_registries_(std::move(private_registries)),
      file_(loop, agent.store_folder() / "names", kMaxNamesBytes) {
  if (!private_registries_.empty()) agent_.notes().reserve_for_replicas();
  file_.load(std::bind_front(&StoreBlobs::restore, this), [this] { save(); });
}

bool StoreBlobs::serves_private(const std::string& name) const {
  return std::ranges::any_of(private_registries_, [&](const std::string& registry) {
    return name.starts_with(absl::StrCat(kPrivateNamePrefix, registry, "/"));
  });
}

std::map<std::string, Sha256> StoreBlobs::digests_by_name() const {
  std::map<std::string, Sha256> digests;
  for (const auto& [name, known] : names_)
    if (!known.own.is_withdrawal()) digests.emplace(name, known.own.digest);
  return digests;
}

Status StoreBlobs::restore(std::string_view text) {
  for (const absl::string_view line : absl::StrSplit(std::string(text), '\n', absl::SkipEmpty())) {
    const auto json = parse_untrusted_json({line.data(), line.size()});
    const bool is_private = json.contains("private");
    const nlohmann::json& stated = json_member(json, is_private ? "private" : "name");
    if (!stated.is_string()) continue;
    const std::string name = stated;
    if (is_private && !serves_private(name)) continue;
    const auto record = decode_name_record(bytes_of({line.data(), line.size()}), name);
    if (!record || names_.contains(name)) continue;
    // The replicas are not known yet, so any private record may be that of one.
    if (private_registries_.empty() ||
        names_.size() >= engine::kMaxNotes + engine::kMaxReplicaNotes)
      free_space_for(name);
    learn(name, *record);
    if (is_private) names_.at(name).replica = blob_id(record->digest, BlobKind::kClosed);
  }
  return {};
}

void StoreBlobs::save() const {
  std::string text;
  for (const auto& [name, known] : names_) text.append(text_of(known.line)).push_back('\n');
  agent_.cache().write(file_, std::move(text));
}

void StoreBlobs::open(engine::BlobSource blob, OnOpen done) {
  agent_.read({std::move(blob)},
              [done = std::move(done)](auto reader, const auto&) { done(std::move(reader)); });
}

void StoreBlobs::find(const Sha256& digest, BlobKind kind, OnFound done) {
  agent_.notes().find_blob(blob_id(digest, kind), std::move(done));
}

std::uint64_t StoreBlobs::stored_bytes(const ContentId& blob) const {
  const auto report = agent_.report(blob);
  return report ? report->bytes_verified : 0;
}

void StoreBlobs::remember(const std::string& name, const NameRecord& record) {
  if (heard_.find(name) != nullptr) heard_.put(name, {});  // the origin overrules peers
  free_space_for(name);
  if (learn(name, record)) save();
}

void StoreBlobs::remember_replica(const std::string& name, const NameRecord& record,
                                  BlobKind kind) {
  const auto found = names_.find(name);
  const bool is_new = found == names_.end();
  free_space_for(name);
  if ((is_new || !is_newer(found->second.own, record)) && learn(name, record))
    save_timer_.arm(net::Loop::now());
  // A replica outlives its holders, so a withdrawal of its tag has to move with it.
  const auto on_note = [this, name](const std::optional<Bytes>& note) {
    const auto seen = note ? decode_name_record(*note, note_name(name, true)) : std::nullopt;
    const auto own = names_.find(name);
    if (seen && own != names_.end() && is_newer(*seen, own->second.own)) remember(name, *seen);
  };
  if (is_new)
    agent_.notes().ask_claim(note_id(name, true), name, lifetime_.guard(on_note),
                             engine::Notes::Wait::kOnlyForKnownPeers);
  Name& known = names_.at(name);
  known.replica = blob_id(record.digest, kind);
  offer(name, known);
}

void StoreBlobs::offer(const std::string& name, const Name& known) {
  const bool is_withdrawal = known.own.is_withdrawal();
  agent_.notes().offer(note_id(name, is_withdrawal),
                       encode_name_record(note_name(name, is_withdrawal), known.own),
                       known.replica);
}

// A model has many records and a public image has one, so models may keep half of the space. Of the
// other kinds the most numerous gives way, so that private pulls cannot displace all public tags.
void StoreBlobs::free_space_for(const std::string& new_name) {
  if (names_.size() < engine::kMaxNotes || names_.contains(new_name)) return;
  enum Kind { kTag, kPrivate, kWithdrawal, kHubResponse };
  const auto kind_of = [](const std::string& name, const NameRecord& record) {
    if (is_private_record(name, record)) return kPrivate;
    return record.is_withdrawal() ? kWithdrawal : record.fields.empty() ? kTag : kHubResponse;
  };
  std::array<std::size_t, 4> counts{};
  std::size_t exempt = 0;
  for (const auto& [name, known] : names_) {
    const Kind kind = kind_of(name, known.own);
    if (kind == kPrivate && exempt < engine::kMaxReplicaNotes &&
        agent_.notes().is_replica(known.replica))
      ++exempt;
    else
      ++counts.at(kind);
  }
  const std::size_t counted = names_.size() - exempt;
  if (counted < engine::kMaxNotes) return;
  const Kind most = std::ranges::max(std::array{kTag, kPrivate, kWithdrawal}, {},
                                     [&](Kind kind) { return counts.at(kind); });
  const Kind evicted = 2 * counts[kHubResponse] >= counted ? kHubResponse : most;
  const auto oldest = std::ranges::min_element(names_, {}, [&](const auto& each) {
    const Kind kind = kind_of(each.first, each.second.own);
    // A pinned image needs its tag in an outage too.
    const bool is_kept =
        agent_.notes().is_replica(each.second.replica) ||
        (kind == kTag && !agent_.owners(blob_id(each.second.own.digest, BlobKind::kOpen)).empty());
    return std::tuple(is_kept && kind != kPrivate, kind != evicted, is_kept, each.second.own.told);
  });
  if (agent_.notes().is_replica(oldest->second.replica))
    net::log_warn("too many replicated images: dropping the record ", oldest->first,
                  ", which a pull in an outage may need; withdraw some replicas");
  agent_.notes().withdraw(note_id(oldest->first, oldest->second.own.is_withdrawal()));
  names_.erase(oldest);
}

// Returns whether the record is worth saving.
bool StoreBlobs::learn(const std::string& name, const NameRecord& record) {
  const auto [entry, is_new] = names_.try_emplace(name, Name{record});
  Name& known = entry->second;
  const NameRecord old = std::exchange(known.own, record);
  known.line = encode_name_record(name, record);
  if (old.is_withdrawal() != record.is_withdrawal())
    agent_.notes().withdraw(note_id(name, old.is_withdrawal()));

  const bool is_news = is_new || has_changed(old, record);
  if (is_news) offer(name, known);
  return is_news;
}

std::optional<NameRecord> StoreBlobs::newest_of(const std::string& name) const {
  const auto known = names_.find(name);
  const Heard* const heard = heard_.find(name);
  return newer_of(known != names_.end() ? std::optional(known->second.own) : std::nullopt,
                  heard != nullptr ? heard->newest : std::nullopt);
}

void StoreBlobs::look_up(const std::string& name, OnName done) {
  const auto record = newest_of(name);
  const Heard* const heard = heard_.find(name);
  const bool is_fresh = heard != nullptr && net::Loop::now() < heard->next_question;
  if (!record || !(record->is_fixed || is_fresh)) return ask_peers(name, std::move(done));
  loop_.post([done = std::move(done), record] { done(record); });
}

void StoreBlobs::ask_peers(const std::string& name, OnName done) {
  const auto [question, is_new] =
      questions_.try_emplace(name, Question{net::Loop::now() + kNewerRecordTime});
  question->second.waiting.push_back(std::move(done));
  if (!is_new) return;
  using Wait = engine::Notes::Wait;
  const auto ask = [&](bool is_withdrawal, bool Question::*awaited, Wait wait) {
    const auto on_note = [=, this](const std::optional<Bytes>& note) {
      on_response(name, awaited,
                  note ? decode_name_record(*note, note_name(name, is_withdrawal)) : std::nullopt);
    };
    agent_.notes().ask_claim(note_id(name, is_withdrawal), name, lifetime_.guard(on_note), wait);
  };
  // This goes first, since the tracker may delay the second announce.
  ask(true, &Question::awaits_withdrawal, Wait::kOnlyForKnownPeers);
  // A host cannot offer a note and ask for it at once. It goes on offering a withdrawal, and the
  // record of a digest, which cannot have moved.
  if (const auto known = newest_of(name); !known || !name.ends_with(known->digest.hex()))
    agent_.notes().withdraw(note_id(name, false));
  ask(false, &Question::awaits_record, Wait::kForNewPeers);
  // Each private layer has a record, so a new host would exceed its announce rate.
  if (name.starts_with(kPrivateNamePrefix)) agent_.notes().linger(note_id(name, false));
  end_questions();
}

void StoreBlobs::on_response(const std::string& name, bool Question::*awaited,
                             const std::optional<NameRecord>& record) {
  const auto found = questions_.find(name);
  if (found == questions_.end()) return;
  Question& question = found->second;
  question.*awaited = false;
  if (record && record->is_fixed) question.awaits_withdrawal = false;
  question.newest = newer_of(question.newest, record);
  end_questions();
}

// Once there is any record, a question ends at its deadline even if a response is missing. But
// the withdrawal of a private name ends access, so it gets the full timeout of a question.
void StoreBlobs::end_questions() {
  const auto offer_again = [this](const std::string& name) {
    const auto known = names_.find(name);
    if (known != names_.end() && !known->second.own.is_withdrawal() &&
        !agent_.notes().is_offering(note_id(name, false)))
      offer(name, known->second);
  };
  std::vector<std::string> ended;
  Time next = kNever;
  for (const auto& [name, question] : questions_) {
    const bool is_late = question.until <= net::Loop::now();
    const bool must_wait = question.awaits_withdrawal && name.starts_with(kPrivateNamePrefix);
    if (is_late && must_wait) offer_again(name);

    const bool has_all_responses = !question.awaits_record && !question.awaits_withdrawal;
    const bool may_end_early = is_late && !must_wait;
    if (has_all_responses || (may_end_early && (question.newest || newest_of(name))))
      ended.push_back(name);
    else if (!is_late)
      next = std::min(next, question.until);
  }
  timer_.arm(next);
  for (const std::string& name : ended) {
    offer_again(name);
    end_question(name);
  }
}

void StoreBlobs::end_question(const std::string& name) {
  const auto question = questions_.extract(name);
  const auto record = newer_of(newest_of(name), question.mapped().newest);
  if (record && !record->is_fixed)
    heard_.put(name, {record, net::Loop::now() + kNewerRecordInterval});
  for (const OnName& done : question.mapped().waiting) done(record);
}

}  // namespace p2p::agent
