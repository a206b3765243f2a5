#include "engine/download/destination.h"

#include "content/zeros.h"
#include "engine/cache/cache.h"

namespace p2p::engine {
namespace {

constexpr Duration kTargetTimeout = std::chrono::seconds(10);

// Whether its command was copying a blob from another command's target, which is gone. A blob is
// downloaded whole, however little of it is read. A repair has a consumer of its own for that.
bool has_lost_blob(const CacheEntry& entry, const Consumer& consumer) {
  if (!entry.record.is_blob() || entry.is_repairing) return false;
  return consumer.is_complete() && consumer.notes.expects_full_store;
}

OpenStore opener_of(const Consumer& recipient) {
  return [target = recipient.notes.remote_target, id = recipient.content,
          part = recipient.request.part_of_content()](const auto& manifest, StoreOptions options) {
    if (!part.empty()) options.part = part;
    return target->open(manifest, id, options);
  };
}

class OnlyCopyDestination final : public Destination {
 public:
  OnlyCopyDestination(const DownloadParts& parts, const std::shared_ptr<Consumer>& consumer)
      : Destination(parts, Kind::kOnlyCopy, opener_of(*consumer), consumer) {}

  // Only now, since the target might have been refused.
  void on_open(const DownloadStore&) override {
    if (entry.partial_bytes > 0) context.cache->remove_data(entry);
  }

  // A suspended command must not hold other requests back. It copies from the store afterwards.
  void tick(bool is_blocked, Time now) override {
    if (!is_blocked) unblocked_at_ = now;
    if (now - unblocked_at_ < kTargetTimeout || !recipient->wants_only_copy()) return;
    if (consumers.all().size() == 1) return;

    consumers.notify_change();
    context.loop.post(
        [target = std::exchange(recipient->notes.remote_target, nullptr)] { target->revoke(); });
  }

  bool needs_restart() const override {
    return !recipient->is_active() || !recipient->notes.remote_target;
  }

 private:
  Time unblocked_at_ = net::Loop::now();
};

class InPlaceDestination final : public Destination {
 public:
  using Destination::Destination;

  void on_open(const DownloadStore& store) override {
    if (const Part* const part = store.part())
      for (const auto& consumer : consumers.all()) consumer->part = *part;
  }
};

}  // namespace

Destination::Destination(const DownloadParts& parts, Kind its_kind, OpenStore its_opener,
                         std::shared_ptr<Consumer> its_recipient)
    : DownloadParts(parts),
      kind(its_kind),
      opener(std::move(its_opener)),
      recipient(std::move(its_recipient)) {
  for (const auto& consumer : consumers.all()) consumer->has_space = false;
}

void Destination::on_manifest() {
  layout_ = entry.manifest->layout();
  zeros_ = zero_chunks(*entry.manifest);
  edit.set_holes(bytes_of_chunks(layout_, zeros_));
}

void Destination::on_transfer() {
  edit.set_stored(stored_bytes_of(consumers.have()));
  // The exact need of a part is known only now.
  for (const auto& consumer : consumers.all())
    if (consumer->chunks) consumer->has_space = false;
  admit();
}

void Destination::admit() {
  consumers.apply_manifest(context.cache != nullptr);
  for (const auto& consumer : consumers.all(lacking_space())) {
    consumer->has_space = true;
    reserve(*consumer);
  }

  selection_ = selection_of(&Consumer::is_admitted);
  edit.set_reserved(std::min(entry.reserved_bytes, bytes_for(selection_)));
}

bool Destination::is_on_demand() const {
  return !selection_.whole && (selected_.size() == 0 || selection_.chunks.size() == 0);
}

Consumers::Filter Destination::lacking_space() const {
  return [this](const Consumer& each) {
    return !each.has_space && (each.wants_files() || has_lost_blob(entry, each));
  };
}

Selection Destination::selection_of(const Consumers::Filter& filter) const {
  Selection selection = consumers.selection(filter);
  selection.whole |= consumers.any(
      [&](const Consumer& each) { return has_lost_blob(entry, each) && filter(each); });
  return selection;
}

// The size of the entry once the selection is stored.
std::uint64_t Destination::bytes_for(const Selection& selection) const {
  if (selection.whole) return entry.record.stored_bytes();
  if (selection.chunks.size() == 0) return entry.partial_bytes;
  Bitfield chunks = selection.chunks;
  if (consumers.is_readable()) unite(chunks, consumers.have());
  return std::max(entry.partial_bytes, stored_bytes_of(std::move(chunks)));
}

std::uint64_t Destination::missing_bytes(const Selection& selection) const {
  return std::max(bytes_for(selection), entry.partial_bytes) - entry.partial_bytes;
}

std::uint64_t Destination::stored_bytes_of(Bitfield chunks) const {
  return bytes_of_chunks(layout_, chunks -= zeros_);
}

std::unique_ptr<Destination> choose_destination(const DownloadParts& parts, OpenStore opener,
                                                std::shared_ptr<Consumer> recipient) {
  if (recipient) return std::make_unique<OnlyCopyDestination>(parts, recipient);
  if (parts.context.cache) return cache_destination(parts, std::move(opener));
  return std::make_unique<InPlaceDestination>(parts, Destination::Kind::kInPlace,
                                              std::move(opener));
}

}  // namespace p2p::engine
