#include "engine/cache/scrubber.h"

#include <sys/syscall.h>
#include <unistd.h>

#include <thread>

#include "engine/cache/cache.h"
#include "engine/stored_list.h"
#include "net/log.h"
#include "origin/retry.h"
#include "storage/scan/scan.h"

namespace p2p::engine {
namespace {

constexpr Duration kScrubRetry = std::chrono::minutes(1);
// The search for due contents visits all, so a larger store is searched less often.
constexpr Duration kSearchPausePerEntry = std::chrono::milliseconds(10);

// From ioprio_set(2). Some versions of <linux/ioprio.h> are not valid C++.
constexpr int kIoprioWhoProcess = 1;
constexpr int kIoprioIdle = 3 << 13;

Status scrub(const StoredList& list, const std::filesystem::path& path,
             const std::stop_token& stop) {
  // This affects only the calling thread, and those that it starts. Some I/O schedulers ignore it.
  syscall(SYS_ioprio_set, kIoprioWhoProcess, 0, kIoprioIdle);
  const auto pace = [&, began = net::Loop::now()](std::uint64_t done, std::uint64_t) {
    const Time due = began + from_seconds(static_cast<double>(done) / kScrubBytesPerSecond);
    origin::pause_for(due - net::Loop::now(), stop);
  };
  P2P_ASSIGN(const auto manifest, list.manifest());
  P2P_TRY(open_checked_source(manifest, path, {1, pace, stop}));
  return {};
}

}  // namespace

void Scrubber::tick(std::int64_t interval_seconds) {
  interval_seconds_ = interval_seconds;
  const Time now = net::Loop::now();
  if (interval_seconds == 0 || now < next_ || context_.is_stopping()) return;
  const std::int64_t clock = *context_.store_time();
  // A time ahead of the clock, which loses its last minutes in a crash, has an unknown age.
  const auto is_due = [&](std::int64_t at) { return at <= clock - interval_seconds || at > clock; };
  const auto needs_scrub = [&](const Transfer& transfer) {
    const EntryRecord& record = transfer.entry().record;
    return is_due(record.verified_at) && !record.is_seeded() && context_.is_kept(record) &&
           transfer.step() == Step::kServing;
  };

  if (due_.empty() && now >= next_search_) {
    next_search_ = now + kSearchPausePerEntry * std::ssize(contents_.all());
    for (const auto& [id, transfer] : contents_.all())
      if (needs_scrub(*transfer)) due_.emplace(transfer->entry().record.verified_at, id);
  }

  const CacheEntry* oldest = nullptr;
  while (oldest == nullptr && !due_.empty()) {
    const Transfer* const transfer = contents_.get(due_.extract(due_.begin()).value().second);
    if (transfer != nullptr && needs_scrub(*transfer)) oldest = &transfer->entry();
  }
  if (oldest == nullptr) return;
  next_ = kNever;
  const auto job = [list = StoredList(context_.cache.get(), *oldest),
                    path = context_.cache->data_of(oldest->record), stop = stop_.get_token(),
                    loop_thread = std::this_thread::get_id()] {
    // Without a thread to spare, a DiskThread runs the job in place.
    return std::this_thread::get_id() != loop_thread
               ? scrub(list, path, stop)
               : io_error(Cause::kOutOfResources, "no thread is available");
  };
  run_job(thread_, job,
          lifetime_.guard(std::bind_front(&Scrubber::on_scrubbed, this, oldest->record.content)));
}

void Scrubber::on_scrubbed(const ContentId& id, const Status& outcome) {
  next_ = net::Loop::now();
  if (!outcome && outcome.error().cause == Cause::kOutOfResources) {
    next_ += kScrubRetry;
    return;
  }
  if (Transfer* const transfer = contents_.get(id);
      transfer != nullptr && !transfer->entry().record.is_seeded()) {
    transfer->edit().mark_verified(*context_.store_time());
    if (!outcome) {
      net::log_warn("scrubbing ", transfer->entry().title(), " failed: ", outcome.error().message);
      transfer->verify();
    }
  }
  tick(interval_seconds_);
}

}  // namespace p2p::engine
