#include "images/upstream.h"

#include <algorithm>
#include <array>
#include <condition_variable>
#include <mutex>
#include <optional>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "net/loop.h"
#include "net/transport/descriptor_plan.h"
#include "origin/document.h"
#include "origin/retry.h"

namespace p2p::images {
namespace {

// One for each client, and as many for requests that are being cancelled.
constexpr unsigned kUpstreamThreads = 2 * net::kMostHttp;
// The pauses between the pings of a failing server grow with the outage, up to this.
constexpr Duration kMaxRecheckInterval = std::chrono::minutes(1);

bool is_http_url(std::string_view url) {
  return url.starts_with("https://") || url.starts_with("http://");
}

}  // namespace

std::string_view refusal_name(Refusal refusal) {
  constexpr std::array<std::string_view, std::size(kRefusals)> kNames = {
      "no-image", "not-listed", "absent", "login", "away", "incomplete", "failed", "late"};
  return kNames.at(static_cast<std::size_t>(refusal));
}

bool UpstreamReply::is_down() const {
  if (!response) return fault == Fault::kDown || fault == Fault::kOverdue;
  return status() >= 500 && is_unavailable() && response->answer().redirected_to.empty();
}

bool UpstreamReply::is_unavailable() const { return !response || origin::is_transient(status()); }

Refused UpstreamReply::refusal() && {
  Refusal reason = fault == Fault::kSilent ? Refusal::kLate
                   : is_down()             ? Refusal::kOutage
                                           : Refusal::kFailed;
  if (response) cause = origin::cause_of_status(status());
  if (response)
    reason = status() == 401    ? Refusal::kLogin
             : is_unavailable() ? Refusal::kOutage
                                : Refusal::kAbsent;
  return {reason, std::move(why), std::move(response), std::move(redirect), false, cause};
}

// Guarded by the state's mutex.
struct Upstream::Pending {
  CircuitBreaker::Attempt attempt;
  std::string url, ping_url;
  std::string storage;  // the URL, once the request is on its way there
  std::stop_source stop;
  std::condition_variable_any changed;
  Time wakes_at = kNever;
  std::optional<UpstreamReply> reply;
};

struct Upstream::State {
  State(Config its_config, std::shared_ptr<origin::Client> its_client)
      : config(std::move(its_config)),
        client(std::move(its_client)),
        health(config.kind + " " + config.name) {}

  // On the threads.
  void run(origin::Request request, Pending& pending);
  void run_pings(const std::string& url);

  // These need the mutex.
  bool may_connect_again(const origin::Request& request, const Error& error, Time began) const;
  UpstreamReply reply_of(Result<std::unique_ptr<origin::Response>> opened, Time began,
                         bool is_from_storage);
  UpstreamReply silence(Time since);
  void on_outcome(const UpstreamReply& reply);
  bool should_wake(const Pending& pending) const;
  void wake_waiters() const;

  const Config config;
  const std::shared_ptr<origin::Client> client;
  std::stop_source ended;

