#include "engine/siblings/sibling_search.h"

#include <algorithm>
#include <cstdlib>

#include "base/transformed.h"
#include "content/small_reads.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/network.h"
#include "engine/siblings/siblings.h"
#include "engine/siblings/table_maker.h"
#include "net/jobs.h"

namespace p2p::engine {
namespace {

constexpr Duration kFirstSearchPause = std::chrono::seconds(1);
constexpr Duration kMaxSearchPause = std::chrono::minutes(1);
// In a crowded topic each survey meets other hosts, so the pause stays short for this many.
constexpr unsigned kCrowdSurveys = 60;
constexpr Duration kCrowdSearchPause = std::chrono::milliseconds(2500);
// For less, the origin's response costs about as much as the access check that it replaces.
constexpr std::uint64_t kMinBorrowedBytes = std::uint64_t{16} * 1024;

// After a first peer has responded, the others have this long until the origin is read.
Duration slow_peer_time() {
  static const bool kWaitsForAll = std::getenv("P2P_TEST_WAIT_FOR_NOTES") != nullptr;
  return kWaitsForAll ? node::kSurveyTimeout : std::chrono::milliseconds(150);
}

// The pairs have an object's number at this index.
template <std::size_t Index>
bool is_worth_borrowing(const Manifest& manifest, const auto& pairs) {
  std::uint64_t bytes = 0;
  for (const auto& each : pairs) bytes += manifest.entries[std::get<Index>(each)].size_bytes;
  return bytes >= kMinBorrowedBytes;
}

// Null if the entry cannot be read now. It stays in use as long as the result.
std::shared_ptr<ObjectSource> open_entry(net::Loop& loop, Transfer& transfer) {
  const auto reading = std::make_shared<Consumer>(
      loop, Request{.source = StoredSource(), .demand = Demand::kOnRead, .reads = true}, Events());
  transfer.attach(reading);
  if (!reading->reader() || !transfer.entry().manifest) {
    reading->fail({});
    return nullptr;
  }
  const auto small = std::make_shared<SmallReads>(transfer.entry().manifest->layout());
  return std::make_shared<ObjectSource>(
      ObjectSource::Kind::kStore,
      [small, reader = reading->reader()](std::uint64_t offset, MutableBytes out,
                                          const std::stop_token& stop) {
        const auto load = [&](std::uint64_t at, MutableBytes into) -> Status {
          return BlockingRead(*reader, at, into).wait(kTapTimeout, stop).value_or(Error{});
        };
        return small->read(offset, out, load, stop);
      });
}

using Places = std::map<std::size_t, ObjectPlace>;  // by object

// Reads the files directly, so that the entries stay idle. An eviction only fails the read. Blocks.
Places places_in(std::vector<FileSource> sources, std::multimap<Digest, std::size_t> wanted) {
  Places places;
  const auto keys = transformed(wanted, [](const auto& each) { return each.first; });
  for (const FileSource& source : load_sources_by_key(std::move(sources), keys)) {
    const auto manifest = source.manifest;
    auto files = FileSet::open(manifest, source.data, FileSet::Mode::kRead);
    if (!files) continue;

    const auto reader = std::make_shared<ObjectSource>(
        ObjectSource::Kind::kStore, [read = verified_runs(manifest, *std::move(files))](
                                        std::uint64_t offset, MutableBytes out,
                                        const std::stop_token&) { return read(offset, out); });

    reader->is_complete = true;
    for (std::uint64_t i = 0, offset = 0; i < source.index->size(); ++i) {
      if (const Digest& key = (*source.index)[i].key; source.offers(key))
        while (const auto object = wanted.extract(key)) places[object.mapped()] = {reader, offset};
      offset += manifest->entries[i].size_bytes;
    }
  }
  return places;
}

}  // namespace

SiblingSearch::SiblingSearch(Context& context, const CacheEntry& entry, FileIds ids,
                             const node::SwarmSession& session,
                             std::shared_ptr<ObjectSources> sources, std::function<void()> on_ready)
    : context_(context),
      entry_(entry),
      ids_(std::move(ids)),
      session_(session),
      sources_(std::move(sources)),
      on_ready_(std::move(on_ready)),
      topics_(context.siblings->topics_to_search(entry)),
      pause_(kFirstSearchPause),
      wait_timer_(context.loop, [this] { resume(); }) {}

bool SiblingSearch::update(Time now) {
  if (topics_.empty()) return true;
  for (const auto& [id, tap] : taps_)
    if (!tap->is_open() && tried_.insert(id).second) next_search_ = now;
  const bool is_waiting = phase_ == Phase::kUnloadedLists || phase_ == Phase::kPeers;
  if (!is_waiting && now >= next_search_) search(now);

  if (phase_ == Phase::kPeers) {
    const bool has_all = now - first_survey_ >= slow_peer_time() && use_peers();
    if (has_all || now >= end_of_wait()) phase_ = Phase::kReady;
    wait_timer_.arm(phase_ == Phase::kPeers ? end_of_wait() : kNever);
  }
  if (phase_ == Phase::kReady && surveys_ > 0) use_peers();
  return phase_ == Phase::kReady;
}

void SiblingSearch::resume() {
  if (phase_ != Phase::kReady && update(net::Loop::now())) on_ready_();
}

void SiblingSearch::search(Time now) {
  Wanted objects = wanted();
  first_search_ = std::min(first_search_, now);
  if (context_.cache && !search_store(objects, now - first_search_ < kMaxSearchPause)) return;
  if (!std::exchange(has_searched_unloaded_, true) && search_unloaded(objects)) return;

  const bool is_shared =
      context_.siblings->can_share() && entry_.record.psk == context_.network.public_psk();
  if (is_shared && is_worth_borrowing<1>(*entry_.manifest, objects))
    ask_peers(now);
  else
    phase_ = Phase::kReady;

  next_search_ = now + pause_;
  pause_ = std::min(2 * pause_, kMaxSearchPause);
}

SiblingSearch::Wanted SiblingSearch::wanted() const {
  const Manifest& manifest = *entry_.manifest;
  const Layout layout = manifest.layout();
  Wanted objects;
  for (std::uint64_t i = 0, end = 0; i < ids_->size(); ++i) {
    const std::uint64_t first = std::exchange(end, end + manifest.entries[i].size_bytes);
    const ChunkIndex missing = session_.core().swarm().have().next_clear(layout.chunk_at(first));
    if (first < end && layout.offset_of(missing) < end && !sources_->find(i).source)
      objects.emplace((*ids_)[i].key, i);
  }
  return objects;
}

bool SiblingSearch::is_usable(const ObjectTable& table) const {
  const EntryRecord& own = entry_.record;
  const ContentId id = table.content();
  return id != own.content && !tried_.contains(id) &&
         std::pair(table.started, id) < std::pair(entry_.started_ms, own.content);
}

// ---- this host ----

// A store may have thousands of single objects, and none of them needs a look at the others.
std::vector<Transfer*> SiblingSearch::stored_candidates() const {
  const Contents& contents = context_.siblings->contents();
  if (!is_single() || !FileId::is_of_version(ids_->front().key))
    return contents.candidates_for(entry_.record);

  std::vector<Transfer*> folders;
  for (const auto& topic : topics_)
    for (const ContentId& id : topic->entries())
      if (Transfer* const folder = contents.get(id)) folders.push_back(folder);
  return folders;
}

// False if it may wait, and an earlier download of the objects is still opening its files.
bool SiblingSearch::search_store(Wanted& wanted, bool may_wait) {
  for (Transfer* const transfer : stored_candidates()) {
    const EntryRecord& other = transfer->entry().record;
    if (wanted.empty() || !other.is_blob() || transfer->swarm() == nullptr) continue;
    const TableMaker maker(context_, *transfer);
    if (!maker.is_loaded()) continue;
    ObjectTable table = maker.make(SIZE_MAX);
    FileSource rights;
    allow_sharing(rights, other, entry_.record, context_.network);
    std::erase_if(table.offsets, [&](const auto& each) {
      return !rights.offers(each.first) || !wanted.contains(each.first);
    });
    if (table.offsets.empty() || !is_usable(table)) continue;
    if (may_wait && transfer->step() == Step::kFetching && !transfer->consumers().is_readable())
      return false;

    const auto source = open_entry(context_.loop, *transfer);
    if (!source) continue;
    tried_.insert(table.content());
    source->is_complete = table.started == 0;
    for (const auto& [key, offset] : table.offsets)
      while (const auto object = wanted.extract(key))
        sources_->set(object.mapped(), {source, offset});
  }
  return true;
}

// False if there is nothing to wait for.
bool SiblingSearch::search_unloaded(const Wanted& wanted) {
  if (wanted.empty() || stored_candidates().empty()) return false;
  std::vector<FileSource> sources = context_.siblings->contents().sources_for(entry_.record, true);
  std::erase_if(sources, [](const FileSource& source) { return source.is_loaded(); });
  if (sources.empty()) return false;

  phase_ = Phase::kUnloadedLists;
  net::run_job(context_.loop, context_.cache->catalog()->folder(), net::Loop::Job::kSearch,
               std::bind_front(places_in, std::move(sources), wanted),
               lifetime_.guard([this](const Places& places) {
                 phase_ = Phase::kStore;
                 for (const auto& [object, place] : places) sources_->set(object, place);
                 resume();
               }));
  return true;
}

// ---- peers ----

// Single objects come in thousands, so they share the recent surveys.
void SiblingSearch::ask_peers(Time now) {
  const bool is_first = surveys_++ == 0;
  if (is_first) first_survey_ = now;
  if (phase_ == Phase::kStore) phase_ = Phase::kPeers;
  used_pages_.reset();

  for (const auto& topic : topics_) {
    if (topic->is_due(now) || (is_first && !is_single())) context_.siblings->survey(topic);
    if (topic->is_crowded() && surveys_ < kCrowdSurveys) pause_ = kCrowdSearchPause;
    watch(*topic);
  }
}

void SiblingSearch::watch(Topic& topic) {
  if (phase_ != Phase::kPeers || !topic.is_surveying()) return;
  topic.watch(lifetime_.guard([this, &topic] {
    watch(topic);
    resume();
  }));
}

// It waits for one note of each prefix's folders, however far their hosts are. A dead or slow peer
// beside those adds only slow_peer_time().
Time SiblingSearch::end_of_wait() const {
  bool is_pending = false;
  Time answered = Time::min();
  for (const auto& topic : topics_) {
    if (is_single() && topic->is_refreshing()) continue;
    is_pending |= topic->is_surveying();
    if (topic->scope() == Topic::Scope::kFolders)
      answered = std::max(answered, topic->answered_at());
  }

  const Time latest = first_survey_ + node::kSurveyTimeout;
  return is_pending ? std::min(answered, latest) + slow_peer_time() : first_survey_;
}

// Complete blobs are the quickest, and those with the most objects save connections.
std::vector<TableMatch> SiblingSearch::matches_for(const Wanted& wanted) const {
  std::vector<TableMatch> matches;
  for (const auto& topic : topics_)
    for (TableMatch& match :
         topic->heard().find(wanted, is_single() ? Time::min() : first_survey_)) {
      const ObjectTable& table = *match.heard.table;
      // As in allow_sharing(): anyone can state the digest of a private file.
      const bool is_private = table.kind == BlobKind::kListing && !table.is_public;
      if (is_private && entry_.record.blob()->is_public) continue;
      if (is_usable(table) && is_worth_borrowing<0>(*entry_.manifest, match.offsets))
        matches.push_back(std::move(match));
    }

  std::ranges::sort(matches, std::greater(), [](const TableMatch& each) {
    return std::pair(each.heard.table->started == 0, each.offsets.size());
  });
  return matches;
}

// True if the notes since the last call have all the missing objects.
bool SiblingSearch::use_peers() {
  std::uint64_t pages = 0;
  for (const auto& topic : topics_) pages += topic->heard_pages();
  if (std::exchange(used_pages_, pages) == pages || pages == 0) return false;

  const Wanted objects = wanted();
  std::map<std::size_t, std::shared_ptr<SwarmTap>> chosen;
  std::set<std::size_t> spared;
  for (const auto& [heard, offsets] : matches_for(objects)) {
    const auto tap = context_.siblings->tap(heard);
    if (!tap) continue;
    const bool is_complete = heard.table->started == 0;
    tap->source()->is_complete = is_complete;
    tap->set_limits(session_.bandwidth()->limits());
    // The download of a folder may take hours to reach one object.
    if (!is_single()) tap->wait_for_download();
    if (taps_.empty() && !is_single()) topics_.front()->forward(tap);

    const std::size_t before = chosen.size() + spared.size();
    for (const auto& [object, offset] : offsets) {
      if (chosen.emplace(object, tap).second) {
        sources_->set(object, {tap->source(), offset});
        tap->will_read(offset, entry_.manifest->entries[object].size_bytes);
      } else if (is_complete && chosen[object] != tap && spared.insert(object).second) {
        sources_->set_spare(object, {tap->source(), offset});
      }
    }
    if (chosen.size() + spared.size() > before) taps_[heard.table->content()] = tap;
  }
  return chosen.size() == objects.size();
}

}  // namespace p2p::engine
