#include "engine/transfer_queries.h"

#include "engine/cache/cache.h"

namespace p2p::engine {

bool is_needed_by_peers(const Transfer& transfer) {
  const bool is_idle_part = transfer.step() == Step::kIdle && transfer.swarm() != nullptr;
  return (transfer.step() == Step::kServing || transfer.step() == Step::kServingPart ||
          is_idle_part) &&
         transfer.swarm()->session().core().is_needed();
}

// Looking does not count: at the start all entries do that, and a new fetch may need their space.
bool is_in_use(const Transfer& transfer) {
  if (transfer.consumers().any() || transfer.is_replica()) return true;

  const Step step = transfer.step();
  if (step == Step::kServing) return is_needed_by_peers(transfer);
  return step == Step::kChecking || step == Step::kFetching || step == Step::kSealing;
}

std::optional<FetchSample> sample_of(const Transfer& transfer) {
  if (transfer.step() == Step::kChecking || transfer.step() == Step::kSealing)
    return FetchSample{.is_local_work = true};
  const auto wants_data = [](const Consumer& each) { return each.demand != Demand::kManifest; };
  if (transfer.step() != Step::kFetching || transfer.swarm() == nullptr ||
      !transfer.consumers().any(wants_data))
    return std::nullopt;

  FetchSample sample = transfer.last_download()->sample();
  if (transfer.blob() != nullptr) transfer.blob()->describe(sample);
  return sample;
}

Activity activity_of(const Transfer& transfer) {
  if (transfer.step() == Step::kChecking) return Activity::kChecking;
  if (transfer.step() == Step::kFetching || transfer.step() == Step::kSealing)
    return transfer.swarm() != nullptr && !transfer.only_reopens_part() ? Activity::kFetching
                                                                        : Activity::kChecking;
  return transfer.swarm() != nullptr ? Activity::kServing : Activity::kIdle;
}

ContentReport report_of(const Context& context, const Transfer& transfer) {
  const CacheEntry& entry = transfer.entry();
  ContentReport report{entry.record, activity_of(transfer), entry.problem.text, entry.problem.kind};
  report.manifest = entry.manifest;
  report.bytes_older = transfer.older_bytes();
  report.has_unloaded_list = entry.unloaded.has_value();
  report.repairs = entry.repairs;
  report.is_repairing = entry.is_repairing;
  report.is_problem_over = !entry.is_complete() && !context.is_kept(entry.record) &&
                           !entry.is_unknown && !entry.is_unreadable;
  report.is_problem_over |= entry.has_damaged_target();  // the files are their user's to change
  report.counted_bytes = entry.counted_bytes();
  report.partial_bytes = entry.partial_bytes;
  if (context.cache)
    report.idle_seconds =
        context.cache->clock().idle_seconds(entry.record.used_at, net::Loop::now());
  report.in_use = is_in_use(transfer) || transfer.step() == Step::kLooking;
  report.is_replica = transfer.is_replica() || transfer.consumers().any([](const Consumer& each) {
    return each.request.is_replica;
  });
  if (transfer.swarm() != nullptr) report.peers = transfer.swarm()->session().core().neighbours();
  if (entry.has_damaged_target() && transfer.swarm() != nullptr)
    report.bytes_verified = bytes_of_chunks(entry.manifest->layout(),
                                            transfer.swarm()->session().core().swarm().have());
  else if (entry.is_complete())
    report.bytes_verified = entry.record.bytes;
  else if (transfer.consumers().have().size() > 0)  // else partial_bytes is an estimate
    report.bytes_verified = std::min(entry.partial_bytes, entry.record.bytes);
  if (const Download* const download = transfer.last_download()) {
    const FetchProgress progress = download->progress();
    report.bytes_older = progress.bytes_older;
    if (report.activity == Activity::kFetching) report.rate = progress.rate;
  }
  return report;
}

}  // namespace p2p::engine
