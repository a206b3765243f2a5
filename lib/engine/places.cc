#include "engine/places.h"

#include "engine/cache/cache.h"
#include "engine/cache/lost_targets.h"
#include "engine/transfer.h"
#include "net/log.h"
#include "os/state_file.h"

namespace p2p::engine {
namespace {

// False for a complete `--copy none`, which must not fill the store.
bool needs_download(const Consumer& consumer) {
  const auto& target = consumer.notes.remote_target;
  return consumer.is_waiting() || !target || !target->is_only_copy();
}

bool awaits_data_of_link(const Consumer& consumer) {
  return consumer.is_waiting() && std::holds_alternative<LinkSource>(consumer.request.source) &&
         consumer.demand != Demand::kManifest;
}

// A fetch or a mount that leaves its chunks in the store, unless the host has an only copy.
bool fills_store(const Consumer& consumer) {
  const bool is_fetch = consumer.notes.remote_target && !consumer.wants_only_copy();
  return consumer.wants_files() && (is_fetch || consumer.demand == Demand::kBackground);
}

}  // namespace

bool SeededPaths::use_spare_path(bool keeps_path) {
  const CacheEntry& entry = transfer.entry();
  if (entry.record.spare_paths.empty() || !context.cache) return false;
  steps.unhost();
  if (!entry.record.is_seeded()) context.cache->remove_data(entry);
  transfer.edit().use_spare_path(keeps_path);
  net::log_info("serving ", entry.title(), " from ", entry.record.source());
  transfer.edit().save();
  steps.look();
  return true;
}

void SeededPaths::return_to_path() {
  if (transfer.step() == Step::kIdle && !transfer.entry().is_complete() &&
      !context.is_kept(transfer.entry().record) && !transfer.consumers().any())
    use_spare_path();
}

bool SeededPaths::fail_over(const Error& why) {
  if (transfer.entry().record.spare_paths.empty() || why.cause == Cause::kOutOfResources)
    return false;
  // All paths may be unreadable.
  return (proves_loss(why) || ++failovers_ <= kMaxRepairs) && use_spare_path(!proves_loss(why));
}

bool SeededPaths::leave(const Error& why) {
  if (fail_over(why)) return true;
  // A replica of a running `seed --copies` must let that command report the change.
  const auto fetches = transfer.consumers().all([&](const Consumer& each) {
    return awaits_data_of_link(each) &&
           !(each.request.is_replica && transfer.entry().record.is_transient);
  });
  if (!context.is_daemon || fetches.empty()) return false;
  steps.unhost();
  transfer.edit().leave_place();
  for (const auto& fetch : fetches) {
    fetch->warn(why.message + "; fetching the content from peers");
    choice.adopt(fetch->request);
  }
  transfer.edit().save();
  steps.look();
  return true;
}

bool OnlyCopies::needs_store() const {
  // Nobody has asked for an updated target to be the only copy. But a fetch of a part must not take
  // the other chunks away from a mount.
  const Consumers& consumers = transfer.consumers();
  if (transfer.entry().record.has_updated_target() && consumers.any(fills_store) &&
      (consumers.selection(fills_store).whole || !consumers.selection().on_read))
    return true;

  return context.is_kept(transfer.entry().record) || consumers.any([](const Consumer& each) {
    const Request& request = each.request;
    const bool is_store_only = each.has_handle() && each.is_waiting() &&
                               each.demand == Demand::kNow && !request.accepts_only_copy;
    return request.is_replica || request.detach || is_store_only;
  });
}

bool OnlyCopies::accepts_updated_target() const {
  const CacheEntry& entry = transfer.entry();
  const Consumers& consumers = transfer.consumers();
  if (entry.is_unknown || entry.is_repairing || entry.has_damaged) return false;
  if (needs_store() || !entry.record.spare_paths.empty()) return false;
  if (consumers.any(&Consumer::wants_files)) return false;
  if (entry.record.has_updated_target() || entry.has_damaged_target()) return true;

  // The store may be about to have it all.
  const bool has_all_chunks = consumers.is_readable() && consumers.have().all();
  const bool is_examined = transfer.step() == Step::kChecking || transfer.step() == Step::kSealing;
  return !entry.is_complete() && !has_all_chunks && !is_examined;
}

std::shared_ptr<Consumer> OnlyCopies::next_recipient() const {
  const auto all = transfer.consumers().all(&Consumer::wants_only_copy);
  return all.empty() || needs_store() || transfer.entry().is_repairing ? nullptr : all.front();
}

std::shared_ptr<Consumer> OnlyCopies::offering_recipient() {
  const CacheEntry& entry = transfer.entry();
  if (!context.cache || needs_store() || entry.is_repairing) return nullptr;
  // A download that has begun in the store goes on there.
  const bool is_for_store =
      entry.partial_bytes > 0 || context.lost_targets->contains(entry.record.content);

  for (const auto& consumer : transfer.consumers().all()) {
    const bool is_update = !consumer->notes.chunk_ranges.empty();
    if ((is_for_store && !is_update) || !consumer->may_read(entry.record)) continue;
    if (!consumer->offers_target_for(*entry.manifest, entry.record.is_restricted())) continue;
    consumer->make_only_copy();
    return consumer;
  }
  return nullptr;
}

bool OnlyCopies::takes_over(const Consumer& consumer) const {
  const Download* const download = transfer.last_download();
  if (download == nullptr || download->recipient() || next_recipient().get() != &consumer)
    return false;

  return !transfer.consumers().selection(&Consumer::has_space).whole;
}

void OnlyCopies::on_part_placed() {
  const auto recipient = transfer.last_download()->recipient();
  recipient->complete({});
  recipient->chunks.reset();  // the next download must not fetch them into the store
  steps.unhost();

  const bool is_needed = transfer.consumers().any(needs_download);
  transfer.edit().set_transient(!is_needed && transfer.entry().record.spare_paths.empty());
  transfer.edit().save();
  is_needed ? steps.download(false) : steps.remove_if_disposable();
}

Consumers::Filter OnlyCopies::needs_data() const {
  return [is_updated = transfer.entry().record.has_updated_target(),
          moves = needs_store()](const Consumer& each) {
    if (is_updated && each.notes.remote_target) return needs_download(each);
    // `p2p verify` must report the damage, and not hide it behind a second copy.
    const bool is_fetch = each.notes.remote_target && each.is_waiting();
    if (std::holds_alternative<StoredSource>(each.request.source) && !moves) return is_fetch;
    return needs_download(each);
  };
}

// A command that was copying from the target starts over, so that the store stays out of it.
void OnlyCopies::fail_others(const Error& why, const Consumers::Filter& goes_on) {
  const Download* const download = transfer.last_download();
  const Consumer* const recipient = download != nullptr ? download->recipient().get() : nullptr;
  transfer.consumers().fail(why.on(Side::kStore), [&](const Consumer& each) {
    return !goes_on(each) && &each != recipient;
  });
}

bool OnlyCopies::keep_rest(const Error& why) {
  const Consumers::Filter goes_on = needs_data();
  if (transfer.entry().record.has_updated_target() || transfer.consumers().any(goes_on))
    return false;
  fail_others(why, goes_on);
  return true;
}

void OnlyCopies::lose(const std::string& why) {
  const CacheEntry& entry = transfer.entry();
  if (entry.record.bytes > large_bytes() || entry.listed_entries() > kLargeFiles)
    context.lost_targets->add(entry.record.content);
  leave(why);
}

void OnlyCopies::leave(const std::string& why) {
  const EntryRecord& record = transfer.entry().record;
  Consumers& consumers = transfer.consumers();
  net::log_info("no longer serving ", record.title(), " from ", record.target()->path, ": ", why);
  const bool is_given_up = record.has_updated_target() && !needs_store();
  const Consumers::Filter goes_on = needs_data();
  fail_others(corrupt_error(why), goes_on);
  steps.unhost();
  transfer.edit().leave_place();
  if (is_given_up) transfer.edit().forget_former_target();

  for (const auto& consumer : consumers.all(goes_on))
    choice.adopt(consumer->request, consumer->blob);

  const bool is_needed = consumers.any(goes_on);
  const bool has_part = transfer.entry().partial_bytes > 0;
  transfer.edit().set_transient(!is_needed && !has_part && record.spare_paths.empty());
  transfer.edit().save();
  if (is_needed) return steps.download(false);
  has_part ? steps.serve_part() : steps.remove_if_disposable();
}

bool OnlyCopies::return_to_target() {
  const CacheEntry& entry = transfer.entry();
  if (!entry.former_target || context.is_kept(entry.record) || context.is_stopping()) return false;
  if (!entry.former_target->is_updated) {
    context.cache->remove_data(entry);
    transfer.edit().set_stored(0);
  }
  transfer.edit().use_target(*entry.former_target);
  transfer.edit().save();
  steps.look();
  return true;
}

}  // namespace p2p::engine
