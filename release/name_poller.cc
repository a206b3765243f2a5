#include "release/name_poller.h"

#include <utility>

namespace p2p::release {
namespace {

constexpr Duration kStatusCheck = std::chrono::milliseconds(50);
constexpr Duration kMinSessionLife = std::chrono::seconds(5);

}  // namespace

NamePoller::NamePoller(net::Loop& loop, OpenSession open_session, SessionRequest request,
                       Duration timeout, PollerEvents events)
    : loop_(loop),
      open_(std::move(open_session)),
      request_(std::move(request)),
      timeout_(timeout),
      events_(std::move(events)),
      timer_(loop, [this] { check(); }) {
  open();
}

NamePoller::~NamePoller() { session_->stop(); }

void NamePoller::open() {
  SessionEvents events;
  events.on_record = [this](const SignedRecord& record, const ReleaseList& releases) {
    if (!request_.known || request_.known->rank() < record.rank()) request_.known = record;
    events_.on_record({record, releases});
  };
  events.on_rival = events.on_record;
  events.on_report = [this](ByteView sealed) {
    deadline_ = net::Loop::now() + timeout_;
    if (const auto report = HostReport::open(sealed, request_.link.secret))
      events_.on_report(*report);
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
  deadline_ = now + timeout_;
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
    return on_poll_end(*poll);
  }
  const Time now = net::Loop::now();
  const OwnerStatus status = session_->status();
  if (std::exchange(members_, status.members) < status.members) deadline_ = now + timeout_;
  const bool is_hopeless = status.all_responded && !status.problem.empty();
  if (now < deadline_ && !is_hopeless) return timer_.arm(now + kStatusCheck);
  misses_owners_ = true;
  on_poll_end(Error{ErrorCode::kUnreachable,
                    status.problem.empty()
                        ? "the trackers or members of " + request_.link.name + " stopped responding"
                        : status.problem});
}

}  // namespace p2p::release
