#include "images/upstream.h"

#include <algorithm>
#include <array>
#include <condition_variable>
#include <mutex>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "net/descriptor_plan.h"
#include "net/loop.h"
#include "origin/document.h"
#include "origin/retry.h"

namespace p2p::images {
namespace {

// One for each client, and as many for requests that are being cancelled.
constexpr unsigned kUpstreamThreads = 2 * net::kMostHttp;
constexpr Duration kUpstreamPoll = std::chrono::milliseconds(250);
// While a server is silent, requests try it once in this time, so that a pull waits only once.
constexpr Duration kTrialInterval = std::chrono::seconds(3);
// A slow server or an unreachable storage is remembered for this long.
constexpr Duration kFaultMemory = std::chrono::minutes(1);
// A failure that comes sooner, such as a refused connection, costs too little to be remembered.
constexpr Duration kQuickFailure = std::chrono::seconds(1);
// The pauses between the pings of a failing server grow with the outage, up to this.
constexpr Duration kMaxRecheckInterval = std::chrono::minutes(1);

bool is_http_url(std::string_view url) {
  return url.starts_with("https://") || url.starts_with("http://");
}

}  // namespace

std::string_view refusal_name(Refusal refusal) {
  constexpr std::array<std::string_view, std::size(kRefusals)> kNames = {
      "no-image", "not-listed", "absent", "login", "away", "incomplete", "failed", "late", "busy"};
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
  const Time began = net::Loop::now();
  std::stop_source stop;
  std::condition_variable_any changed;
  std::optional<UpstreamReply> reply;
  std::string storage;  // the URL, once the request is on its way there
  Time storage_since;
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
  void on_response(Time began);
  void on_outcome(const UpstreamReply& reply);
  UpstreamReply reply_of(Result<std::unique_ptr<origin::Response>> opened, Time began,
                         bool is_from_storage);
  Fault on_error(const Error& error, Time began);
  Time deadline(Wait wait, Time now);
  UpstreamReply silence(Time since);

  const Config config;
  const std::shared_ptr<origin::Client> client;
  std::stop_source ended;
  std::mutex mutex;
  // Guarded by mutex.
  net::ServiceHealth health;
  Time last_response = Time::min();
  std::optional<Time> silent_since;
  bool is_unreachable = false;  // while silent: a request has failed for good
  bool is_pinging = false;
  Time slow_until = Time::min(), storage_down_until = Time::min();
  Time trial_began = Time::min();
  Time recheck_at = kNever;
  std::string recheck_url;
  std::optional<origin::Request> overdue;  // while it is set, a ping proves no recovery
};

void Upstream::State::on_response(Time began) {
  const Time now = net::Loop::now();
  if (last_response < began && now - began > kSilenceTime) slow_until = now + kFaultMemory;
  last_response = now;
  silent_since.reset();
  is_unreachable = false;
}

void Upstream::State::on_outcome(const UpstreamReply& reply) {
  const Time now = net::Loop::now();
  reply.is_unavailable() ? health.on_failure(reply.why, now) : health.on_success(now);
  if (!health.is_down()) overdue.reset();
  recheck_at = now + std::clamp(health.down_for(now), kTrialInterval, kMaxRecheckInterval);
}

UpstreamReply Upstream::State::reply_of(Result<std::unique_ptr<origin::Response>> opened,
                                        Time began, bool is_from_storage) {
  if (!opened)
    return {nullptr, is_from_storage ? Fault::kOther : on_error(opened.error(), began),
            opened.error().message, "", opened.error().cause};
  UpstreamReply reply{*std::move(opened)};
  reply.why = absl::StrCat(config.name, " responded with status ", reply.status());
  if (!reply.is_down() || net::Loop::now() - began < kQuickFailure) {
    if (!is_from_storage) on_response(began);
  } else if (!is_from_storage && last_response < began) {
    // A gateway's timeout is its backend's silence, which a later request has to confirm.
    slow_until = Time::min();
    silent_since = silent_since.value_or(began);
    is_unreachable |= began > *silent_since + kQuickFailure;
  }
  return reply;
}

Fault Upstream::State::on_error(const Error& error, Time began) {
  // A certificate that is not trusted, or a broken proxy, says nothing about the server.
  if (error.code != ErrorCode::kUnreachable || last_response >= began) return Fault::kOther;
  const bool is_own = error.cause == Cause::kProxy;
  slow_until = Time::min();
  if (net::Loop::now() - began < kQuickFailure)
    silent_since.reset();
  else if (!silent_since)
    silent_since = began;
  is_unreachable = silent_since && !is_own;
  return is_own ? Fault::kOther : Fault::kDown;
}

void Upstream::State::run(origin::Request request, Pending& pending) {
  const auto on_redirect = [&](const origin::Answer& answer) {
    const std::string_view location = answer.header("location");
    const std::lock_guard lock(mutex);
    if (!pending.storage.empty()) return;
    on_response(pending.began);
    if (!is_http_url(location) || location.starts_with(config.url + "/")) return;
    pending.storage = location;
    pending.storage_since = net::Loop::now();
    pending.changed.notify_all();
  };
  auto opened = client->open(request, pending.stop.get_token(), on_redirect);
  std::unique_lock lock(mutex);
  // The short connect time is no verdict if the server is alive, or the name lookup used it up.
  if (!opened && request.connect_time && net::Loop::now() - pending.began >= kConnectTime &&
      opened.error().code == ErrorCode::kUnreachable && request.method.empty() &&
      (last_response >= pending.began || opened.error().cause == Cause::kDns)) {
    request.connect_time.reset();
    lock.unlock();
    opened = client->open(request, pending.stop.get_token(), on_redirect);
    lock.lock();
  }
  if (pending.stop.stop_requested()) return;
  UpstreamReply reply = reply_of(std::move(opened), pending.began, !pending.storage.empty());
  on_outcome(reply);
  pending.reply = std::move(reply);
  pending.changed.notify_all();
}

void Upstream::State::run_pings(const std::string& url) {
  const std::stop_token stop = ended.get_token();
  do {
    const Time began = net::Loop::now();
    auto opened = client->open({.url = url, .head = true, .follows_redirects = false}, stop);
    const std::lock_guard lock(mutex);
    if (stop.stop_requested()) return;
    const UpstreamReply reply = reply_of(std::move(opened), began, false);
    if (health.is_down() && !overdue) on_outcome(reply);
    is_pinging = silent_since.has_value();
    if (!is_pinging) return;
  } while (origin::pause_for(kTrialInterval, stop));
}

Time Upstream::State::deadline(Wait wait, Time now) {
  if (wait == Wait::kFull) return kNever;
  if (!silent_since) return now + (wait == Wait::kUntilSilent ? kSilenceTime : config.down_time);
  if (now > trial_began + kTrialInterval || wait == Wait::kUntilDown) trial_began = now;
  const Time trial_end = trial_began + kKnownFaultTime;
  if (wait == Wait::kUntilSilent) return trial_end;
  return std::max(now + kLastChanceTime, is_unreachable ? now : *silent_since + config.down_time);
}

UpstreamReply Upstream::State::silence(Time since) {
  const Time now = net::Loop::now();
  if (!silent_since) {
    silent_since = since;
    trial_began = now - kKnownFaultTime;  // this request was the trial
  }
  const bool is_down = is_unreachable || now - *silent_since >= config.down_time;
  UpstreamReply reply{nullptr, is_down ? Fault::kDown : Fault::kSilent,
                      config.name + " is not responding"};
  on_outcome(reply);
  return reply;
}

Upstream::Upstream(Config config, std::shared_ptr<origin::Client> client)
    : state_(std::make_shared<State>(std::move(config), std::move(client))),
      threads_(kUpstreamThreads) {}

Upstream::~Upstream() { state_->ended.request_stop(); }

UpstreamReply Upstream::open(origin::Request request, const Options& options,
                             const std::stop_token& stop) {
  State& state = *state_;
  const auto pending = std::make_shared<Pending>();
  const Time began = pending->began;
  const std::string url = request.url;
  const std::string ping_url = state.config.ping_url.empty() ? url : state.config.ping_url;
  Time due = std::max(options.due, began + kLastChanceTime);
  pending->storage = options.storage;
  pending->storage_since = began;

  std::unique_lock lock(state.mutex);
  state.recheck_url = ping_url;
  const Time deadline = options.storage.empty() ? state.deadline(options.wait, began) : kNever;
  if (deadline <= began) return state.silence(began);
  if (deadline != kNever && !state.silent_since && began >= state.slow_until)
    request.connect_time = kConnectTime;
  const Duration storage_time = began < state.storage_down_until ? kKnownFaultTime : kStorageTime;
  lock.unlock();
  threads_.post(
      [state = state_, pending, request = std::move(request)]() mutable {
        state->run(std::move(request), *pending);
      },
      [] {});
  lock.lock();

  for (bool has_pinged = false; !pending->reply;) {
    const Time now = net::Loop::now();
    const bool is_at_storage = !pending->storage.empty();
    const bool is_alive = is_at_storage || state.last_response >= began || now < state.slow_until;
    Time until = is_alive ? kNever : deadline;
    if (is_at_storage && options.may_redirect) until = pending->storage_since + storage_time;
    if (stop.stop_requested()) {
      pending->reply = {nullptr, Fault::kOther, "interrupted"};
    } else if (now >= until && is_at_storage) {
      state.storage_down_until = now + kFaultMemory;
      pending->reply = {nullptr, Fault::kOther,
                        "the storage of " + state.config.name + " is not responding"};
    } else if (now >= until) {
      pending->reply = state.silence(began);
    } else if (now >= due && !is_at_storage && !state.silent_since && (is_alive || state.overdue)) {
      due = kNever;
      state.overdue = {.url = url, .head = true, .authorizer = options.anonymous};
      lock.unlock();
      const bool has_copy = options.has_copy();
      lock.lock();
      if (!has_copy || pending->reply) continue;
      pending->reply = {nullptr, Fault::kOverdue, "requests to " + state.config.name + " hang"};
      state.on_outcome(*pending->reply);
    } else if (!is_alive && deadline != kNever && now >= began + kPingDelay &&
               !std::exchange(has_pinged, true)) {
      lock.unlock();
      ping(ping_url);
      lock.lock();
    } else {
      pending->changed.wait_for(lock, stop, std::min(until - now, kUpstreamPoll),
                                [&] { return pending->reply.has_value(); });
    }
  }
  pending->stop.request_stop();
  UpstreamReply reply = *std::move(pending->reply);
  if (!reply.response && options.may_redirect) reply.redirect = pending->storage;
  const bool is_silent = state.silent_since.has_value();
  lock.unlock();
  if (is_silent) ping(ping_url);
  return reply;
}

void Upstream::ping(const std::string& url) {
  if (const std::lock_guard lock(state_->mutex); std::exchange(state_->is_pinging, true)) return;
  threads_.post([state = state_, url] { state->run_pings(url); }, [] {});
}

void Upstream::recheck() {
  std::unique_lock lock(state_->mutex);
  if (!state_->health.is_down() || net::Loop::now() < state_->recheck_at) return;
  const std::string url = state_->recheck_url;
  const auto overdue = state_->overdue;
  if (overdue) state_->recheck_at = net::Loop::now() + kMaxRecheckInterval;
  lock.unlock();
  if (!overdue) return ping(url);
  const auto repeat = [state = state_, request = *overdue] {
    auto opened = state->client->open(request, state->ended.get_token());
    const std::lock_guard relock(state->mutex);
    if (opened && state->overdue) state->on_outcome(state->reply_of(std::move(opened), {}, true));
  };
  threads_.post(repeat, [] {});
}

UpstreamReport Upstream::report() const {
  const std::lock_guard lock(state_->mutex);
  return {state_->config.kind, state_->config.name, state_->health};
}

}  // namespace p2p::images
