#include "copy/coordinator.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "base/units.h"

namespace p2p::copy {
namespace {

// At the source, the number of a stream has that of its host in these upper bits.
constexpr int kHostShift = 32;

}  // namespace

Coordinator::Coordinator(Plan plan, Handlers handlers, Time now)
    : plan_(std::move(plan)),
      handlers_(std::move(handlers)),
      members_(plan_.names.size()),
      next_ping_(now),
      progressed_(now) {}

void Coordinator::on_timeout(Time now) {
  const bool pings = now >= next_ping_;
  if (pings) next_ping_ = now + kPingInterval;
  const Duration timeout = plan_.timeout;
  for (std::size_t number = 0; number < started_; ++number) {
    const Member& member = members_[number];
    if (pings) send(number, {});
    if (timeout == Duration::zero() || member.state == State::kClosed) continue;
    const auto give_up = [&](const char* what, Duration time) {
      on_closed(number, {ErrorCode::kUnreachable, what + format_duration(time), Cause::kTimeout});
    };
    if (now - member.heard > timeout)
      give_up(member.state == State::kStarting ? "its shell did not start p2p, and was silent for "
                                               : "no response for ",
              timeout);
    else if (source_ && number > 0 && member.state == State::kReady && !member.is_done &&
             now - progressed_ > kStuckTimeouts * timeout)
      give_up("its disk may hang, or another process is writing the target: no progress for ",
              kStuckTimeouts * timeout);
  }
  start_more(now);
}

void Coordinator::start_more(Time now) {
  auto busy = static_cast<std::size_t>(std::ranges::count_if(members_, [&](const Member& each) {
    return each.state == State::kStarting && now - each.heard < kHandshakeSlotTime;
  }));
  for (; busy < kHandshakesAtOnce && started_ < members_.size() && !source_failure_; ++busy) {
    members_[started_] = {State::kStarting, now};
    handlers_.start(started_++);
  }
}

void Coordinator::on_ready(std::size_t number, Time now) {
  if (members_[number].state != State::kStarting) return;
  members_[number].state = State::kReady;
  number == 0 ? send(0, frame_of(plan_.seed)) : send_job(number, now);
  start_more(now);
}

void Coordinator::send_job(std::size_t number, Time now) {
  if (!source_) return;
  send(number, frame_of(plan_.fetch));
  progressed_ = now;
}

void Coordinator::send(std::size_t number, const Frame& frame) {
  if (members_[number].state == State::kReady) handlers_.send(number, frame);
}

void Coordinator::on_frame(std::size_t number, Frame frame, Time now) {
  if (members_[number].state != State::kReady || frame.type == Frame::Type::kPing) return;
  if (frame.type != Frame::Type::kMessage) return forward(number, std::move(frame));
  const auto handle = [&](const auto& message) { on_message(number, message, now); };
  const Status handled =
      number == 0
          ? dispatch<Seeding, Progress, Failed>(frame, handle)
          : dispatch<Progress, Listening, Probed, PendingChange, Done, Failed>(frame, handle);
  if (!handled) on_closed(number, handled.error());
}

void Coordinator::forward(std::size_t number, Frame frame) {
  const std::size_t host = number == 0 ? frame.stream >> kHostShift : number;
  const auto stream = static_cast<std::uint32_t>(frame.stream);
  if (host == 0 || host >= members_.size()) return;
  if (frame.type == Frame::Type::kOpen) members_[host].streams.insert(stream);
  if (frame.type == Frame::Type::kClose) members_[host].streams.erase(stream);
  frame.stream = std::uint64_t{number} << kHostShift | stream;
  send(number == 0 ? host : 0, frame);
}

void Coordinator::on_message(std::size_t, const Seeding& seeding, Time now) {
  if (source_) return;
  source_ = plan_.fetch.source = seeding;
  for (std::size_t number = 1; number < started_; ++number) send_job(number, now);
}

void Coordinator::on_message(std::size_t number, const Progress& progress, Time now) {
  Member& member = members_[number];
  if (std::exchange(member.progress, progress) != progress && !member.is_done) progressed_ = now;
}

void Coordinator::on_message(std::size_t number, const Listening& listening, Time) {
  members_[number].is_tunnelled = listening.is_tunnelled;
  if (!first_ || members_[first_->first].state != State::kReady)
    first_ = {number, listening.address};
  else if (!has_warned_ && probing_.insert(number).second)
    send(number, frame_of(Probe{first_->second}));
}

void Coordinator::on_message(std::size_t number, const Probed& probed, Time) {
  if (probing_.erase(number) == 0 || probed.is_reachable ||
      members_[first_->first].state != State::kReady)
    return;
  has_warned_ = true;
  probing_.clear();
  handlers_.warn(
      absl::StrCat(plan_.names[number], " cannot reach ", plan_.names[first_->first], " at ",
                   first_->second.to_string(), ", so hosts may each get a whole copy ",
                   members_[number].is_tunnelled ? "through ssh" : "from the source",
                   ". They need one open and unused TCP port, which you pass as --port"));
}

void Coordinator::on_message(std::size_t number, const PendingChange& change, Time) {
  handlers_.on_change(number, change);
}

void Coordinator::on_message(std::size_t number, const Done& done, Time now) {
  if (std::exchange(members_[number].is_done, true)) return;
  ++ended_;
  progressed_ = now;
  handlers_.on_outcome(number, done);
}

void Coordinator::on_message(std::size_t number, const Failed& failed, Time) {
  on_closed(number, {error_code_of(failed.exit_code), failed.message, parse_cause(failed.cause)});
}

void Coordinator::on_closed(std::size_t number, const Error& why) {
  Member& member = members_[number];
  if (std::exchange(member.state, State::kClosed) == State::kClosed) return;
  handlers_.kill(number);
  // The source then gives the chunks that it has promised this host to others.
  for (const std::uint32_t stream : std::exchange(member.streams, {}))
    send(0, {Frame::Type::kClose, std::uint64_t{number} << kHostShift | stream});
  probing_.erase(number);
  if (number == 0 && ended_ + 1 < members_.size()) source_failure_ = why;
  if (number == 0 || member.is_done) return;
  member.has_failed = true;
  ++ended_;
  handlers_.on_outcome(number, why);
}

bool Coordinator::is_finished() const {
  return source_failure_ || (ended_ + 1 == members_.size() && probing_.empty());
}

Coordinator::Totals Coordinator::totals() const {
  Totals totals{members_.size() - 1};
  for (std::size_t number = 1; number < members_.size(); ++number) {
    const Member& member = members_[number];
    totals.done += member.is_done;
    totals.failed += member.has_failed;
    if (member.has_failed || !source_) continue;
    const std::uint64_t total = member.progress.total > 0 ? member.progress.total : source_->bytes;
    totals.total += total;
    totals.bytes += member.is_done ? total : std::min(member.progress.bytes, total);
  }
  if (!source_)
    totals.bytes = members_[0].progress.bytes, totals.total = members_[0].progress.total;
  return totals;
}

}  // namespace p2p::copy