  std::mutex mutex;
  // Guarded by mutex.
  CircuitBreaker breaker{config.down_time};
  net::ServiceHealth health;
  std::set<Pending*> waiters;
  bool is_pinging = false;
  Time recheck_at = kNever;
  std::string recheck_url;
  origin::Request overdue;  // takes the place of pings while the server hangs
};

void Upstream::State::on_outcome(const UpstreamReply& reply) {
  const Time now = net::Loop::now();
  reply.is_unavailable() ? health.on_failure(reply.why, now) : health.on_success(now);
  if (!health.is_down()) breaker.on_recovered();
  recheck_at = now + std::clamp(health.down_for(now), kTrialInterval, kMaxRecheckInterval);
}

UpstreamReply Upstream::State::reply_of(Result<std::unique_ptr<origin::Response>> opened,
                                        Time began, bool is_from_storage) {
  const Time now = net::Loop::now();
  if (!opened)
    return {nullptr, is_from_storage ? Fault::kOther : breaker.on_error(opened.error(), began, now),
            opened.error().message, "", opened.error().cause};

  UpstreamReply reply{*std::move(opened)};
  reply.why = absl::StrCat(config.name, " responded with status ", reply.status());
  if (!is_from_storage)
    reply.is_down() ? breaker.on_server_error(began, now) : breaker.on_response(began, now);
  return reply;
}

UpstreamReply Upstream::State::silence(Time since) {
  UpstreamReply reply{nullptr, breaker.on_silence(since, net::Loop::now()),
                      config.name + " is not responding"};
  on_outcome(reply);
  return reply;
}

bool Upstream::State::should_wake(const Pending& pending) const {
  return pending.reply || breaker.next(pending.attempt, net::Loop::now()).at < pending.wakes_at;
}

void Upstream::State::wake_waiters() const {
  for (Pending* const pending : waiters)
    if (should_wake(*pending)) pending->changed.notify_all();
}

// The short connect time is no verdict if the server is alive, or the name lookup used it up.
bool Upstream::State::may_connect_again(const origin::Request& request, const Error& error,
                                        Time began) const {
  const bool has_timed_out = request.connect_time && error.code == ErrorCode::kUnreachable &&
                             net::Loop::now() - began >= kConnectTime;
  if (!has_timed_out || !request.method.empty()) return false;
  return breaker.has_responded_since(began) || error.cause == Cause::kDns;
}

void Upstream::State::run(origin::Request request, Pending& pending) {
  const Time began = pending.attempt.began;
  const auto on_redirect = [&](const origin::Answer& answer) {
    const std::string_view location = answer.header("location");
    const std::lock_guard lock(mutex);
    if (!pending.storage.empty()) return;
    breaker.on_response(began, net::Loop::now());
    if (is_http_url(location) && !location.starts_with(config.url + "/")) {
      pending.storage = location;
      pending.attempt.at_storage_since = net::Loop::now();
    }
    wake_waiters();
  };

  auto opened = client->open(request, pending.stop.get_token(), on_redirect);
  std::unique_lock lock(mutex);
  if (!opened && may_connect_again(request, opened.error(), began)) {
    request.connect_time.reset();
    lock.unlock();
    opened = client->open(request, pending.stop.get_token(), on_redirect);
    lock.lock();
  }

  if (pending.stop.stop_requested()) return;
  pending.reply = reply_of(std::move(opened), began, !pending.storage.empty());
  on_outcome(*pending.reply);
  wake_waiters();
}

void Upstream::State::run_pings(const std::string& url) {
  const std::stop_token stop = ended.get_token();
  do {
    const Time began = net::Loop::now();
    auto opened = client->open({.url = url, .head = true, .follows_redirects = false}, stop);

    const std::lock_guard lock(mutex);
    if (stop.stop_requested()) return;
    const UpstreamReply reply = reply_of(std::move(opened), began, false);
    if (health.is_down() && !breaker.is_hanging()) on_outcome(reply);
    wake_waiters();
    is_pinging = breaker.is_silent();
    if (!is_pinging) return;
  } while (origin::pause_for(kTrialInterval, stop));
}

Upstream::Upstream(Config config, std::shared_ptr<origin::Client> client)
    : state_(std::make_shared<State>(std::move(config), std::move(client))),
      threads_(kUpstreamThreads) {}

Upstream::~Upstream() { state_->ended.request_stop(); }

UpstreamReply Upstream::open(origin::Request request, const Options& options,
                             const std::stop_token& stop) {
  State& state = *state_;
  const Time began = net::Loop::now();
  const auto pending = std::make_shared<Pending>();
  pending->url = request.url;
  pending->ping_url = state.config.ping_url.empty() ? request.url : state.config.ping_url;
  pending->storage = options.storage;

  std::unique_lock lock(state.mutex);
  state.recheck_url = pending->ping_url;
  const bool is_for_storage = !options.storage.empty();
  pending->attempt = state.breaker.begin(is_for_storage ? Wait::kFull : options.wait, options.due,
                                         options.may_redirect, began);
  if (is_for_storage) pending->attempt.at_storage_since = began;
  if (pending->attempt.deadline <= began) return state.silence(began);
  if (pending->attempt.limits_connect) request.connect_time = kConnectTime;
  lock.unlock();
  threads_.post(
      [state = state_, pending, request = std::move(request)]() mutable {
        state->run(std::move(request), *pending);
      },
      [] {});

  lock.lock();
  while (!pending->reply) take_step(*pending, options, lock, stop);
  pending->stop.request_stop();

  UpstreamReply reply = *std::move(pending->reply);
  if (!reply.response && options.may_redirect) reply.redirect = pending->storage;
  const bool is_silent = state.breaker.is_silent();
  lock.unlock();
  if (is_silent) ping(pending->ping_url);
  return reply;
}

void Upstream::take_step(Pending& pending, const Options& options,
                         std::unique_lock<std::mutex>& lock, const std::stop_token& stop) {
  if (stop.stop_requested()) {
    pending.reply = {nullptr, Fault::kOther, "interrupted"};
    return;
  }

  State& state = *state_;
  const Time now = net::Loop::now();
  const CircuitBreaker::Step step = state.breaker.next(pending.attempt, now);
  if (step.at > now) {
    pending.wakes_at = std::min(step.at, now + std::chrono::hours(1));  // kNever would overflow
    state.waiters.insert(&pending);
    pending.changed.wait_for(lock, stop, pending.wakes_at - now,
                             [&] { return state.should_wake(pending); });
    state.waiters.erase(&pending);
    return;
  }

  switch (step.action) {
    case CircuitBreaker::Action::kGiveUp:
      pending.reply = state.silence(pending.attempt.began);
      return;
    case CircuitBreaker::Action::kGiveUpStorage:
      state.breaker.on_storage_silence(now);
      pending.reply = {nullptr, Fault::kOther,
                       "the storage of " + state.config.name + " is not responding"};
      return;
    case CircuitBreaker::Action::kCheckForCopy:
      return check_for_copy(pending, options, lock);
    case CircuitBreaker::Action::kPing:
      pending.attempt.ping_at = kNever;
      lock.unlock();
      ping(pending.ping_url);
      return lock.lock();
  }
}

void Upstream::check_for_copy(Pending& pending, const Options& options,
                              std::unique_lock<std::mutex>& lock) {
  State& state = *state_;
  pending.attempt.due = kNever;
  state.overdue = {.url = pending.url, .head = true, .authorizer = options.anonymous};
  state.breaker.on_overdue();
  state.wake_waiters();

  lock.unlock();
  const bool has_copy = options.has_copy();
  lock.lock();
  if (!has_copy || pending.reply) return;
  pending.reply = {nullptr, Fault::kOverdue, "requests to " + state.config.name + " hang"};
  state.on_outcome(*pending.reply);
}

void Upstream::ping(const std::string& url) {
  if (const std::lock_guard lock(state_->mutex); std::exchange(state_->is_pinging, true)) return;
  threads_.post([state = state_, url] { state->run_pings(url); }, [] {});
}

void Upstream::recheck() {
  std::unique_lock lock(state_->mutex);
  if (!state_->health.is_down() || net::Loop::now() < state_->recheck_at) return;
  if (!state_->breaker.is_hanging()) {
    const std::string url = state_->recheck_url;
    lock.unlock();
    return ping(url);
  }

  state_->recheck_at = net::Loop::now() + kMaxRecheckInterval;
  const auto repeat = [state = state_, request = state_->overdue] {
    auto opened = state->client->open(request, state->ended.get_token());
    const std::lock_guard relock(state->mutex);
    if (opened && state->breaker.is_hanging())
      state->on_outcome(state->reply_of(std::move(opened), {}, true));
  };
  lock.unlock();
  threads_.post(repeat, [] {});
}

UpstreamReport Upstream::report() const {
  const std::lock_guard lock(state_->mutex);
  return {state_->config.kind, state_->config.name, state_->health};
}

}  // namespace p2p::images
