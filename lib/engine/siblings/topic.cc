#include "engine/siblings/topic.h"

#include <algorithm>
#include <utility>

#include "crypto/digest.h"
#include "engine/cache/cache.h"
#include "engine/network.h"
#include "engine/siblings/table_maker.h"
#include "net/jobs.h"

namespace p2p::engine {
namespace {

// A survey is repeated after a pause that keeps its cost within these rates.
constexpr double kSurveyedPeersPerSecond = 25, kSurveyedBytesPerSecond = 256 * 1024;
constexpr Duration kMinSurveyPause = std::chrono::seconds(1);
constexpr Duration kMaxSurveyPause = std::chrono::minutes(1);
// After a survey is due, its tables count as recent for the first time, and stay for the second.
constexpr Duration kRefreshTime = std::chrono::seconds(1), kHeardTime = std::chrono::seconds(30);

// Blocks, unless all lists are loaded.
node::NoteExchange::Note note_of(const std::vector<TableMaker>& newest_first,
                                 const std::shared_ptr<const ObjectTable>& forwarded) {
  std::vector<ObjectTable> tables;
  std::size_t space = kMaxNoteObjects;
  const auto add = [&](ObjectTable table) {
    if (table.offsets.empty() || table.offsets.size() > space) return;
    space -= table.offsets.size();
    tables.push_back(std::move(table));
  };

  for (const TableMaker& maker : newest_first)
    if (space > 0) add(maker.make(space));
  if (forwarded) add(*forwarded);
  return std::make_shared<const std::vector<Bytes>>(encode_note_pages(std::move(tables)));
}

}  // namespace

ContentId Topic::id_of(Scope scope, const std::string& prefix) {
  Hasher hasher = scope == Scope::kFolders ? Hasher::derive("p2p 1 objects")
                                           : Hasher::derive("p2p 1 objects below");
  return ContentId{hasher.update(bytes_of(prefix)).finish().bytes};
}

// ---- the swarm ----

void Topic::update_swarm() {
  const bool has_offer = is_offered_ && !(note_ && note_->empty());
  if (!has_offer && !is_surveying()) return exchange_.reset();
  if (exchange_) return;
  // A link may name any id, and a swarm cannot be hosted twice.
  if (context_.is_stopping() || contents_.get(id_) != nullptr || notes_.is_asking(id_))
    return leave_swarm();

  Network& network = context_.network;
  const EntryRecord record{.content = id_, .psk = network.public_psk(), .kind = StoredBlob()};
  exchange_ = std::make_unique<node::NoteExchange>(
      network.node(), network.session_config(record), network.owners_of(record),
      node::NoteExchange::Handlers{std::bind_front(&Topic::get_note, this),
                                   std::bind_front(&Topic::on_page, this),
                                   std::bind_front(&Topic::on_surveyed, this)},
      is_surveying());
}

void Topic::leave_swarm() {
  exchange_.reset();
  if (is_surveying()) on_surveyed(0);
}

// ---- this host's entries ----

void Topic::add(const EntryRecord& record) {
  entries_.insert(record.content);
  if (record.psk != context_.network.public_psk()) unshared_.insert(record.content);
  newest_ = std::max(newest_, record.added);
  invalidate_note();
}

void Topic::remove(const ContentId& entry) {
  entries_.erase(entry);
  unshared_.erase(entry);
  invalidate_note();
}

// The note of folders is made in advance, since peers do not wait for long lists to load. Single
// objects come and go too often for that.
void Topic::set_offered(bool is_offered) {
  is_offered_ = is_offered;
  if (is_offered && scope_ == Scope::kFolders) get_note([](const Note&) {});
  update_swarm();
}

void Topic::forward(std::shared_ptr<SwarmTap> tap) {
  if (tap == forwarded_) return;
  forwarded_ = std::move(tap);
  invalidate_note();
  set_offered(is_offered_);
}

void Topic::invalidate_note() {
  note_ = nullptr;
  ++changes_;
}

void Topic::get_note(std::function<void(Note)> done) {
  if (note_) return done(note_);
  awaiting_note_.push_back(std::move(done));
  if (!is_making_note_) make_note();
}

void Topic::make_note() {
  std::vector<const Transfer*> offered;
  bool is_final = true;  // it stays right until an entry is added or removed
  for (const ContentId& id : entries_) {
    const Transfer* const transfer = contents_.get(id);
    if (transfer == nullptr || unshared_.contains(id)) continue;
    // A peer would wait in vain for chunks that no program here reads.
    const bool will_have_all =
        transfer->entry().is_complete() || transfer->consumers().selection().whole;
    if (will_have_all) offered.push_back(transfer);
    is_final &= will_have_all;
  }
  std::ranges::sort(offered, std::greater(), [](const Transfer* each) {
    return std::pair(each->entry().record.added, each->entry().started_ms);
  });
  std::vector<TableMaker> makers;
  RecentVersions recent;
  for (const Transfer* const each : offered)
    if (const EntryRecord& record = each->entry().record;
        !context_.cache || recent.admits(context_.cache->files(), record.content, record.name))
      makers.emplace_back(context_, *each);
  is_final &= std::ranges::none_of(makers, &TableMaker::awaits_index);

  const auto publish = [this, is_final, changes = changes_,
                        waiting = std::exchange(awaiting_note_, {})](const Note& note) {
    is_making_note_ = false;
    if (is_final && changes == changes_) note_ = note;
    for (const auto& done : waiting) done(note);
    for (auto& done : std::exchange(awaiting_note_, {})) get_note(std::move(done));
    if (note->empty()) context_.loop.post(lifetime_.guard([this] { update_swarm(); }));
  };
  const auto forwarded = forwarded_ ? forwarded_->table() : nullptr;
  if (std::ranges::all_of(makers, &TableMaker::is_loaded))
    return publish(note_of(makers, forwarded));

  is_making_note_ = true;
  net::run_job(context_.loop, context_.cache->catalog()->folder(), net::Loop::Job::kSearch,
               std::bind_front(note_of, std::move(makers), forwarded), lifetime_.guard(publish));
}

// ---- the peers' entries ----

void Topic::survey() {
  const Time now = net::Loop::now();
  const bool is_refresh = is_surveying() ? survey_.is_refresh : now < due_at() + kRefreshTime;
  survey_ = {.began = now, .ended = kNever, .is_refresh = is_refresh};
  exchange_ ? exchange_->survey() : update_swarm();
}

Time Topic::due_at() const {
  const double seconds = std::max(static_cast<double>(survey_.peers) / kSurveyedPeersPerSecond,
                                  static_cast<double>(survey_.bytes) / kSurveyedBytesPerSecond);
  return survey_.ended + std::clamp(from_seconds(seconds), kMinSurveyPause, kMaxSurveyPause);
}

void Topic::on_page(const Bytes& page, const Endpoint& sender) {
  const Time now = net::Loop::now();
  for (ObjectTable& table : decode_object_tables(page).value_or(std::vector<ObjectTable>()))
    heard_.add(std::move(table), sender, now);
  ++heard_pages_;

  survey_.bytes += page.size();
  if (survey_.first_page != kNever) return;
  survey_.first_page = now;
  tell_watchers();
}

void Topic::on_surveyed(std::size_t peers) {
  survey_.ended = net::Loop::now();
  survey_.peers = peers;
  is_crowded_ = peers == node::kMaxSurveyedPeers;
  if (!is_crowded_) heard_.forget_before(survey_.began);

  tell_watchers();
  context_.loop.post(lifetime_.guard([this] { update_swarm(); }));
}

void Topic::tell_watchers() {
  for (auto& watcher : std::exchange(watchers_, {})) context_.loop.post(std::move(watcher));
}

// In a crowd, later hosts mostly learn of a blob from those that have read it.
bool Topic::expire(Time now) {
  if (!is_due(now - kHeardTime)) return false;
  heard_ = {};
  if (forwarded_ && !(is_crowded_ && forwarded_->is_open())) forward(nullptr);
  return true;
}

}  // namespace p2p::engine
