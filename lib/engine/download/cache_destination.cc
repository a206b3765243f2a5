#include "engine/cache/evictor.h"
#include "engine/download/download.h"

namespace p2p::engine {
namespace {

// After the cache refused space for read-ahead, it is not asked again for this long.
constexpr Duration kGrowthRetry = std::chrono::milliseconds(500);

class CacheDestination final : public Destination {
 public:
  using Destination::Destination;
  ~CacheDestination() override {
    edit.set_reserved(0);
    edit.set_reserved_for_reads(0);
  }

  void update() override {
    consumers.apply_manifest(true);
    if (!consumers.any(lacking_space())) return admit();
    if (std::exchange(is_measuring_, true)) return;
    evictor_.measure(missing_bytes(selection_of(&Consumer::is_active)), lifetime_.guard([this] {
      is_measuring_ = false;
      admit();
      consumers.notify_change();
    }));
  }

  bool is_measuring() const override { return is_measuring_; }

  void prepare(StoreOptions& options) override {
    if (!selection().whole && !selection().on_read) {
      selected_ = Bitfield(layout_.chunk_count());
      selected_ |= selection().chunks;
    }
    if (!selected_.all()) options.selected = selected_;
    // The rest stays in the target, and has no space reserved.
    if (entry.former_target && entry.former_target->is_updated && !selection().whole)
      options.salvage_only = selection().chunks;
    options.checks_space = false;
  }

  bool needs_restart() const override {
    if (selected_.size() == 0 || !download.lacks_chunks()) return false;
    if (selection().whole || selection().on_read) return true;

    Bitfield covered = selected_;
    unite(covered, consumers.have());
    return selection().chunks.size() > 0 && selection().chunks.has_any_not_in(covered);
  }

  std::size_t fit(const Reader::Need& need) override {
    const std::size_t wanted = need.chunks.size();
    const std::size_t fits = fitting(wanted);
    const bool is_stuck = need.is_blocked && fits == 0 && !is_evicting_;
    if (fits == wanted || next_growth_ == kNever || (!is_stuck && net::Loop::now() < next_growth_))
      return fits;

    next_growth_ = kNever;
    const std::uint64_t bytes = std::uint64_t{wanted} * layout_.chunk_bytes;
    const auto grow = [this, wanted, bytes, is_blocked = need.is_blocked] {
      const Status grown = evictor_.grow(edit, bytes_for(selection()), bytes);
      next_growth_ = fitting(wanted) < wanted ? net::Loop::now() + kGrowthRetry : Time::min();
      if (!grown && is_blocked && fitting(wanted) == 0) return evict_chunks(grown.error());
      consumers.notify_need();
    };
    evictor_.measure(missing_bytes(selection()) + bytes + evictor_.read_margin(entry),
                     lifetime_.guard(grow));
    return fits;
  }

 private:
  void reserve(Consumer& consumer) override {
    // It has come too late to take the download over, and adds nothing to the store.
    if (consumers.is_readable() && consumers.have().all() && consumer.wants_only_copy()) return;

    if (!fits_with_copy(consumer)) {
      consumer.has_space = false;
      return download.give_up(consumer, disk_full_error("no space on the store's disk for ",
                                                        entry.record.name, " and its copy"));
    }

    const std::uint64_t bytes = bytes_for(selection_of(&Consumer::has_space));
    const Status reserved = evictor_.reserve(edit, bytes);
    if (reserved) return;
    consumer.has_space = false;
    // A refused request leaves no pin, which would keep a mount from evicting chunks.
    const auto pins = [](const Consumer& each) { return each.pins; };
    if (consumer.has_pinned && consumers.all(pins).size() == 1) {
      edit.unpin(kOperator);
      edit.save();
      return download.give_up(consumer, reserved.error());
    }
    // Readers of the same content may have filled the cache.
    const std::uint64_t spare = bytes_of_chunks(layout_, consumers.evictable());
    const bool would_fit = spare > 0 && evictor_.reserve(edit, bytes - std::min(bytes, spare));
    would_fit ? evict_chunks(reserved.error()) : download.give_up(consumer, reserved.error());
  }

  // After on_open, a part of the copy may be written already.
  bool fits_with_copy(const Consumer& consumer) const {
    std::optional<PlannedCopy> copy = consumer.notes.planned_copy;
    if (!copy || consumer.is_open()) return true;

    const Selection admitted = consumers.selection(&Consumer::has_space);
    copy->may_link &= !entry.manifest->archive && (admitted.whole || admitted.chunks.all());
    return evictor_.fits_with_copy(
        entry, missing_bytes(admitted), *copy,
        consumer.chunks ? stored_bytes_of(*consumer.chunks) : entry.record.stored_bytes());
  }

  std::size_t fitting(std::size_t wanted) const {
    if (entry.read_bytes >= entry.record.stored_bytes()) return wanted;
    const std::uint64_t taken = bytes_for(selection());
    return std::min<std::size_t>(wanted,
                                 (std::max(entry.read_bytes, taken) - taken) / layout_.chunk_bytes);
  }

  // Posted, since the chunks may be our own, and evicting those destroys this download.
  void evict_chunks(const Error& no_space) {
    if (std::exchange(is_evicting_, true)) return;
    context.loop.post(lifetime_.guard([this, no_space] {
      is_evicting_ = false;
      if (!evictor_.evict_chunks()) consumers.fail_reads(no_space);
    }));
    consumers.notify_change();
  }

  Evictor& evictor_ = *context.evictor;
  bool is_measuring_ = false, is_evicting_ = false;
  Time next_growth_ = Time::min();  // kNever while the disk is measured for it
  net::Lifetime lifetime_;
};

}  // namespace

std::unique_ptr<Destination> cache_destination(const DownloadParts& parts, OpenStore opener) {
  return std::make_unique<CacheDestination>(parts, Destination::Kind::kCache, std::move(opener));
}

}  // namespace p2p::engine
