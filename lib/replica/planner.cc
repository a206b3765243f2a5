#include "replica/planner.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "base/take_front.h"
#include "base/transformed.h"
#include "crypto/rendezvous.h"
#include "replica/targets.h"

namespace p2p::replica {
namespace {

constexpr Duration kCheckInterval = std::chrono::milliseconds(500);
// A longer gap between two calls means that this process was paused, not that its hosts were
// silent.
constexpr Duration kPauseGap = std::chrono::seconds(2);
// Choosing a host hashes all hosts, and announces must not wait for thousands of those.
constexpr std::size_t kPlansAtOnce = 64;
// A host's copy of a request for all hosts is released once this many others are verified.
constexpr std::size_t kVerifiedOfAll = 3;
// A stopping host waits for a response from one of the other holders, if they are no more than
// this. One that is silent for the timeout is down.
constexpr std::uint32_t kMaxProbedHolders = 4;
constexpr Duration kProbeTimeout = std::chrono::seconds(5);

Error violation(const std::string& what) { return malformed_error("replica stream: " + what); }

bool is_witness(const Host& host) { return host.is_up && host.hello.role == Role::kHolder; }
bool is_counted(const Host& host) { return host.session && host.hello.role != Role::kCache; }

}  // namespace

Planner::Planner(Clock clock, const std::vector<RequestPtr>& saved, Log log, Operators operators)
    : clock_(clock),
      started_(clock.now),
      authority_(std::move(operators)),
      active_since_(clock.now),
      next_check_(clock.now) {
  restore(saved);
  changes_ = 0;
  log_ = std::move(log);
}

void Planner::restore(const std::vector<RequestPtr>& saved) {
  for (const RequestPtr& request : saved) hold(merge(request, ""), kDefaultGrace);
  forget_old_withdrawals();
}

// ---- sessions ----

Status Planner::on_message(SessionId id, const Message& message, Clock clock) {
  advance(clock);
  if (sessions_.empty()) active_since_ = clock_.now;
  const Status handled = handle(id, sessions_[id], message);
  if (!handled) on_closed(id, clock);
  forget_old_withdrawals();
  return handled;
}

Status Planner::handle(SessionId id, Session& session, const Message& message) {
  if (const auto* hello = std::get_if<Hello>(&message)) return on_hello(id, session, *hello);
  if (const auto* submit = std::get_if<Submit>(&message)) return on_submit(*submit);
  if (const auto* query = std::get_if<Query>(&message)) {
    if (!session.replies.empty()) return violation("a query before the last one was answered");
    on_query(session, *query);
    ready_.insert(id);
    return {};
  }
  if (!session.host) return violation("a message from an unknown host");
  Host& host = ledger_.hosts.at(*session.host);
  host.heard = clock_.now;
  host.probed = kNever;
  if (const auto* report = std::get_if<Report>(&message)) {
    on_report(*session.host, *report);
  } else if (const auto* health = std::get_if<Health>(&message)) {
    host.health = *health;
    has_new_space_ = true;
  } else if (std::holds_alternative<Synced>(message) || std::holds_alternative<Ping>(message)) {
    if (std::holds_alternative<Synced>(message)) on_synced(*session.host);
    session.owes_pong = true;
    ready_.insert(id);
  } else {
    return violation("a message that only planners send");
  }
  set_up(*session.host, host.is_synced);
  return {};
}

void Planner::on_closed(SessionId id, Clock clock, bool is_farewell) {
  advance(clock);
  const auto session = sessions_.extract(id);
  ready_.erase(id);
  if (!session) return;
  if (const auto number = session.mapped().host) {
    Host& host = ledger_.hosts.at(*number);
    if (host.is_up) host.heard = clock_.now;
    host.has_left = is_farewell && host.hello.role != Role::kStopping;
    set_session(host, std::nullopt, host.hello);
    set_up(*number, false);
  }
  // A member may be a planner again much later, when these requests are out of date.
  if (sessions_.empty())
    for (auto& [key, entry] : ledger_.entries) entry.is_new = entry.is_urgent = false;
}

std::optional<Message> Planner::poll(SessionId id) {
  const auto found = sessions_.find(id);
  if (found == sessions_.end()) return std::nullopt;
  Session& session = found->second;
  if (!session.replies.empty()) return take_front(session.replies);
  if (!session.host) return std::nullopt;
  if (std::exchange(session.owes_pong, false)) return pong_for(*session.host);
  std::set<RequestId>& outbox = ledger_.hosts.at(*session.host).outbox;
  if (outbox.empty()) return std::nullopt;
  const Entry& entry = ledger_.entries.at(outbox.extract(outbox.begin()).value());
  const Copy& copy = entry.copies.at(*session.host);
  return Order{entry.request, copy.verdict, entry.is_urgent || entry.is_rescued, entry.complete,
               copy.check == Copy::Check::kOrdered};
}

Pong Planner::pong_for(HostNumber number) {
  const Host& host = ledger_.hosts.at(number);
  Pong pong{static_cast<std::uint32_t>(hosts_up_), clock_.unix_ms, host.hello.role};
  if (pong.role != Role::kDraining && pong.role != Role::kStopping) return pong;
  const bool awaits_hosts =
      hosts_connected_ < hosts_expected_ && clock_.now - active_since_ < kAgentReturnTime;
  const auto is_checked = [](const auto& each) {
    return each.second.check == Copy::Check::kOrdered;
  };
  const auto is_probed = [&](const auto& each) {
    const Host& other = ledger_.hosts.at(each.first);
    return each.second.state == CopyState::kComplete && other.stays() && other.probed != kNever;
  };
  const auto is_busy = [&](const auto& each) {
    return ledger_.hosts.at(each.first).stays() &&
           (each.second.state == CopyState::kFetching || is_checked(each) || is_probed(each));
  };
  const auto are_survivors_in_doubt = [&](const Entry& entry) {
    const std::uint32_t staying = Survivors(ledger_, entry).staying;
    if (staying == 1 && std::ranges::any_of(entry.copies, is_checked)) return true;
    return staying > 0 && std::ranges::count_if(entry.copies, is_probed) >= staying;
  };

  for (const RequestId& id : std::set(host.requests)) {
    Entry& entry = ledger_.entries.at(id);
    if (entry.copies.at(number).state != CopyState::kComplete) continue;
    plan_if_outdated(entry);
    const bool may_be_last = entry.is_rescued || are_survivors_in_doubt(entry);
    if (entry.request->is_withdrawn() ||
        (pong.role == Role::kStopping ? !may_be_last
                                      : entry.copies.at(number).verdict == Verdict::kRelease))
      continue;
    ++pong.handover.remaining;
    // Hosts that can take the copy may be about to reconnect.
    if (std::ranges::any_of(entry.copies, is_busy) ||
        (pong.role == Role::kStopping && awaits_hosts))
      ++pong.handover.moving;
    else if (pong.handover.reason.empty())
      pong.handover.reason = explain_unmoved(ledger_, entry, clock_.now);
  }
  return pong;
}

// ---- hosts ----

Status Planner::on_hello(SessionId id, Session& session, const Hello& hello) {
  if (!session.host) {
    // A connected host with this id but another instance is a clone, or has lost power.
    for (auto [each, end] = numbers_.equal_range(hello.host); each != end; ++each) {
      const Host& known = ledger_.hosts.at(each->second);
      if (known.hello.instance == hello.instance || (!known.is_up && !session.host))
        session.host = each->second;
    }
    if (!session.host) {
      if (ledger_.hosts.size() >= kMaxHosts)
        return limit_error("more than ", kMaxHosts, " replica hosts");
      session.host = next_host_++;
      ledger_.hosts.emplace(*session.host, Host{hello});
      numbers_.emplace(hello.host, *session.host);
    }
    Host& host = ledger_.hosts.at(*session.host);
    if (host.session) sessions_.at(*host.session).host.reset();
    gone_.erase(hello.host);
    host.is_synced = false;
    host.unconfirmed = host.requests;
    host.unconfirmed.insert(purges_.begin(), purges_.end());
    host.outbox.clear();
    for (const RequestId& key : host.requests) {
      Copy& copy = ledger_.entries.at(key).copies.at(*session.host);
      copy.verdict = Verdict::kNone;
      copy.check = Copy::Check::kNone;
      copy.was_contested = false;
    }
  }
  Host& host = ledger_.hosts.at(*session.host);
  if (hello.host != host.hello.host) return violation("the host has changed its id");
  set_up(*session.host, false);
  set_session(host, id, hello);
  if (!host.is_synced) hosts_expected_ = std::max<std::size_t>(hosts_expected_, hello.known_hosts);
  host.heard = clock_.now;
  host.probed = kNever;
  find_excess(host);
  set_up(*session.host, host.is_synced);
  if (hello.role == Role::kDraining)
    for (const RequestId& key : host.requests)
      if (Copy& copy = ledger_.entries.at(key).copies.at(*session.host);
          copy.verdict == Verdict::kRelease)
        copy.verdict = Verdict::kNone;
  if (hello.role == Role::kStopping) check_last_copies(*session.host);
  return {};
}

// If the only other copy has rotted, it can still be repaired from the stopping host.
void Planner::check_last_copies(HostNumber stopping) {
  // However small its copy, a check takes about as long as hashing this many bytes.
  constexpr std::uint64_t kMinCheckCost = std::uint64_t{16} << 20;
  std::uint64_t budget = kMaxCheckedAtStop;
  for (const RequestId& id : ledger_.hosts.at(stopping).requests) {
    Entry& entry = ledger_.entries.at(id);
    const Survivors survivors(ledger_, entry);
    const bool needs_probes = survivors.stopping > 0 && survivors.staying <= kMaxProbedHolders;
    for (const auto& [number, copy] : entry.copies) {
      Host& other = ledger_.hosts.at(number);
      if (needs_probes && copy.state == CopyState::kComplete && other.stays() &&
          other.probed == kNever) {
        other.probed = clock_.now;
        order(entry, number);
      }
    }
    const std::uint64_t cost = std::max(entry.request->bytes(), kMinCheckCost);
    if (survivors.staying != 1 || survivors.stopping == 0 || cost > budget) continue;
    budget -= cost;
    for (const auto& [number, copy] : entry.copies)
      if (ledger_.hosts.at(number).stays()) order_check(entry, number);
  }
}

void Planner::set_session(Host& host, std::optional<SessionId> session, const Hello& hello) {
  const bool was_alone = hosts_connected_ == 0;
  hosts_connected_ -= is_counted(host);
  host.session = session;
  host.hello = hello;
  hosts_connected_ += is_counted(host);
  if (!was_alone || hosts_connected_ == 0) return;
  // It may be this planner that was cut off, and the other hosts are about to return too.
  active_since_ = clock_.now;
  hosts_expected_ = 0;
  for (auto& [key, entry] : ledger_.entries) hold(entry, hello.grace);
}

void Planner::on_report(HostNumber number, const Report& report) {
  Host& host = ledger_.hosts.at(number);
  const RequestId& id = report.request->id;
  const bool is_known = ledger_.entries.contains(id);
  // Planners may each have accepted requests up to the limit.
  if (!is_known && (request_count() >= 2 * kMaxRequests ||
                    !authority_.admits(*report.request, clock_.unix_time())))
    return;
  Entry& entry =
      merge(report.request, is_known ? "as " + host.hello.label.text() + " reports" : "");
  if (!is_known) hold(entry, host.hello.grace);
  const bool is_current = *entry.request == *report.request;
  // A holder may have stored a version above Request::kMaxRank.
  const bool is_contested = report.request->supersedes(*entry.request) ||
                            report.request->version > entry.request->version;
  CopyState state = report.state;
  if (!is_current && has_failed(state)) state = CopyState::kNone;
  // Unless the host checks signatures, it keeps its version, and would be chosen again and again.
  if (is_contested && state == CopyState::kNone) state = CopyState::kFailed;
  if (state == CopyState::kComplete && report.request->items != entry.request->items)
    state = CopyState::kFetching;
  if (report.state != CopyState::kComplete && is_current)
    log_loss(entry, number, report.problem.empty() ? "it is damaged or missing" : report.problem);
  set_state(entry, number, state);
  Copy& copy = entry.copies.at(number);
  copy.has_version = is_current;
  copy.has_expired = is_current && report.has_expired;
  copy.problem = has_failed(state) || (is_current && entry.request->purges) ? report.problem : "";
  if (report.is_verified && copy.check == Copy::Check::kOrdered) copy.check = Copy::Check::kPassed;
  if (!copy.takes_space()) copy.verdict = Verdict::kNone;
  host.unconfirmed.erase(id);
  if (is_contested) copy.problem = "it has a version of the request that lacks a signature";
  const bool was_contested = std::exchange(copy.was_contested, is_contested);
  if (is_contested && !was_contested)
    log_refusal(*report.request, "that " + host.hello.label.text() + " reports");
  if (!is_current && !(is_contested && was_contested)) order(entry, number);
  dirty_.insert(id);
  // Every agent stores every purge, which is too much to keep track of.
  if (is_current && entry.request->purges && copy.problem.empty() &&
      entry.copies.size() > 2 * kWitnesses)
    remove_copy(entry, number);
}

void Planner::on_synced(HostNumber number) {
  Host& host = ledger_.hosts.at(number);
  for (const RequestId& id : std::exchange(host.unconfirmed, {})) {
    const auto entry = ledger_.entries.find(id);
    if (entry == ledger_.entries.end()) continue;
    log_loss(entry->second, number, "the host has returned without it");
    remove_copy(entry->second, number);
    if (entry->second.request->purges) order(entry->second, number);
  }
  host.is_synced = true;
  find_excess(host);
}

void Planner::set_up(HostNumber number, bool is_up) {
  Host& host = ledger_.hosts.at(number);
  if (std::exchange(host.is_up, is_up) == is_up) return;
  if (is_up) host.has_left = false;
  if (host.hello.role == Role::kHolder) is_up ? ++hosts_up_ : --hosts_up_;
  dirty_.insert(host.requests.begin(), host.requests.end());
  if (is_witness(host)) dirty_.merge(std::exchange(lacking_witnesses_, {}));
  has_new_space_ = true;
  if (host.hello.space == 0) return;
  const std::string& zone = host.hello.label.zone;
  if (!is_up) {
    if (--zones_.at(zone) == 0) zones_.erase(zone);
  } else if (const std::size_t hosts = ++zones_[zone]; zones_.size() > 1) {
    // The zone may have had too few hosts for a request to spread its copies.
    for (const auto& [id, entry] : ledger_.entries)
      if (!entry.request->is_for_all() && entry.request->copies >= 2 * hosts) dirty_.insert(id);
  }
}

void Planner::find_excess(Host& host) {
  host.excess.clear();
  if (host.hello.space > 0 && host.footprint.bytes() <= host.hello.space) return;
  Footprint kept;
  const HostNumber number = *sessions_.at(*host.session).host;
  for (const RequestId& id : host.requests) {
    const Entry& entry = ledger_.entries.at(id);
    if (!entry.copies.at(number).takes_space()) continue;
    if (kept.has_space_for(*entry.request, host.hello))
      kept.add(*entry.request);
    else
      host.excess.insert(id);
  }
}

void Planner::check_hosts() {
  for (auto each = ledger_.hosts.begin(); each != ledger_.hosts.end();) {
    const HostNumber number = each->first;
    Host& host = (each++)->second;
    const Duration silence = clock_.now - host.heard;
    if (silence > kMissedPings * ping_interval(host.hello.grace) ||
        host.probed < clock_.now - kProbeTimeout)
      set_up(number, false);
    if (silence > host.hello.grace) remove_host(number, HostRow::State::kDown);
  }
  std::erase_if(gone_,
                [&](const auto& each) { return clock_.now - each.second.heard > kGoneHostLife; });
}

void Planner::remove_host(HostNumber number, HostRow::State state) {
  Host& host = ledger_.hosts.at(number);
  while (!host.requests.empty()) {
    Entry& entry = ledger_.entries.at(*host.requests.begin());
    if (entry.copies.at(number).state == CopyState::kComplete)
      entry.last_lost = host.hello.label.text();
    if (!host.has_left)
      log_loss(entry, number,
               state == HostRow::State::kRetired
                   ? "the host was retired"
                   : "the host is down, and its grace period is over");
    remove_copy(entry, number);
  }
  if (gone_.size() >= kMaxGoneHosts)
    gone_.erase(
        std::ranges::min_element(gone_, {}, [](const auto& each) { return each.second.heard; }));
  GoneHost& gone = gone_[host.hello.host] = {row_of(ledger_, number, clock_.now), host.heard};
  gone.row.state = host.hello.role == Role::kDraining ? HostRow::State::kRetired : state;
  if (host.session) sessions_.at(*host.session).host.reset();
  set_session(host, std::nullopt, host.hello);
  auto known = numbers_.lower_bound(host.hello.host);
  while (known->second != number) ++known;
  numbers_.erase(known);
  ledger_.hosts.erase(number);
}

void Planner::hold(Entry& entry, Duration grace) {
  if (entry.is_new) return;
  entry.short_hold_until = clock_.now + std::min(grace, kAgentReturnTime);
  // All hosts get such a request anyway. It only has to wait for a possible withdrawal.
  entry.hold_until = entry.request->is_for_all() ? entry.short_hold_until : clock_.now + grace;
  dirty_.insert(entry.request->id);
}

bool Planner::is_settled() const {
  const Duration active = clock_.now - active_since_;
  if (hosts_connected_ == 0)
    return clock_.now - started_ >= kAgentReturnTime && active >= kHandoverTime;
  return (hosts_up_ > 0 && hosts_up_ >= hosts_expected_) || active >= kAgentReturnTime;
}

// ---- requests ----

Status Planner::on_submit(const Submit& submit) {
  const Request& request = *submit.request;
  const auto known = ledger_.entries.find(request.id);
  const bool adds = !request.is_withdrawn() &&
                    (known == ledger_.entries.end() || known->second.request->is_withdrawn());
  if (adds && request_count() >= kMaxRequests) return {};  // the requester sees that it is missing
  const std::string by = "by " + submit.sender;
  const bool is_admitted =
      known != ledger_.entries.end() || authority_.admits(request, clock_.unix_time());
  if (!is_admitted || request.supersedes(*merge(submit.request, by).request)) {
    log_refusal(request, by);
    return {};
  }
  Entry& entry = ledger_.entries.at(request.id);
  if (*entry.request != request) return {};
  entry.hold_until = entry.short_hold_until = Time::min();
  // The content is wanted again, so a host that has yet to hear of its purge must not evict it.
  if (!request.is_withdrawn() && request.content())
    for (auto next = purges_.begin(); next != purges_.end();)
      if (const RequestPtr purge = ledger_.entries.at(*next++).request;
          purge->content() == request.content())
        merge(std::make_shared<const Request>(purge->withdrawn()), "");
  entry.is_new = true;
  dirty_.insert(request.id);
  const bool becomes_urgent = submit.is_awaited && !std::exchange(entry.is_urgent, true);
  for (const auto& [number, copy] : entry.copies) {
    if (becomes_urgent && copy.state == CopyState::kFetching && copy.verdict != Verdict::kRelease)
      order(entry, number, Verdict::kKeep);
    if (submit.is_last_source) order_check(entry, number);
  }
  return {};
}

Entry& Planner::merge(const RequestPtr& request, const std::string& by) {
  const RequestId& id = request->id;
  const auto [found, is_added] = ledger_.entries.try_emplace(id, Entry{request});
  Entry& entry = found->second;
  if (!is_added && !authority_.replaces(*request, *entry.request, clock_.unix_time())) {
    if (authority_.completes(*request, *entry.request)) entry.request = request;
    return entry;
  }
  const std::uint32_t before = is_added ? 0 : entry.request->copies;
  const bool logs_change = log_ && !by.empty();
  if (logs_change && (request->copies < before || request->purges))
    log_(false, absl::StrCat(
                    "the replicas of ", request->title(), " for ", request->owner_text(), " were ",
                    request->purges           ? "purged"
                    : request->is_withdrawn() ? "withdrawn"
                                              : absl::StrCat("lowered to ", request->copies),
                    " ", by, authority_.signer_text(*request)));
  else if (logs_change && !is_added && !authority_.operators().empty() &&
           weakens(*request, *entry.request))
    log_(false, absl::StrCat("the zone, expiry or data of ", request->title(), " was changed ", by,
                             authority_.signer_text(*request)));
  ++changes_;
  // Other owners now depend on their own copies. These can still be repaired from the ones that go.
  if (before > 0 && request->is_withdrawn() && !request->purges && request->content())
    for (auto& [key, other] : ledger_.entries)
      if (key != id && !other.request->is_withdrawn() && !other.request->is_for_all() &&
          other.request->content() == request->content())
        for (const auto& [number, copy] : other.copies) order_check(other, number);
  if (!is_added) {
    const RequestPtr old = std::exchange(entry.request, request);
    expiries_.erase({old->expires, id});
    withdrawals_.erase({old->version, id});
    purges_.erase(id);
    entry.is_urgent = false;
    for (auto& [number, copy] : entry.copies) {
      if (copy.takes_space()) {
        Footprint& footprint = ledger_.hosts.at(number).footprint;
        footprint.remove(*old);
        footprint.add(*request);
        if (old->items != request->items) copy.state = CopyState::kFetching;
      } else {
        copy = {};
      }
      copy.has_version = copy.has_expired = false;
      order(entry, number);
    }
  }
  if (request->is_withdrawn()) withdrawals_.emplace(request->version, id);
  if (request->purges) {
    purges_.insert(id);
    // Any host may have the data in its cache.
    for (auto& [number, host] : ledger_.hosts) {
      if (!host.session) continue;
      if (host.is_synced)
        order(entry, number);
      else
        host.unconfirmed.insert(id);
    }
  }
  dirty_.insert(id);
  return entry;
}

void Planner::log_refusal(const Request& request, const std::string& by) const {
  if (log_)
    log_(true, absl::StrCat("refused a change of ", request.title(), " ", by,
                            ": it lacks the signature of an operator or of the request's maker"));
}

// Does nothing unless the host had a complete copy that was still needed.
void Planner::log_loss(const Entry& entry, HostNumber number, const std::string& why) const {
  if (!log_ || entry.request->is_withdrawn()) return;
  const auto copy = entry.copies.find(number);
  if (copy == entry.copies.end() || !copy->second.is_kept()) return;

  log_(true, absl::StrCat("lost the copy of ", entry.request->title(), " on ",
                          ledger_.hosts.at(number).hello.label.text(), ": ", why));
}

void Planner::forget_old_withdrawals() {
  while (withdrawals_.size() > kMaxWithdrawals) {
    const RequestId id = withdrawals_.extract(withdrawals_.begin()).value().second;
    Entry& entry = ledger_.entries.at(id);
    while (!entry.copies.empty()) remove_copy(entry, entry.copies.begin()->first);
    wakeups_.erase({entry.wake_at, id});
    for (auto* ids : {&dirty_, &improvable_, &lacking_witnesses_, &short_, &purges_})
      ids->erase(id);
    ledger_.entries.erase(id);
  }
}

void Planner::set_state(Entry& entry, HostNumber number, CopyState state) {
  Host& host = ledger_.hosts.at(number);
  Copy& copy = entry.copies[number];
  host.requests.insert(entry.request->id);
  const bool took_space = copy.takes_space();
  if (state == CopyState::kFetching && copy.state != state) copy.fetch_began = clock_.now;
  copy.state = state;
  if (state != CopyState::kComplete) copy.check = Copy::Check::kNone;
  if (took_space == copy.takes_space()) return;
  if (!took_space) return host.footprint.add(*entry.request);
  host.footprint.remove(*entry.request);
  host.excess.erase(entry.request->id);
  has_new_space_ = true;
}

void Planner::remove_copy(Entry& entry, HostNumber number) {
  const RequestId& id = entry.request->id;
  set_state(entry, number, CopyState::kNone);
  entry.copies.erase(number);
  Host& host = ledger_.hosts.at(number);
  for (auto* ids : {&host.requests, &host.unconfirmed, &host.outbox}) ids->erase(id);
  dirty_.insert(id);
}

// Without a verdict, only the request is news.
void Planner::order(Entry& entry, HostNumber number, std::optional<Verdict> verdict) {
  Host& host = ledger_.hosts.at(number);
  Copy& copy = entry.copies[number];
  host.requests.insert(entry.request->id);
  if (verdict) copy.verdict = *verdict;
  if (!host.session) return;
  host.outbox.insert(entry.request->id);
  ready_.insert(*host.session);
}

void Planner::order_check(Entry& entry, HostNumber number) {
  Copy& copy = entry.copies.at(number);
  const Host& host = ledger_.hosts.at(number);
  if (copy.state != CopyState::kComplete || !host.is_up) return;
  copy.check = Copy::Check::kOrdered;
  order(entry, number);
}

// ---- planning ----

void Planner::advance(Clock clock) {
  const Duration gap = clock.now - clock_.now;
  if (gap > kPauseGap)
    for (auto& [number, host] : ledger_.hosts) {
      host.heard += gap;
      if (host.probed != kNever) host.probed += gap;
    }
  clock_ = {std::max(clock.now, clock_.now), clock.unix_ms};
}

Time Planner::next_timeout() const {
  if (!dirty_.empty()) return clock_.now;
  return ledger_.hosts.empty() && wakeups_.empty() && expiries_.empty() ? kNever : next_check_;
}

void Planner::on_timeout(Clock clock) {
  advance(clock);
  if (clock_.now >= next_check_) {
    next_check_ = clock_.now + kCheckInterval;
    check_hosts();
    while (!wakeups_.empty() && wakeups_.begin()->first <= clock_.now)
      dirty_.insert(wakeups_.extract(wakeups_.begin()).value().second);
    while (!expiries_.empty() && expiries_.begin()->first <= clock_.unix_time())
      dirty_.insert(expiries_.extract(expiries_.begin()).value().second);
    forget_old_withdrawals();
    if (dirty_.empty() && std::exchange(has_new_space_, false)) dirty_ = improvable_;
  }
  for (std::size_t i = 0; i < kPlansAtOnce && !dirty_.empty(); ++i)
    plan(ledger_.entries.at(*dirty_.begin()));
}

void Planner::plan_if_outdated(Entry& entry) {
  const RequestId& id = entry.request->id;
  if (dirty_.contains(id) || (has_new_space_ && improvable_.contains(id))) plan(entry);
}

void Planner::plan(Entry& entry) {
  const RequestId id = entry.request->id;
  const Time now = clock_.now;
  expire(entry);
  const Survivors survivors(ledger_, entry);
  const bool was_rescued =
      std::exchange(entry.is_rescued, survivors.staying == 0 && survivors.stopping > 0);
  Time wake_at = kNever;
  const auto wake = [&](Time at) {
    if (at > now) wake_at = std::min(wake_at, at);
  };
  bool is_pressing = survivors.staying == 1;
  for (const auto& [number, copy] : entry.copies) {
    const Host& host = ledger_.hosts.at(number);
    if (copy.state == CopyState::kComplete) {
      is_pressing |= host.hello.role == Role::kDraining;
      if (!host.is_up) wake(survivors.replaced_at(*entry.request, host, now));
    } else if (copy.state == CopyState::kFetching && entry.is_rescued && !was_rescued) {
      order(entry, number);
    }
  }
  wake(entry.short_hold_until);
  wake(entry.hold_until);
  wakeups_.erase({std::exchange(entry.wake_at, wake_at), id});
  if (wake_at != kNever) wakeups_.emplace(wake_at, id);

  bool is_improvable = false;
  lacking_witnesses_.erase(id);
  if (entry.is_rescued || now >= (is_pressing ? entry.short_hold_until : entry.hold_until)) {
    if (!entry.request->is_withdrawn()) is_improvable = place(entry);
    if (add_witnesses(entry)) lacking_witnesses_.insert(id);
  }
  const Tally tally = count_copies(ledger_, entry);
  entry.complete = tally.complete;
  const bool is_short = tally.complete < tally.wanted;
  if (!is_short) entry.is_new = entry.is_urgent = false;
  short_.erase(id);
  improvable_.erase(id);
  if (is_short) short_.insert(id);
  if (is_improvable || entry.request->is_for_all()) improvable_.insert(id);
  dirty_.erase(id);
}

// Hosts that are down count as disagreeing, so that the first to boot cannot decide alone.
void Planner::expire(Entry& entry) {
  const Request& request = *entry.request;
  if (request.expires == 0) return;
  if (request.expires > clock_.unix_time()) {
    expiries_.emplace(request.expires, request.id);
    return;
  }
  std::size_t agreeing = 0;
  for (const auto& [number, copy] : entry.copies)
    agreeing += ledger_.hosts.at(number).is_up && copy.has_expired;
  if (clock_.now < entry.short_hold_until || 2 * agreeing <= entry.copies.size()) return;
  merge(std::make_shared<const Request>(request.withdrawn()), "on expiry");
}

bool Planner::place(Entry& entry) {
  const Targets targets = choose_targets(ledger_, entry, zones_, clock_.now);
  // One host at a time searches for lost data, which may still be in some cache.
  std::size_t may_add = targets.hosts.size();
  if (lacks_source(ledger_, entry))
    may_add = std::ranges::count(targets.hosts, Candidate::Cost::kFetching, &Candidate::cost) == 0;
  for (const Candidate& target : targets.hosts) {
    const bool is_new = target.cost == Candidate::Cost::kNew;
    // The host may have dropped a released copy by now, so it has to confirm it.
    const bool is_recalled = !is_new && target.cost != Candidate::Cost::kDown &&
                             entry.copies.at(target.host).verdict == Verdict::kRelease;
    if (!is_recalled && !(is_new && may_add > 0)) continue;
    may_add -= is_new;
    set_state(entry, target.host, CopyState::kFetching);
    order(entry, target.host, Verdict::kKeep);
  }
  release_surplus(entry, targets.hosts);
  return targets.is_improvable;
}

void Planner::release_surplus(Entry& entry, const std::vector<Candidate>& targets) {
  const Request& request = *entry.request;
  const std::size_t needed = request.is_for_all()
                                 ? std::clamp<std::size_t>(targets.size(), 1, kVerifiedOfAll)
                                 : request.copies;
  std::set<HostNumber> chosen;
  std::vector<HostNumber> keepers, surplus;
  for (const Candidate& target : targets) {
    chosen.insert(target.host);
    if (keepers.size() < needed && target.cost == Candidate::Cost::kComplete &&
        entry.copies.at(target.host).state == CopyState::kComplete)
      keepers.push_back(target.host);
  }
  for (const auto& [number, copy] : entry.copies) {
    const Host& host = ledger_.hosts.at(number);
    const bool is_draining = host.is_up && host.hello.role == Role::kDraining;
    if (is_draining && copy.is_released() && keepers.size() < needed)
      order(entry, number, Verdict::kKeep);
    if (!copy.takes_space() || copy.verdict == Verdict::kRelease || chosen.contains(number) ||
        !host.is_up)
      continue;
    if (copy.state == CopyState::kComplete) surplus.push_back(number);
    // A host that repairs its copy may have the only intact chunks.
    else if (!keepers.empty() || entry.is_new)
      order(entry, number, Verdict::kRelease);
  }
  if (!surplus.empty() && keepers.size() == needed) {
    bool are_verified = true;
    for (const HostNumber number : keepers) {
      const Copy& copy = entry.copies.at(number);
      if (copy.check == Copy::Check::kNone) order_check(entry, number);
      are_verified &= copy.check != Copy::Check::kOrdered;
    }
    if (!are_verified) return;
    for (const HostNumber number : surplus) order(entry, number, Verdict::kRelease);
  }
  // The next release needs new evidence.
  for (auto& [number, copy] : entry.copies)
    if (copy.check == Copy::Check::kPassed) copy.check = Copy::Check::kNone;
}

bool Planner::add_witnesses(Entry& entry) {
  std::size_t witnesses = 0;
  for (const auto& [number, copy] : entry.copies) witnesses += is_witness(ledger_.hosts.at(number));
  if (witnesses >= kWitnesses) return false;
  const Rendezvous scores(SwarmId{entry.request->id.bytes});
  std::vector<Candidate> candidates;
  for (const auto& [number, host] : ledger_.hosts)
    if (is_witness(host) && !entry.copies.contains(number))
      candidates.push_back({number, host.hello.label.zone, Candidate::Cost::kNew,
                            scores.score(host.hello.host.view())});
  for (const Candidate& each : choose_hosts(std::move(candidates), kWitnesses - witnesses)) {
    order(entry, each.host);
    ++witnesses;
  }
  return witnesses < kWitnesses;
}

// ---- queries ----

void Planner::on_query(Session& session, const Query& query) {
  using Kind = Query::Kind;
  auto& entries = ledger_.entries;
  auto each = query.kind == Kind::kById   ? entries.find(query.id)
              : query.kind == Kind::kPage ? entries.upper_bound(query.id)
                                          : entries.begin();
  const std::size_t most = query.kind == Kind::kById ? 1 : kRequestsInPage;
  std::set<RequestId> found;
  std::set<ContentId> contents = {ContentId{query.id.bytes}};
  const auto add = [&](Entry& entry) {
    found.insert(entry.request->id);
    if (const auto content = entry.request->content()) contents.insert(*content);
    plan_if_outdated(entry);
    Tally tally = explain_copies(ledger_, entry, clock_.now);
    if (query.kind == Kind::kById && entry.request->is_for_all())
      tally.down_hosts = down_hosts_for(*entry.request);
    session.replies.emplace_back(std::move(tally));
  };
  const bool filters_owners = query.kind == Kind::kPage && query.extra == Query::Extra::kNone;
  for (; each != entries.end() && found.size() < most; ++each) {
    Entry& entry = each->second;
    if (query.kind == Kind::kPage && entry.request->is_withdrawn()) continue;
    if (filters_owners && entry.request->owner.find(query.text) == std::string::npos) continue;
    if (query.kind == Kind::kByText && !entry.request->matches(query.text)) continue;
    add(entry);
    if (query.kind != Kind::kPage) continue;
    for (Location& location : locations_of(ledger_, entry))
      session.replies.emplace_back(std::move(location));
  }
  if (query.extra == Query::Extra::kOwners) {
    for (auto& [id, entry] : entries)
      if (entry.request->base() == query.id && !found.contains(id)) add(entry);
    for (auto& [id, entry] : entries)
      if (const auto content = entry.request->content();
          content && contents.contains(*content) && !found.contains(id))
        add(entry);
  }
  const bool has_more = query.kind == Kind::kPage && each != entries.end();
  if (query.extra == Query::Extra::kHosts && !has_more)
    for (const HostRow& row : hosts()) {
      session.replies.emplace_back(row);
      if (row.limits) session.replies.emplace_back(*row.limits);
    }
  const bool retires = query.extra == Query::Extra::kRetire;
  const bool is_refused = retires && !authority_.may_retire(query, clock_.unix_time());
  if (retires && !is_refused) retire(session, query);
  if (retires && log_ && !authority_.operators().empty())
    log_(is_refused, is_refused
                         ? "refused to retire " + query.text + ": no operator has signed that"
                         : absl::StrCat("retiring ", query.text, ", signed by operator ",
                                        query.seal->signer.short_hex()));
  Overview end = overview();
  end.is_refused = is_refused;
  end.has_more = has_more;
  session.replies.emplace_back(end);
}

DownHosts Planner::down_hosts_for(const Request& request) const {
  std::vector<HostLabel> hosts;
  for (const auto& [number, host] : ledger_.hosts)
    if (!host.is_up && host.is_eligible_for(request)) hosts.push_back(host.hello.label);
  for (const auto& [id, gone] : gone_) {
    const bool is_in_zone = request.zone.empty() || request.zone == gone.row.host.zone;
    if (gone.row.state == HostRow::State::kDown && gone.row.space > 0 && is_in_zone)
      hosts.push_back(gone.row.host);
  }

  std::ranges::sort(hosts, {}, &HostLabel::name);
  const auto count = static_cast<std::uint32_t>(hosts.size());
  hosts.resize(std::min(hosts.size(), kMaxNamedDownHosts));
  return {count, std::move(hosts)};
}

void Planner::retire(Session& session, const Query& query) {
  const auto is_meant = [&](const HostLabel& label) {
    return label.name == query.text && (query.address.empty() || label.address == query.address);
  };
  for (auto each = ledger_.hosts.begin(); each != ledger_.hosts.end();) {
    const auto& [number, host] = *each++;
    if (!host.is_up && is_meant(host.hello.label)) remove_host(number, HostRow::State::kRetired);
  }
  for (auto& [id, gone] : gone_) {
    if (!is_meant(gone.row.host)) continue;
    gone.row.state = HostRow::State::kRetired;
    session.replies.emplace_back(gone.row);
  }
}

std::vector<RequestPtr> Planner::requests() const {
  return transformed(ledger_.entries, [](const auto& each) { return each.second.request; });
}

std::vector<HostRow> Planner::hosts() const {
  std::vector<HostRow> rows;
  rows.reserve(ledger_.hosts.size() + gone_.size());
  const Operators& operators = known_operators();
  for (const auto& [number, host] : ledger_.hosts) {
    HostRow& row = rows.emplace_back(row_of(ledger_, number, clock_.now));
    if (host.hello.operators != operators)
      absl::StrAppend(&row.problem, row.problem.empty() ? "" : "; ",
                      row.enforces ? "it has another list of operators"
                                   : "it does not enforce operators' signatures");
  }
  for (const auto& [id, gone] : gone_)
    rows.emplace_back(gone.row).silent_seconds =
        static_cast<std::uint64_t>(std::max(to_seconds(clock_.now - gone.heard), 0.0));
  return rows;
}

// Commands must sign for the hosts, even if this planner checks nothing.
const Operators& Planner::known_operators() const {
  if (authority_.operators().empty())
    for (const auto& [number, host] : ledger_.hosts)
      if (!host.hello.operators.empty()) return host.hello.operators;
  return authority_.operators();
}

Overview Planner::overview() const {
  Overview overview{static_cast<std::uint32_t>(hosts_up_), 0, 0, clock_.unix_ms, is_settled()};
  overview.operators = known_operators();
  overview.enforces = !authority_.operators().empty();
  for (const auto& [number, host] : ledger_.hosts) {
    if (!host.is_up) continue;
    overview.space += host.hello.space;
    overview.used += host.footprint.bytes();
  }
  return overview;
}

}  // namespace p2p::replica
