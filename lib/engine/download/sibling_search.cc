#include "engine/download/sibling_search.h"

#include <algorithm>

#include "base/transformed.h"
#include "content/verified_chunks.h"
#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/download/old_search.h"
#include "engine/network.h"
#include "engine/siblings.h"
#include "net/jobs.h"

namespace p2p::engine {
namespace {

constexpr Duration kFirstSearchPause = std::chrono::seconds(1);
constexpr Duration kMaxSearchPause = std::chrono::minutes(1);

// Null if the entry cannot be read now. It stays in use as long as the result.
std::shared_ptr<ObjectSource> open_entry(net::Loop& loop, Transfer& transfer) {
  const auto guest = std::make_shared<Consumer>(
      loop, Request{.source = StoredSource(), .demand = Demand::kOnRead, .reads = true}, Events());
  transfer.attach(guest);
  if (!guest->reader()) {
    guest->fail({});
    return nullptr;
  }
  return std::make_shared<ObjectSource>(
      ObjectSource::Kind::kStore, [reader = guest->reader()](std::uint64_t offset, MutableBytes out,
                                                             const std::stop_token& stop) {
        return BlockingRead(*reader, offset, out).wait(kTapTimeout, stop).value_or(Error{});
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

    const Layout layout = manifest->layout();
    const auto verified = std::make_shared<VerifiedChunks>(VerifiedChunks::Config{
        layout, [manifest](ChunkIndex i) { return manifest->chunk_hashes[i]; }, *std::move(files)});
    const auto reader = std::make_shared<ObjectSource>(
        ObjectSource::Kind::kStore,
        [layout, verified](std::uint64_t offset, MutableBytes out, const std::stop_token&) {
          return read_run(layout, *verified, offset, out);
        });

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
      topics_(topics_of(entry.record.name)),
      pause_(kFirstSearchPause) {}

bool SiblingSearch::update(Time now) {
  if (topics_.empty()) return true;
  if (std::erase_if(taps_, [](const auto& tap) { return !tap->is_open(); }) > 0) next_search_ = now;
  if (questions_ > 0 || now < next_search_) return is_ready_;
  Wanted objects = wanted();
  first_search_ = std::min(first_search_, now);
  if (context_.is_daemon && !search_store(objects, now - first_search_ < kMaxSearchPause))
    return is_ready_;
  if (!std::exchange(has_searched_unloaded_, true) && search_unloaded(objects)) return false;
  next_search_ = now + pause_;
  pause_ = std::min(2 * pause_, kMaxSearchPause);
  const Network& network = context_.network;
  if (bytes_of(objects) < kMinSearchedBytes || entry_.record.psk != network.public_psk() ||
      !accepts_claims(network.config()) || !network.can_find_peers({}))
    return is_ready_ = true;
  questions_ = topics_.size();
  for (const std::string& topic : topics_)
    context_.siblings->ask(topic, lifetime_.guard([this](std::vector<ObjectTable> tables) {
      use_peers(std::move(tables));
      if ((--questions_ == 0 || wanted().empty()) && !std::exchange(is_ready_, true)) on_ready_();
    }));
  return is_ready_;
}

SiblingSearch::Wanted SiblingSearch::wanted() const {
  const Manifest& manifest = *entry_.manifest;
  const Layout layout = manifest.layout();
  Wanted objects;
  for (std::uint64_t i = 0, end = 0; i < ids_->size(); ++i) {
    const std::uint64_t first = std::exchange(end, end + manifest.entries[i].size_bytes);
    const ChunkIndex missing = session_.swarm().have().next_clear(layout.chunk_at(first));
    if (first < end && layout.offset_of(missing) < end && !sources_->find(i).source)
      objects.emplace((*ids_)[i].key, i);
  }
  return objects;
}

std::uint64_t SiblingSearch::bytes_of(const Wanted& objects) const {
  std::uint64_t bytes = 0;
  for (const auto& [key, object] : objects) bytes += entry_.manifest->entries[object].size_bytes;
  return bytes;
}

bool SiblingSearch::is_usable(const ObjectTable& table) const {
  const EntryRecord& own = entry_.record;
  const ContentId id = table.content();
  return id != own.content && !tried_.contains(id) &&
         std::pair(table.started, id) < std::pair(entry_.started_ms, own.content);
}

// False if it may wait, and an earlier download of the objects is still opening its files.
bool SiblingSearch::search_store(Wanted& wanted, bool may_wait) {
  for (const auto& [id, transfer] : context_.siblings->contents().all()) {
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
    if (const auto source = open_entry(context_.loop, *transfer)) assign(table, source, wanted);
  }
  return true;
}

// False if there is nothing to wait for.
bool SiblingSearch::search_unloaded(const Wanted& wanted) {
  if (wanted.empty()) return false;
  std::vector<FileSource> sources = context_.siblings->contents().sources_for(entry_.record, true);
  std::erase_if(sources, [](const FileSource& source) { return source.is_loaded(); });
  if (sources.empty()) return false;

  ++questions_;
  net::run_job(context_.loop, context_.cache->catalog()->folder(), net::Loop::Job::kSearch,
               std::bind_front(places_in, std::move(sources), wanted),
               lifetime_.guard([this](const Places& places) {
                 --questions_;
                 for (const auto& [object, place] : places) sources_->set(object, place);
                 if (update(net::Loop::now())) on_ready_();
               }));
  return true;
}

void SiblingSearch::use_peers(std::vector<ObjectTable> tables) {
  Wanted objects = wanted();
  // The peer has forwarded some tables, and those that are complete are the quickest.
  std::stable_partition(tables.begin(), tables.end(),
                        [](const ObjectTable& each) { return each.started == 0; });
  for (const ObjectTable& table : tables) {
    // As in allow_sharing(): anyone can state the digest of a private file.
    if (!is_usable(table) ||
        (table.kind == BlobKind::kListing && !table.is_public && entry_.record.blob()->is_public))
      continue;
    Wanted common;
    for (const auto& [key, offset] : table.offsets)
      if (const auto found = objects.find(key); found != objects.end()) common.insert(*found);
    if (bytes_of(common) < kMinSearchedBytes) continue;
    if (const auto tap =
            context_.siblings->tap(table, topics_.front(), session_.bandwidth()->limits()))
      assign(table, taps_.emplace_back(tap)->source(), objects, tap.get());
  }
}

void SiblingSearch::assign(const ObjectTable& table, const std::shared_ptr<ObjectSource>& source,
                           Wanted& wanted, SwarmTap* tap) {
  tried_.insert(table.content());
  source->is_complete = table.started == 0;
  for (const auto& [key, offset] : table.offsets)
    while (const auto object = wanted.extract(key)) {
      sources_->set(object.mapped(), {source, offset});
      if (tap != nullptr)
        tap->will_read(offset, entry_.manifest->entries[object.mapped()].size_bytes);
    }
}

}  // namespace p2p::engine
