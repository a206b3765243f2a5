#include "peer/scheduler.h"

#include "peer/budget.h"

namespace p2p::peer {

namespace {

// Enough flows to keep an uplink busy while some receivers pause. Stalled sends are timed out by
// their UploadQueue.
constexpr Budget::Config kUploadBudget{12, 3, Duration::max()};
// Larger, since many requests wait at their senders, which need a choice to follow their own order.
constexpr Budget::Config kRequestBudget{32, 8, std::chrono::milliseconds(300)};

}  // namespace

Scheduler::Scheduler(const Tuning& tuning)
    : tuning_(tuning),
      uploads_(std::make_unique<Budget>(kUploadBudget, tuning_)),
      requests_(std::make_unique<Budget>(kRequestBudget, tuning_)) {}

Scheduler::~Scheduler() = default;

std::optional<SwarmTag> Scheduler::poll_woken(Time now) {
  const auto tag = uploads_->poll_woken(now);
  return tag ? tag : requests_->poll_woken(now);
}

}  // namespace p2p::peer
