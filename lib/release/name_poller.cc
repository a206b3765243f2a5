#include "release/name_poller.h"

#include <utility>

#include "release/publication.h"

namespace p2p::release {
namespace {

constexpr Duration kStatusCheck = std::chrono::milliseconds(50);
constexpr Duration kMinSessionLife = std::chrono::seconds(5);

}  // namespace

NamePoller::NamePoller(net::Loop& loop, OpenSession open_session, SessionRequest request,
                       Timeouts timeouts, PollerEvents events)
    : loop_(loop),
      open_(std::move(open_session)),
      request_(std::move(request)),
      timeouts_(timeouts),
      events_(std::move(events)),
      timer_(loop, [this] { check(); }) {
  open();
}

NamePoller::~NamePoller() { session_->stop(); }

void NamePoller::open() {
  SessionEvents events;
  events.on_record = [this](const VerifiedRecord& heard) {
    if (!known() || known()->rank() < heard.record.rank()) request_.known = heard.record;
    events_.on_record(heard);
  };
  events.on_report = [this](ByteView sealed, const ReportLease& lease) {
    deadline_ = net::Loop::now() + timeouts_.response;
    if (const auto report = HostReport::open(sealed, request_.link.secret))
      events_.on_report(*report, lease);
  };
  // A session's own events must not destroy it.
  events.on_reports_end = [this](const OwnersPoll& poll) {
    ended_ = poll;
    timer_.arm(net::Loop::now());
  };
  if (session_) session_->stop();
  session_ = open_(loop_, request_, std::move(events));
  opened_at_ = net::Loop::now();
  members_ = 0;
}

void NamePoller::poll(FleetView::Scope scope) {
  const Time now = net::Loop::now();
  if (misses_owners_ && now - opened_at_ > kMinSessionLife) open();
  deadline_ = now + timeouts_.response;
  session_->request_reports(scope);
  timer_.arm(now + kStatusCheck);
}

void NamePoller::publish(const SignedRecord& record) {
  request_.known = record;
  session_->publish(record);
}

void NamePoller::check() {
  const auto on_poll_end = events_.on_poll_end;
  if (const auto poll = std::exchange(ended_, std::nullopt)) {
    misses_owners_ = !poll->is_complete;
    was_accepted_ = true;
    return on_poll_end(*poll);
  }
  const Time now = net::Loop::now();
  const OwnerStatus status = session_->status();
  if (std::exchange(members_, status.members) < status.members)
    deadline_ = now + timeouts_.response;
  const bool is_refused = status.all_refused && !was_accepted_;
  const bool is_hopeless = (status.all_responded && !status.problem.empty()) ||
                           (is_refused && now - opened_at_ >= timeouts_.refusal);
  if (now < deadline_ && !is_hopeless) return timer_.arm(now + kStatusCheck);
  misses_owners_ = true;
  on_poll_end(Error{is_refused ? ErrorCode::kRefused : ErrorCode::kUnreachable,
                    status.problem.empty()
                        ? "the trackers or members of " + request_.link.name + " stopped responding"
                        : status.problem});
}

RolloutWatch::RolloutWatch(net::Loop& loop, OpenSession open, const NameLink& link,
                           const VerifiedRecord& record, const Release& release, Duration interval,
                           std::function<void(const RolloutProgress&)> on_progress)
    : interval_(interval),
      on_progress_(std::move(on_progress)),
      observer_(record.releases, release, net::Loop::now()),
      health_("the lookup of " + link.name),
      poller_(loop, std::move(open), {link, record.record}, {kMaxPollGap},
              {[this](const VerifiedRecord& heard) {
                 if (heard.record == poller_.known()) observer_.on_releases(heard.releases);
               },
               [this](const HostReport& report, const ReportLease& lease) {
                 observer_.on_report(report, net::Loop::now(), lease);
               },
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
