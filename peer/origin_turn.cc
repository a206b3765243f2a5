#include "peer/origin_turn.h"

#include <algorithm>
#include <utility>

#include "base/take_front.h"

namespace p2p::peer {
namespace {

constexpr std::size_t kMaxIdleSources = 64;
// However many neighbours there are, nobody waits for more turns than these.
constexpr std::ptrdiff_t kMostTurns = 12;

std::uint32_t age_of(Time said, Time now) {
  return static_cast<std::uint32_t>(
      std::chrono::duration_cast<std::chrono::milliseconds>(now - said).count());
}

}  // namespace

OriginTurn::OriginTurn(const PeerId& self, bool may_read, Time now)
    : self_(self),
      may_read_(may_read),
      started_(now),
      vacant_(now + kSourceFirst),
      progress_(now) {}

void OriginTurn::say(ConnectionId connection, const Source& source) {
  actions_.emplace_back(SendMessage{connection, source});
}

void OriginTurn::tell(const Source& source, std::optional<ConnectionId> but) {
  for (const auto& [connection, peer] : neighbours_)
    if (connection != but && peer != source.peer) say(connection, source);
}

void OriginTurn::on_connected(ConnectionId connection, const PeerId& peer, Time now) {
  neighbours_[connection] = peer;
  if (sends_beats()) {
    next_beat_ = std::min(next_beat_, now + kSourceBeat);
    say(connection, {self_, std::max(beat_, 1u)});
  } else if (has_source(now)) {
    say(connection, {heard_->peer, heard_->beat, age_of(heard_->said, now)});
  }
}

void OriginTurn::on_disconnected(ConnectionId connection, Time now) {
  const auto found = neighbours_.find(connection);
  if (found == neighbours_.end()) return;
  const PeerId peer = found->second;
  neighbours_.erase(found);
  if (!heard_ || heard_->peer != peer) return;
  heard_->until = std::min(heard_->until, now + kSourceLost);
  vacant_ = heard_->until;
}

void OriginTurn::on_source(ConnectionId connection, const Source& source, Time now) {
  const Time said = now - std::chrono::milliseconds(source.age_ms);
  if (source.peer == self_ || idle_.contains(source.peer) || now - said >= kSourceGone) return;
  const bool is_known = heard_ && heard_->peer == source.peer;
  if (source.beat == kNoSource) {
    if (is_known) vacant_ = heard_->until = std::min(heard_->until, now);
    return;
  }
  if (is_known && source.beat <= heard_->beat) return;
  // The lowest of those that are there counts; a peer that has gone frees space for any.
  if (!is_known && has_source(now) && heard_->peer < source.peer) return;
  if (sends_beats() && self_ < source.peer) return;  // it hears of us with our next beat
  heard_ = Heard{source.peer, source.beat, said, said + kSourceSilent};
  vacant_ = heard_->until;
  is_first_ = false;
  if (!is_known) progress_ = now;
  if (reading_) stop();
  tell(source, connection);
}

void OriginTurn::on_alone(Time now) {
  if (!neighbours_.empty() || has_source(now)) return;
  vacant_ = std::min(vacant_, now);
  is_first_ = !reading_;
}

void OriginTurn::expect_no_source(Time now) {
  if (!has_source(now)) vacant_ = std::min(vacant_, now + kTurnStep);
}

void OriginTurn::on_joining(Time now) {
  if (std::ssize(neighbours_) < kMostTurns && !heard_ && !is_first_)
    vacant_ = std::max(vacant_, std::min(now + kTurnStep, started_ + kSourceGone));
}

void OriginTurn::set_missing(bool missing, Time now) {
  if (!std::exchange(missing_, missing) && missing) progress_ = now;
}

void OriginTurn::on_complete(Time now) {
  complete_ = true;
  missing_ = false;
  if (reading_) stop();
  next_beat_ = now;
}

void OriginTurn::on_incomplete() {
  if (std::exchange(complete_, false)) tell({self_, kNoSource});
}

void OriginTurn::on_failed(Time now) {
  reading_ = false;
  retry_at_ = now + kFailedPause;
  tell({self_, kNoSource});
}

void OriginTurn::stop() {
  reading_ = false;
  actions_.emplace_back(StopReading{});
}

// Neighbours with lower ids come first, except those that arrived while the first peer was opening
// its store: they are waiting for it.
Time OriginTurn::own_turn() const {
  if (!may_read_ || !missing_ || sends_beats()) return kNever;
  const Time earliest = std::max(vacant_, retry_at_);
  if (is_first_) return earliest;
  const auto before = std::count_if(neighbours_.begin(), neighbours_.end(),
                                    [&](const auto& each) { return each.second < self_; });
  return earliest + std::min(before, kMostTurns) * kTurnStep;
}

void OriginTurn::begin(Time now) {
  reading_ = true;
  is_first_ = false;
  heard_.reset();
  progress_ = next_beat_ = now;
  actions_.emplace_back(StartReading{});
}

Time OriginTurn::next_timeout() const {
  const Time beat = sends_beats() && !neighbours_.empty() ? next_beat_ : kNever;
  const Time idle = missing_ && heard_ && !sends_beats() ? progress_ + kSourceIdle : kNever;
  return std::min({beat, own_turn(), idle});
}

void OriginTurn::on_timeout(Time now) {
  // A source that is gone must not keep next_timeout() in the past.
  if (!has_source(now) && now - progress_ >= kSourceIdle) progress_ = now;
  if (missing_ && has_source(now) && !sends_beats() && now - progress_ >= kSourceIdle) {
    if (idle_.size() == kMaxIdleSources) idle_.clear();
    idle_.insert(heard_->peer);
    heard_.reset();
    vacant_ = progress_ = now;
  }
  if (now >= own_turn()) begin(now);
  if (!sends_beats() || now < next_beat_) return;
  next_beat_ = now + kSourceBeat;
  // A lower one speaks for all; but who reads is to be asked for chunks, and so speaks for itself.
  if (!reading_ && has_source(now) && heard_->peer < self_) return;
  ++beat_;
  tell({self_, beat_});
}

std::optional<TurnAction> OriginTurn::poll_action() { return take_front(actions_); }

}  // namespace p2p::peer
