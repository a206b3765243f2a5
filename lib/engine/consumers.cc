#include "engine/consumers.h"

#include <algorithm>
#include <utility>

#include "content/zeros.h"
#include "crypto/digest.h"

namespace p2p::engine {
namespace {

// After this many failed checks, a mirror sends nothing of a blob before its check. Clients retry a
// cut response for ever, but give up on an error status.
constexpr unsigned kMaxStreamedMismatches = 2;

void disconnect(Consumer& consumer) {
  consumer.on_close = consumer.on_interrupt = consumer.on_demand_changed = nullptr;
  consumer.on_abandon = nullptr;
  if (consumer.reader()) consumer.reader()->close(interrupted_error("interrupted"));
}

Bitfield missing_chunks(const Manifest& manifest, const Part& wanted,
                        const std::vector<PartPatterns>& present) {
  Part skipped = empty_part(manifest), missing = skipped;
  for (const PartPatterns& patterns : present)
    if (const auto part = choose_part(manifest, patterns)) skipped.add(manifest, *part);
  for (std::size_t i = 0; i < wanted.chosen.size(); ++i)
    if (wanted.chosen[i] && !skipped.chosen[i]) missing.choose(manifest, i);
  return missing.chunks(manifest);
}

Bitfield chunks_in(const Manifest& manifest, const AttemptNotes& notes) {
  Bitfield chunks(manifest.layout().chunk_count());
  ChunkIndex next = 0;
  for (const auto& [first, end] : notes.chunk_ranges)
    for (next = std::max(next, first); next < std::min(end, chunks.size()); ++next)
      chunks.set(next);
  return chunks;
}

}  // namespace

void unite(Bitfield& chunks, const Bitfield& more) {
  if (chunks.size() == 0) chunks = Bitfield(more.size());
  chunks |= more;
}

Error has_other_link() {
  return refused_error(
      "the agent has this private content under another link, for another user; use that link, or "
      "pass --no-agent");
}

Consumers::Consumers(const CacheEntry& entry, std::function<void()> on_need,
                     std::function<void()> on_change)
    : entry_(entry), on_need_(std::move(on_need)), on_change_(std::move(on_change)) {}

Consumers::~Consumers() {
  for (const auto& consumer : all_) disconnect(*consumer);
}

void Consumers::add(std::shared_ptr<Consumer> consumer) {
  consumer->content = entry_.record.content;
  consumer->number = next_number_++;
  consumer->since = net::Loop::now();
  all_.push_back(std::move(consumer));
}

bool Consumers::prune() {
  // A request by id must not finish a download whose caller was never allowed to read it.
  const auto is_by_id = [](const Consumer& each) {
    return std::holds_alternative<StoredSource>(each.request.source);
  };
  for (const auto& consumer : all_)
    if (!consumer->is_active() && consumer->awaits_access())
      fail(unreachable_error("the fetch of this content ended before it was complete"), is_by_id);

  const auto drop = [](const std::shared_ptr<Consumer>& consumer) {
    if (consumer->is_active()) return false;
    disconnect(*consumer);
    return true;
  };
  return std::erase_if(all_, drop) > 0;
}

std::vector<std::shared_ptr<Consumer>> Consumers::all(const Filter& filter) const {
  std::vector<std::shared_ptr<Consumer>> found;
  for (const auto& consumer : all_)
    if (consumer->is_active() && (!filter || filter(*consumer))) found.push_back(consumer);
  return found;
}

bool Consumers::any(const Filter& filter) const {
  return std::ranges::any_of(all_, [&](const auto& consumer) {
    return consumer->is_active() && (!filter || filter(*consumer));
  });
}

void Consumers::fail(const Error& why, const Filter& filter) {
  for (const auto& consumer : all(filter)) consumer->fail(consumer->pending_failure.value_or(why));
}

Duration Consumers::shortest_timeout(const Filter& filter) const {
  Duration shortest = Duration::max();
  for (const auto& consumer : all(filter))
    if (consumer->request.timeout > Duration::zero())
      shortest = std::min(shortest, consumer->request.timeout);
  return shortest;
}

net::BandwidthLimits Consumers::limits(const Filter& filter) const {
  using Limits = net::BandwidthLimits;
  const auto consumers = all(filter);
  Limits limits;
  for (const auto& consumer : consumers) limits = strictest(limits, consumer->request.limits);
  // A download that one request may take at full speed causes no traffic for the others.
  for (const auto kind : {&Limits::down, &Limits::peer_down, &Limits::origin_connections})
    for (const auto& consumer : consumers)
      if (const std::uint64_t own = consumer->request.limits.*kind;
          consumer->wants_files() && limits.*kind != 0)
        limits.*kind = own == 0 ? 0 : std::max(own, limits.*kind);
  return limits;
}

Selection Consumers::selection(const Filter& filter) const {
  Selection selection;
  for (const auto& consumer : all(filter)) {
    // Damage may take chunks from a complete consumer that still reads.
    if (consumer->is_complete() && consumer->reader()) {
      if (consumer->chunks)
        unite(selection.chunks, *consumer->chunks);
      else
        selection.on_read = true;
    }
    if (!consumer->is_waiting() || consumer->demand == Demand::kManifest) continue;
    if (consumer->demand == Demand::kOnRead)
      selection.on_read = true;
    else if (consumer->chunks)
      unite(selection.chunks, *consumer->chunks);
    else if (consumer->is_whole() || consumer->part)
      selection.whole = true;
  }
  return selection;
}

void Consumers::apply_manifest(bool selects_chunks) {
  for (const auto& consumer : all(&Consumer::is_waiting)) {
    const Request& request = consumer->request;
    if (!consumer->may_read(entry_.record)) {
      consumer->fail(has_other_link());
    } else if (consumer->demand == Demand::kManifest) {
      open(*consumer);
      consumer->complete({});
    } else if (!consumer->notes.chunk_ranges.empty()) {
      if (consumer->part) continue;
      consumer->part = whole_part(*entry_.manifest);
      if (selects_chunks) consumer->chunks = chunks_in(*entry_.manifest, consumer->notes);
    } else if (!request.part.empty() && request.is_content_selected()) {
      if (!consumer->part) consumer->part = whole_part(*entry_.manifest);
    } else if (!request.part.empty() && !consumer->part) {
      auto part = choose_part(*entry_.manifest, request.part);
      if (!part) {
        consumer->fail(part.error());
        continue;
      }
      warn_of_unmatched_patterns(*entry_.manifest, request);
      if (selects_chunks && !part->all())
        consumer->chunks = missing_chunks(*entry_.manifest, *part, consumer->notes.present);
      consumer->part = *std::move(part);
    }
  }
}

void Consumers::open(Consumer& consumer) {
  if (consumer.is_open()) return;
  const bool awaits_check = have_.size() == 0 || (assurance_.mismatches >= kMaxStreamedMismatches &&
                                                  !consumer.has_handle());
  if (store_ && assurance_.is_trusted && awaits_check) return;
  consumer.open(swarm_id_of(entry_.record.content, entry_.record.psk), entry_.manifest, on_need_);
  if (consumer.reader() && store_) consumer.reader()->resume(store_, have_, assurance_);
}

void Consumers::resume(std::shared_ptr<const ChunkReader> store, Bitfield have,
                       Assurance assurance) {
  assurance_ = std::move(assurance);
  store_ = std::move(store);
  have_ = std::move(have);
  for (const auto& consumer : all_)
    if (consumer->reader()) consumer->reader()->resume(store_, have_, assurance_);
}

void Consumers::suspend() {
  store_.reset();
  for (const auto& consumer : all_)
    if (consumer->reader()) consumer->reader()->suspend();
}

void Consumers::add_chunk(ChunkIndex chunk) {
  have_.set(chunk);
  if (!last_use_.empty()) last_use_[chunk] = ++uses_;
  for (const auto& consumer : all_)
    if (consumer->reader()) consumer->reader()->add(chunk);
}

void Consumers::set_checked() {
  assurance_.is_trusted = nullptr;
  for (const auto& consumer : all_) {
    if (consumer->reader()) consumer->reader()->set_checked();
    consumer->report_checked();
  }
}

void Consumers::close_unchecked_readers(const Error& why) {
  for (const auto& consumer : all_)
    if (const auto& reader = consumer->reader(); reader && reader->has_unchecked_reads())
      reader->close(why);
}

Reader::Need Consumers::need(bool on_demand) {
  if (on_demand && !entry_.record.is_blob()) last_use_.resize(have_.size());
  Reader::Need sum;
  std::vector<std::vector<ChunkIndex>> lists;
  for (const auto& consumer : all_) {
    if (!consumer->reader() || !consumer->is_active()) continue;
    // A mount's latency counts. Other readers take the content in order, and want throughput.
    const bool is_mount = consumer->has_handle() && consumer->demand != Demand::kNow;
    Reader::Need need = consumer->reader()->need(on_demand || is_mount);
    sum.is_blocked |= need.is_blocked;
    sum.is_pressing |= need.is_pressing && is_mount;
    if (!last_use_.empty())
      for (const ChunkIndex chunk : need.used) last_use_[chunk] = ++uses_;
    if (!need.chunks.empty()) lists.push_back(std::move(need.chunks));
  }
  // Round robin, so that the read-ahead of one reader does not delay the next.
  Bitfield listed(lists.empty() ? 0 : have_.size());
  for (std::size_t i = 0; !lists.empty(); ++i) {
    for (const auto& list : lists)
      if (listed.set(list[i])) sum.chunks.push_back(list[i]);
    std::erase_if(lists, [i](const auto& list) { return list.size() == i + 1; });
  }
  return sum;
}

std::vector<ChunkIndex> Consumers::evictable() const {
  if (!any() || have_.all() || entry_.record.is_pinned()) return {};
  if (entry_.record.target() != nullptr || !entry_.manifest) return {};
  if (entry_.record.is_blob()) return {};  // it can be checked only as a whole
  Bitfield needed =
      entry_.record.hole_bytes > 0 ? zero_chunks(*entry_.manifest) : Bitfield(have_.size());
  for (const auto& consumer : all()) {
    if (consumer->reader()) consumer->reader()->mark_awaited(needed);
    if (consumer->demand == Demand::kOnRead) continue;
    if (!consumer->chunks) return {};
    unite(needed, *consumer->chunks);
  }
  std::vector<ChunkIndex> chunks;
  for (ChunkIndex i = have_.next_set(0); i < have_.size(); i = have_.next_set(i + 1))
    if (!needed.test(i)) chunks.push_back(i);
  if (!last_use_.empty())
    std::ranges::sort(chunks, {}, [&](ChunkIndex i) { return std::pair(last_use_[i], i); });
  return chunks;
}

void Consumers::fail_reads(const Error& why, bool spares_damaged) {
  const auto verdict = [&](ChunkIndex chunk, Time&) {
    return spares_damaged && have_.test(chunk) ? std::nullopt : std::optional(why);
  };
  for (const auto& consumer : all_)
    if (consumer->reader()) consumer->reader()->review(verdict);
}

}  // namespace p2p::engine
