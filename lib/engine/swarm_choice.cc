#include "engine/swarm_choice.h"

#include "engine/access.h"
#include "engine/cache/cache.h"
#include "engine/transfer.h"

namespace p2p::engine {
namespace {

bool lacks_keys(const std::shared_ptr<const FileIndex>& index) {
  return !index ||
         std::ranges::all_of(*index, [](const IndexedFile& each) { return each.key == Digest(); });
}

// Whether no consumer depends on the transfer's present swarm.
bool is_swarm_unused(Step step, const Consumers& consumers) {
  if (step == Step::kServingPart) return !consumers.any();
  if (step == Step::kLooking) return !consumers.any(&Consumer::is_open);
  return step == Step::kIdle;
}

}  // namespace

bool SwarmChoice::adopt(const Request& request, const std::optional<BlobSource>& blob) {
  const CacheEntry& entry = transfer_.entry();
  const Consumers& consumers = transfer_.consumers();
  const Step step = transfer_.step();
  EntryRecord record = entry.record;
  if (blob) {
    if (transfer_.swarm() == nullptr) set_access(record, *blob, context_.network);
    transfer_.edit().set_access(record);
    // The files of a replica, and those that version 0.2 has stored, have no keys yet.
    const bool can_index = blob->ids && step == Step::kServing && context_.cache && blob->folder;
    if (can_index && lacks_keys(context_.cache->files().index_of(record.content)))
      context_.cache->index(entry, blob->ids);
    transfer_.edit().describe(*blob, transfer_.swarm() != nullptr);
  }
  if (entry.is_complete() && step != Step::kIdle) return false;

  if (const auto* const link = request.link()) {
    if (is_swarm_unused(step, consumers) ||
        (!is_same_swarm(record, *link, context_.network) && may_change_swarm())) {
      set_access(record, *link, context_.network);
      record.trackers = record.seeders = record.members = {};
    }
    if (!is_same_swarm(record, *link, context_.network)) return false;
    add_addresses(record.trackers, link->trackers);
    add_addresses(record.seeders, link->seeders);
    add_addresses(record.members, link->members);
  }
  add_addresses(record.trackers, request.trackers);
  const bool is_new_swarm = !is_same_swarm(record, entry.record);
  has_untried_addresses_ |= !record.is_blob() && (record.trackers != entry.record.trackers ||
                                                  record.seeders != entry.record.seeders);
  transfer_.edit().set_access(record);
  return !record.is_blob() && (is_new_swarm || needs_other_addresses());
}

bool SwarmChoice::needs_other_addresses() const {
  const Download* const download = transfer_.last_download();
  return has_untried_addresses_ && download != nullptr && !download->is_hopeful();
}

// A content that was seeded again, or closed, has a new secret, and its old link must not block
// the new one. So a download without a source uses the link of the newest request. A fetch by the
// current link first gets the time to find its peers.
bool SwarmChoice::may_change_swarm() const {
  const EntryRecord& record = transfer_.entry().record;
  const Consumers& consumers = transfer_.consumers();
  if (record.is_blob() || !record.has_link_secret || transfer_.step() != Step::kFetching)
    return false;
  const Download& download = *transfer_.last_download();
  if (download.is_hopeful() || (consumers.is_readable() && consumers.have().all())) return false;
  return !consumers.any([&](const Consumer& each) {
    const auto* const link = each.request.link();
    if (link == nullptr) return !each.is_passive();
    return each.has_handle() && each.demand == Demand::kNow &&
           download.time_without_source() < kRefusedTimeout &&
           is_same_swarm(record, *link, context_.network);
  });
}

// Requests may bring different links of one content, as after `p2p rm` and a new seed. A download
// that finds no peer tries the link of the latest request.
bool SwarmChoice::follow_requests() {
  if (transfer_.step() == Step::kFetching && needs_other_addresses()) return true;
  if (!may_change_swarm()) return false;
  const auto by_link = transfer_.consumers().all(
      [](const Consumer& each) { return std::holds_alternative<LinkSource>(each.request.source); });
  return !by_link.empty() && adopt(by_link.back()->request);
}

}  // namespace p2p::engine
