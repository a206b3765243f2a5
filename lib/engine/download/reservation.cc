#include "engine/download/reservation.h"

#include <algorithm>
#include <utility>

#include "content/zeros.h"
#include "engine/cache/evictor.h"

namespace p2p::engine {
namespace {

// After the cache refused space for read-ahead, it is not asked again for this long.
constexpr Duration kGrowthRetry = std::chrono::milliseconds(500);

// Whether its command was copying a blob from another command's target, which is gone. A blob is
// downloaded whole, however little of it is read. A repair has a consumer of its own for that.
bool has_lost_blob(const CacheEntry& entry, const Consumer& consumer) {
  if (!entry.record.is_blob() || entry.is_repairing) return false;
  return consumer.is_complete() && consumer.request.expects_full_store;
}

Consumers::Filter lacking_space(const CacheEntry& entry) {
  return [&entry](const Consumer& each) {
    return !each.has_space && (each.wants_files() || has_lost_blob(entry, each));
  };
}

Selection selection_of(const CacheEntry& entry, const Consumers& consumers,
                       const Consumers::Filter& filter) {
  Selection selection = consumers.selection(filter);
  selection.whole |= consumers.any(
      [&](const Consumer& each) { return has_lost_blob(entry, each) && filter(each); });
  return selection;
}

}  // namespace

Reservation::Reservation(Context& context, Evictor* evictor, EntryEditor& edit,
                         Consumers& consumers, Refuse refuse)
    : context_(context),
      evictor_(evictor),
      edit_(edit),
      consumers_(consumers),
      refuse_(std::move(refuse)) {
  for (const auto& consumer : consumers.all()) consumer->has_space = false;
}

Reservation::~Reservation() {
  edit_.set_reserved(0);
  edit_.set_reserved_for_reads(0);
}

void Reservation::on_manifest() {
  layout_ = entry_.manifest->layout();
  zeros_ = zero_chunks(*entry_.manifest);
  edit_.set_holes(bytes_of_chunks(layout_, zeros_));
}

void Reservation::update() {
  consumers_.apply_manifest(context_.cache != nullptr);
  if (evictor_ == nullptr || !consumers_.any(lacking_space(entry_))) return admit();
  if (std::exchange(is_admitting_, true)) return;
  const Selection wanted = selection_of(entry_, consumers_, &Consumer::is_active);
  evictor_->measure(missing_bytes(wanted), lifetime_.guard([this] {
    is_admitting_ = false;
    consumers_.apply_manifest(true);
    admit();
    consumers_.notify_change();
  }));
}

void Reservation::on_open() {
  edit_.set_stored(stored_bytes_of(consumers_.have()));
  // The exact need of a part is known only now.
  for (const auto& consumer : consumers_.all())
    if (consumer->chunks) consumer->has_space = false;
  consumers_.apply_manifest(context_.cache != nullptr);
  admit();
}

// After on_open, a part of the copy may be written already.
bool Reservation::fits_with_copy(const Consumer& consumer) const {
  std::optional<PlannedCopy> copy = consumer.request.planned_copy;
  if (!copy || consumer.is_open()) return true;

  const Selection selection = consumers_.selection(&Consumer::has_space);
  copy->may_link &= !entry_.manifest->archive && (selection.whole || selection.chunks.all());
  return evictor_->fits_with_copy(
      entry_, missing_bytes(selection), *copy,
      consumer.chunks ? stored_bytes_of(*consumer.chunks) : entry_.record.stored_bytes());
}

void Reservation::admit() {
  for (const auto& consumer : consumers_.all(lacking_space(entry_))) {
    consumer->has_space = true;
    if (evictor_ == nullptr) continue;
    // It has come too late to take the download over, and adds nothing to the store.
    const bool has_all_chunks = consumers_.is_readable() && consumers_.have().all();
    if (has_all_chunks && consumer->wants_only_copy()) continue;

    if (!fits_with_copy(*consumer)) {
      consumer->has_space = false;
      refuse_(*consumer, disk_full_error("no space on the store's disk for ", entry_.record.name,
                                         " and its copy"));
      continue;
    }

    const std::uint64_t bytes = bytes_for(selection_of(entry_, consumers_, &Consumer::has_space));
    const Status reserved = evictor_->reserve(edit_, bytes);
    if (reserved) continue;
    consumer->has_space = false;
    // A refused request leaves no pin, which would keep a mount from evicting chunks.
    const auto pins = [](const Consumer& each) { return each.request.pin; };
    if (consumer->has_pinned && consumers_.all(pins).size() == 1) {
      edit_.unpin(kOperator);
      edit_.save();
      refuse_(*consumer, reserved.error());
      continue;
    }
    // Readers of the same content may have filled the cache.
    const std::uint64_t spare = bytes_of_chunks(layout_, consumers_.evictable());
    const bool would_fit = spare > 0 && evictor_->reserve(edit_, bytes - std::min(bytes, spare));
    would_fit ? evict_chunks(reserved.error()) : refuse_(*consumer, reserved.error());
  }
  selection_ = selection_of(entry_, consumers_, &Consumer::is_admitted);
  edit_.set_reserved(std::min(entry_.reserved_bytes, bytes_for(selection_)));
}

// The size of the entry once the selection is stored.
std::uint64_t Reservation::bytes_for(const Selection& selection) const {
  if (selection.whole) return entry_.record.stored_bytes();
  if (selection.chunks.size() == 0) return entry_.partial_bytes;
  Bitfield chunks = selection.chunks;
  if (consumers_.is_readable()) unite(chunks, consumers_.have());
  return std::max(entry_.partial_bytes, stored_bytes_of(std::move(chunks)));
}

std::uint64_t Reservation::missing_bytes(const Selection& selection) const {
  return std::max(bytes_for(selection), entry_.partial_bytes) - entry_.partial_bytes;
}

std::uint64_t Reservation::stored_bytes_of(Bitfield chunks) const {
  return bytes_of_chunks(layout_, chunks -= zeros_);
}

std::size_t Reservation::fitting(std::size_t wanted) const {
  if (entry_.read_bytes >= entry_.record.stored_bytes()) return wanted;
  const std::uint64_t taken = bytes_for(selection_);
  return std::min<std::size_t>(wanted,
                               (std::max(entry_.read_bytes, taken) - taken) / layout_.chunk_bytes);
}

std::size_t Reservation::fit(const Reader::Need& need) {
  const std::size_t wanted = need.chunks.size();
  if (evictor_ == nullptr || wanted == 0) return wanted;
  const std::size_t fits = fitting(wanted);
  const bool is_stuck = need.is_blocked && fits == 0 && !is_evicting_;
  if (fits == wanted || next_growth_ == kNever || (!is_stuck && net::Loop::now() < next_growth_))
    return fits;
  next_growth_ = kNever;
  const std::uint64_t bytes = std::uint64_t{wanted} * layout_.chunk_bytes;
  evictor_->measure(missing_bytes(selection_) + bytes + evictor_->read_margin(entry_),
                    lifetime_.guard([this, wanted, bytes, is_blocked = need.is_blocked] {
                      const Status grown = evictor_->grow(edit_, bytes_for(selection_), bytes);
                      next_growth_ =
                          fitting(wanted) < wanted ? net::Loop::now() + kGrowthRetry : Time::min();
                      if (!grown && is_blocked && fitting(wanted) == 0)
                        return evict_chunks(grown.error());
                      consumers_.notify_need();
                    }));
  return fits;
}

// Posted, since the chunks may be our own, and evicting those destroys this download.
void Reservation::evict_chunks(const Error& no_space) {
  if (std::exchange(is_evicting_, true)) return;
  context_.loop.post(lifetime_.guard([this, no_space] {
    is_evicting_ = false;
    if (!evictor_->evict_chunks()) consumers_.fail_reads(no_space);
  }));
  consumers_.notify_change();
}

}  // namespace p2p::engine
