#include "engine/attempts/driver.h"

#include <algorithm>
#include <utility>

#include "engine/attempts/replayed_reads.h"
#include "net/log.h"
#include "origin/document.h"
#include "origin/url.h"

namespace p2p::engine {
namespace {

constexpr Duration kReconnectInterval = std::chrono::milliseconds(200);
// Each attempt of a mount whose credentials are refused is a request to its bucket.
constexpr Duration kRefusalPause = std::chrono::seconds(5);
// A download that could go on without its lost agent waits no longer, whatever its timeout.
constexpr Duration kMaxAgentWait = std::chrono::seconds(30);
// The pause before an unreachable origin is retried grows by a second, up to this.
constexpr Duration kLongestOriginPause = std::chrono::seconds(10);

const char* bypass_reason(const Error& why) {
  if (is_store_full(why)) return "its store has no space for this content";
  if (why.code == ErrorCode::kLimit) return "it has reached a limit";
  if (is_copy_lost(why)) return "it cannot read its copy";
  return why.side == Side::kAgent ? "it does not respond" : "it cannot reach the source";
}

// The exit code of an interruption would tell a scheduler that a person has cancelled the command.
Error as_lost_agent(const Error& why) {
  if (why.code != ErrorCode::kInterrupted || why.side != Side::kAgent) return why;
  return unreachable_error(Cause::kConnectionLost, why.message, "; run the same command again")
      .on(Side::kAgent);
}

}  // namespace

AttemptDriver::AttemptDriver(net::Loop& loop, Routes routes, Request request, Events events)
    : ProxyHandle(loop, std::move(request), std::move(events)),
      routes_(std::move(routes)),
      retry_key_(get_u64(Secret::random().view().data()) | 1),
      reads_(std::make_shared<ReplayedReads>()) {
  open();
}

AttemptDriver::~AttemptDriver() { reads_->close(); }

std::shared_ptr<ByteSource> AttemptDriver::bytes() {
  return is_durable() || !inner_ ? reads_ : inner_->bytes();
}

void AttemptDriver::interrupt() {
  is_interrupted_ = true;
  inner_ && !is_durable() ? inner_->interrupt() : ProxyHandle::interrupt();
}

// ---- the situation ----

// Once a download is complete, its content stands for the URL, since by the time of a reconnect the
// server may have another file.
const UrlSource* AttemptDriver::pending_url() const {
  const UrlSource* const url = request_.url();
  return url != nullptr && (url->sha256 || progress_ != Progress::kComplete) ? url : nullptr;
}

Route AttemptDriver::first_route() const {
  if (!routes_.agent) return Route::kOwnProcess;
  return request_.target && request_.target->copy == CopyMode::kNone ? Route::kOnlyCopy
                                                                     : Route::kStore;
}

Time AttemptDriver::deadline_from(Time start) const {
  return request_.timeout > Duration::zero() ? start + request_.timeout : kNever;
}

bool AttemptDriver::may_list_again() const {
  if (pending_url() == nullptr || request_.demand != Demand::kNow) return false;
  return !request_.reads && !request_.detach;
}

Attempt AttemptDriver::situation() const {
  const Time now = net::Loop::now();
  const UrlSource* const url = pending_url();
  Attempt attempt{.route = route_,
                  .progress = reads_->was_used() ? std::max(progress_, Progress::kRead) : progress_,
                  .fallbacks = routes_.fallbacks,
                  .is_url = url != nullptr,
                  .is_demanded_now = request_.demand == Demand::kNow,
                  .shares_disk = routes_.shares_disk,
                  .has_other_access = routes_.has_other_access,
                  .is_reconnecting = loss_.has_value(),
                  .may_repeat = repeats_ < kMaxRepeats};
  attempt.fallbacks.lists_again = may_list_again();

  if (loss_) {
    const bool has_last_resort =
        route_ == Route::kSkippedStore && routes_.fallbacks.bypass != Bypass::kNever;
    attempt.may_repeat &= now < std::min(deadline_from(loss_->since),
                                         has_last_resort ? loss_->since + kMaxAgentWait : kNever);
  }

  // An engine in this process has already waited for a bucket or a hub.
  const bool has_waited = url == nullptr || (route_ == Route::kOwnProcess &&
                                             origin::scheme_traits(url->url).lists_files);
  attempt.fallbacks.waits_for_origin &= !has_waited && now < deadline_from(began_);
  return attempt;
}

Request AttemptDriver::next_request() const {
  Request request = request_;
  request.timeout = timeout_;
  if (route_ == Route::kSkippedStore) request.target->copy = CopyMode::kNone;
  // The agent needs the command's trackers, which an engine in this process has already.
  if (route_ == Route::kOwnProcess && routes_.agent) request.trackers.clear();
  if (opened_route_ && is_durable()) request.older = nullptr;

  // A name in the store may come to mean another content too.
  const bool is_named = opened_route_ && std::holds_alternative<StoredSource>(request.source);
  if (is_named || (request.url() != nullptr && pending_url() == nullptr)) {
    request.part = request.part_of_content();
    request.source = StoredSource{content_.hex()};
  }
  return request;
}

AttemptNotes AttemptDriver::next_notes() const {
  AttemptNotes notes{route_ == Route::kStore && routes_.fallbacks.skips_store};
  if (pending_url() == nullptr) return notes;

  notes.is_retry = relistings_ > 0;
  if (may_list_again()) notes.retry_key = retry_key_;
  const bool is_mount =
      request_.demand == Demand::kBackground || request_.demand == Demand::kOnRead;
  if (is_mount && opened_route_) notes.mounted = content_;
  return notes;
}

// ---- one attempt ----

void AttemptDriver::open() {
  if (const bool asks_first = loss_ && !is_durable(); asks_first && routes_.reconnect)
    if (const Status back = routes_.reconnect(); !back)
      return on_failed(back.error().on(Side::kAgent));

  const Result<Engine*> engine = route_ == Route::kOwnProcess ? routes_.own() : routes_.agent();
  if (!engine) return loss_ ? on_failed(engine.error()) : check(engine.error());
  if (*engine == nullptr) return timer_.arm(net::Loop::now() + kReconnectInterval);

  Events events = progress_ == Progress::kComplete ? Events() : events_;
  events.on_open = [this] { on_open(); };
  events.on_complete = [this](const FetchProgress& done) { on_complete(done); };
  events.on_failed = [this](const Error& why) { on_failed(Error(why)); };
  ++attempts_;
  inner_ = (*engine)->attempt(next_request(), next_notes(), std::move(events));
}

void AttemptDriver::on_open() {
  const bool was_open = progress_ != Progress::kNotOpen;
  const bool is_new = !was_open || content_ != inner_->content();
  if (is_durable() && was_open && is_new)
    return check(corrupt_error("the file may have changed on its server; run the command again"));

  // Readers that have seen checked data must not see a new download before its check.
  if (progress_ != Progress::kComplete || request_.demand != Demand::kNow) on_connected();
  if (std::exchange(opened_route_, route_) != route_ && route_ == Route::kSkippedStore)
    net::log_info("the agent's store has no space for ", inner_->manifest()->name,
                  ", so it goes only to the target, as with --copy none");
  if (!is_new) return;

  describe_as(*inner_);
  progress_ = events_.on_open ? Progress::kInUse : Progress::kOpen;
  if (const auto then = events_.on_open) then();
}

void AttemptDriver::on_complete(FetchProgress done) {
  if (loss_) on_connected();
  if (std::exchange(progress_, Progress::kComplete) == Progress::kComplete) return;

  content_ = inner_->content();
  if (has_retried()) done.elapsed = net::Loop::now() - began_;
  if (const auto then = events_.on_complete) then(done);
}

void AttemptDriver::on_connected() {
  if (std::exchange(loss_, std::nullopt))
    net::log_info(is_durable() ? "reconnected" : "the agent has restarted; retrying");
  timer_.arm(kNever);
  if (is_durable() && request_.reads) reads_->set_source(inner_->bytes());
}

void AttemptDriver::on_failed(const Error& why) {
  reads_->set_source(nullptr);
  inner_.reset();

  const NextAttempt next = is_interrupted_ ? NextAttempt::kFail : next_attempt(situation(), why);
  if (next != NextAttempt::kWaitForAgent) {
    loss_.reset();
    timer_.arm(kNever);
  }

  switch (next) {
    case NextAttempt::kWaitForAgent:
      return wait_for_agent(why);
    case NextAttempt::kListAgain:
      net::log_info(
          "an object has changed since the listing; listing again, and keeping the others");
      ++relistings_;
      return open();
    case NextAttempt::kFreeSpace:
      return free_space(why);
    case NextAttempt::kSkipStore:
      change_route(Route::kSkippedStore);
      return open();
    case NextAttempt::kStartOver:
      net::log_debug("starting over: ", why.message);
      ++repeats_;
      return open();
    case NextAttempt::kBypassAgent:
      return bypass_agent(why);
    case NextAttempt::kWaitForOrigin:
      return wait_for_origin(why);
    case NextAttempt::kFail:
      break;
  }

  const Error told = is_interrupted_ || route_ == Route::kOwnProcess ? why : as_lost_agent(why);
  check(routes_.explain ? routes_.explain(told, route_) : told);
}

void AttemptDriver::on_timer() {
  if (loss_) {
    const Time now = net::Loop::now();
    if (request_.timeout > Duration::zero())
      reads_->fail_older_than(now - request_.timeout,
                              unreachable_error(loss_->why.cause, loss_->why.message));
    timer_.arm(now + kReconnectInterval);
    if (now < loss_->paused_until) return;
  }
  if (!inner_) open();
}

// ---- the fallbacks ----

void AttemptDriver::wait_for_agent(const Error& why) {
  timer_.arm(net::Loop::now() + kReconnectInterval);
  if (why.code == ErrorCode::kRefused) return wait_for_credentials(why);
  if (loss_) {
    loss_->why = why;
    return;
  }

  loss_ = {why, net::Loop::now()};
  ++repeats_;
  if (!is_durable())
    net::log_warn("waiting for the agent: the connection to it has ended");
  else if (why.cause == Cause::kOutOfResources)
    net::log_warn(why.message + "; retrying");
  else
    net::log_warn("lost the connection to the process that serves the content; reconnecting");
}

// Reads outwait a single refusal, which may be a stray one.
void AttemptDriver::wait_for_credentials(const Error& why) {
  const Time now = net::Loop::now();
  if (loss_ && loss_->why.code == ErrorCode::kRefused)
    reads_->fail_older_than(kNever, why);
  else
    net::log_warn(why.message, "; the mount stays, and retries");
  loss_ = {why, loss_ ? loss_->since : now, now + kRefusalPause};
}

void AttemptDriver::free_space(const Error& why) {
  routes_.free_space(why, freeing_.guard([this, why](bool has_freed) {
    routes_.fallbacks.frees_space = has_freed;
    has_freed ? open() : on_failed(why);
  }));
}

void AttemptDriver::bypass_agent(const Error& why) {
  // If the origin is down, this process is about to report the same error.
  const bool is_unreachable = why.code == ErrorCode::kUnreachable;
  is_unreachable ? net::log_debug(why.message) : net::log_warn(why.message);
  if (origin_waits_ == 0) {
    if (origin::is_connection_failure(why) && !routes_.proxy_advice.empty())
      net::log_warn(routes_.proxy_advice);
    net::log_info("running without the agent: ", bypass_reason(why));
  }

  change_route(Route::kOwnProcess);
  // The agent may have waited for a busy server already.
  const bool has_waited = is_unreachable && why.side == Side::kSource;
  if (has_waited && timeout_ > Duration::zero())
    timeout_ = std::max<Duration>(deadline_from(began_) - net::Loop::now(),
                                  std::min<Duration>(timeout_, std::chrono::seconds(1)));
  open();
}

void AttemptDriver::wait_for_origin(const Error& why) {
  if (origin_waits_++ == 0) net::log_warn(why.message + "; retrying until --stall-timeout expires");
  // The agent goes first again, since it caches the file and shares it.
  change_route(first_route());

  const Duration pause =
      std::min<Duration>(std::chrono::seconds(origin_waits_), kLongestOriginPause);
  timer_.arm(std::min(net::Loop::now() + pause, deadline_from(began_)));
}

void AttemptDriver::change_route(Route route) {
  route_ = route;
  timeout_ = request_.timeout;
  if (progress_ == Progress::kOpen) progress_ = Progress::kNotOpen;
}

void AttemptDriver::close() {
  timer_.arm(kNever);
  freeing_.end();
  reads_->close();
  inner_.reset();
}

}  // namespace p2p::engine
