#include "release/rollout_watch.h"

#include <utility>

#include "release/publication.h"

namespace p2p::release {
namespace {

constexpr Duration kWatchPollTimeout = std::chrono::seconds(5);

}  // namespace

RolloutWatch::RolloutWatch(net::Loop& loop, OpenSession open, const NameLink& link,
                           const VerifiedRecord& record, const Release& release, Duration interval,
                           std::function<void(const RolloutProgress&)> on_progress)
    : interval_(interval),
      on_progress_(std::move(on_progress)),
      observer_(record.releases, release, net::Loop::now()),
      health_("the lookup of " + link.name),
      poller_(loop, std::move(open), {link, record.record}, kWatchPollTimeout,
              {[this](const VerifiedRecord& heard) {
                 if (heard.record == poller_.known())
                   observer_.on_releases(heard.releases, net::Loop::now());
               },
               [this](const HostReport& report) { observer_.on_report(report, net::Loop::now()); },
               [this](const Result<OwnersPoll>& poll) { on_poll_end(poll); }}),
      timer_(loop, [this] { poller_.poll(FleetView::Scope::kAll); }) {
  timer_.arm(net::Loop::now());
}

void RolloutWatch::on_poll_end(const Result<OwnersPoll>& poll) {
  const Time now = net::Loop::now();
  timer_.arm(now + full_poll_interval(observer_.fleet(), interval_));
  if (!poll) return health_.on_failure(poll.error().message, now);
  health_.on_success(now);
  const auto on_progress = on_progress_;
  on_progress(observer_.on_poll_end(*poll, now, unix_time()));
}

}  // namespace p2p::release
