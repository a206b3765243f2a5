#include "peer/request_ledger.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "base/check.h"

namespace p2p::peer {
namespace {

// A neighbour is dropped after rejecting this many advertised chunks in a row.
constexpr std::uint32_t kMaxIdleRejects = 32;
constexpr Duration kBusyPause = std::chrono::seconds(1);
// A Cancel must be answered within this multiple of Tuning::stuck_after.
constexpr int kCancelTimeoutFactor = 3;

}  // namespace

RequestLedger::RequestLedger(SwarmState& state, std::vector<PartialChunk> partial)
    : state_(state),
      speeds_(state.tuning.overdue_floor),
      taken_(state.have.size(), true),
      times_asked_(state.have.size()),
      partial_(state, std::move(partial)) {
  for (ChunkIndex chunk = state.have.next_clear(0); chunk < state.have.size();
       chunk = state.have.next_clear(chunk + 1))
    if (!state.is_left_out(chunk)) reopen(chunk);
}

void RequestLedger::request(Neighbour& neighbour, ChunkIndex chunk, Time now) {
  P2P_CHECK(neighbour.asks.size() < kMaxQueuedRequests);
  if (neighbour.live + neighbour.overdue == 0) neighbour.last_gain = now;
  const double expected = speeds_.expected_seconds(neighbour);
  partial_.before_request(neighbour, chunk, now);
  if (chunk == kAnyChunk) tell_held(neighbour, now);
  Ask ask{.chunk = chunk};
  if (chunk != kAnyChunk) ask.bytes = partial_.length_from(neighbour, chunk);
  ask.asked_at = now;
  ask.queue = static_cast<float>(neighbour.asks.size() + neighbour.load + 1);
  ask.expected_at = now + from_seconds(expected);
  // Other requests may overtake it, and fill each of the neighbour's slots once.
  const Duration overtaken = from_seconds(state_.tuning.upload_slots * speeds_.measured_seconds());
  ask.overdue_at =
      now + from_seconds(expected * state_.tuning.overdue_factor) +
      std::max(state_.tuning.overdue_floor, std::min(overtaken, state_.tuning.stuck_after / 2));
  neighbour.asks.push_back(ask);
  ++neighbour.live;
  ++live_;
  state_.wake_by(ask.overdue_at);
  if (chunk == kAnyChunk) {
    ++neighbour.unanswered_anys;
    ++anys_;
  } else {
    P2P_CHECK(neighbour.have.test(chunk) && !state_.have.test(chunk));
    ++times_asked_[chunk];
    close(chunk);
    state_.actions.emplace_back(ReceiveChunk{neighbour.connection, chunk});
  }
  state_.send(neighbour, Request{chunk}, now);
}

void RequestLedger::cancel(Neighbour& neighbour, Ask& ask, Time now) {
  P2P_CHECK(!ask.cancelled);
  if (ask.chunk != kAnyChunk) {
    state_.actions.emplace_back(DropChunk{neighbour.connection, ask.chunk});
    if (ask.bytes_left() == 0) return erase(neighbour, ask);
  }
  uncount(neighbour, ask);
  ask.cancelled = true;
  ask.overdue_at = now + kCancelTimeoutFactor * state_.tuning.stuck_after;
  state_.wake_by(ask.overdue_at);
  state_.send(neighbour, Cancel{ask.chunk}, now);
}

void RequestLedger::mark_overdue(Neighbour& neighbour, Ask& ask, Time now) {
  speeds_.learn(neighbour, ask, now, true);
  if (std::exchange(ask.overdue, true)) return;
  --neighbour.live;
  --live_;
  extras_ -= ask.extra;
  ++neighbour.overdue;
  ++overdue_;
  if (ask.chunk != kAnyChunk) return;
  --anys_;
  next_epoch();
}

void RequestLedger::reopen(ChunkIndex chunk) {
  if (state_.have.test(chunk) || times_asked_[chunk] > 0 || is_held(chunk)) return;
  taken_.reset(chunk);
  state_.neighbours.availability().open(chunk);
  next_epoch();
}

void RequestLedger::hold(Bitfield chunks, const std::vector<PartialChunk>& partial) {
  P2P_CHECK(chunks.size() == taken_.size());
  partial_.add(partial);
  const Bitfield before = std::exchange(held_, std::move(chunks));
  for (ChunkIndex chunk = held_.next_set(0); chunk < held_.size();
       chunk = held_.next_set(chunk + 1))
    close(chunk);
  for (ChunkIndex chunk = before.next_set(0); chunk < before.size();
       chunk = before.next_set(chunk + 1))
    reopen(chunk);
}

void RequestLedger::release(ChunkIndex chunk, ReleaseAs how) {
  if (!is_held(chunk)) return;
  held_.reset(chunk);
  if (how == ReleaseAs::kWhole) partial_.on_misfit(chunk);
  reopen(chunk);
}

// A released chunk is told only while it is open. Otherwise the neighbour might give a chunk that
// it has just sent for a request by name.
void RequestLedger::tell_held(Neighbour& neighbour, Time now) {
  if (held_.size() == 0) return;
  Bitfield& told = neighbour.told_held;
  if (told.size() == 0) told = Bitfield(held_.size());
  Hold hold;
  const auto add = [&](std::vector<ChunkIndex>& list, ChunkIndex chunk) {
    if (list.size() == kMaxChunksInHave) state_.send(neighbour, std::exchange(hold, {}), now);
    list.push_back(chunk);
  };
  for (ChunkIndex chunk = held_.next_set_not_in(told, 0); chunk < told.size();
       chunk = held_.next_set_not_in(told, chunk + 1)) {
    told.set(chunk);
    add(hold.held, chunk);
  }
  for (ChunkIndex chunk = told.next_set_not_in(taken_, 0); chunk < told.size();
       chunk = told.next_set_not_in(taken_, chunk + 1)) {
    if (neighbour.find_ask(chunk) != nullptr) continue;
    told.reset(chunk);
    add(hold.released, chunk);
  }
  if (hold != Hold{}) state_.send(neighbour, std::move(hold), now);
}

void RequestLedger::close(ChunkIndex chunk) {
  taken_.set(chunk);
  state_.neighbours.availability().close(chunk);
}

void RequestLedger::forget(Neighbour& neighbour) {
  speeds_.forget(neighbour);
  while (!neighbour.asks.empty()) {
    const Ask last = neighbour.asks.back();
    erase(neighbour, neighbour.asks.back());
    if (!last.cancelled && last.chunk != kAnyChunk) reopen(last.chunk);
  }
}

void RequestLedger::uncount(Neighbour& neighbour, const Ask& ask) {
  if (ask.chunk != kAnyChunk) --times_asked_[ask.chunk];
  if (ask.overdue) {
    --neighbour.overdue;
    --overdue_;
    return;
  }
  --neighbour.live;
  --live_;
  extras_ -= ask.extra;
  if (ask.chunk != kAnyChunk) return;
  --anys_;
  next_epoch();
}

void RequestLedger::erase(Neighbour& neighbour, const Ask& ask) {
  if (!ask.cancelled) uncount(neighbour, ask);
  if (ask.chunk == kAnyChunk) --neighbour.unanswered_anys;
  state_.stats.duplicate_bytes += ask.received_bytes;
  neighbour.asks.erase(neighbour.asks.begin() + (&ask - neighbour.asks.data()));
}

void RequestLedger::cancel_elsewhere(const Neighbour* sender, ChunkIndex chunk, Time now) {
  if (times_asked_[chunk] == 0) return;
  for (const auto& neighbour : state_.neighbours.all()) {
    Ask* const ask = neighbour.get() == sender ? nullptr : neighbour->find_ask(chunk);
    if (ask == nullptr || ask->cancelled) continue;
    speeds_.learn(*neighbour, *ask, now, true);
    cancel(*neighbour, *ask, now);
  }
}

Violation RequestLedger::on_give(Neighbour& neighbour, const Give& give, Time now) {
  const ChunkIndex chunk = give.chunk;
  Ask* const ask = neighbour.find_ask(kAnyChunk);
  if (ask == nullptr) return absl::StrCat("chunk ", chunk, " was not requested");
  // The data of two requests for one chunk could not be told apart.
  if (neighbour.find_ask(chunk)) return absl::StrCat("chunk ", chunk, " was already granted");
  neighbour.load = give.load;
  state_.neighbours.add_chunk(neighbour, chunk);
  neighbour.nothing_at = 0;
  --neighbour.unanswered_anys;
  ask->chunk = chunk;
  ask->bytes = partial_.length_from(neighbour, chunk);
  if (ask->cancelled) {
    state_.actions.emplace_back(DropChunk{neighbour.connection, chunk});
    state_.send(neighbour, Cancel{chunk}, now);
    return {};
  }
  ++times_asked_[chunk];
  if (!ask->overdue) --anys_;
  if (taken_.test(chunk) || partial_.is_stale(neighbour, chunk)) {
    has_collided_ |= taken_.test(chunk);
    next_epoch();
    cancel(neighbour, *ask, now);
    return {};
  }
  close(chunk);
  state_.actions.emplace_back(ReceiveChunk{neighbour.connection, chunk});
  return {};
}

Violation RequestLedger::on_reject(Neighbour& neighbour, const Reject& reject, Time now) {
  const ChunkIndex chunk = reject.chunk;
  const bool is_cancel = reject.reason == RejectReason::kCancelled;
  const Ask* const ask = neighbour.find_ask(chunk, is_cancel);
  if (ask == nullptr) return {};
  const bool was_live = !ask->cancelled;
  const bool is_temporary = is_cancel || reject.reason == RejectReason::kBusy;
  erase(neighbour, *ask);
  neighbour.last_gain = now;
  neighbour.nothing_at = 0;
  if (was_live && is_temporary) {
    speeds_.forget(neighbour);
    neighbour.not_before = now + kBusyPause;
    state_.wake_by(neighbour.not_before);
    // An uploader cancels a chunk by itself only if it cannot read it.
    if (is_cancel && chunk != kAnyChunk) {
      neighbour.cannot_read = true;
      if (!std::exchange(neighbour.read_failure_reported, true))
        state_.actions.emplace_back(
            Report{neighbour.connection, neighbour.peer, Problem::kUnreadable, chunk});
    }
  } else if (chunk == kAnyChunk) {
    neighbour.any_refused = true;
  } else if (!is_temporary) {
    state_.neighbours.remove_chunk(neighbour, chunk);
    ++neighbour.idle_rejects;
    if (reject.reason == RejectReason::kSourceChanged &&
        !std::exchange(neighbour.source_reported, true))
      state_.actions.emplace_back(
          Report{neighbour.connection, neighbour.peer, Problem::kSourceChanged, chunk});
  }
  if (was_live && chunk != kAnyChunk) reopen(chunk);
  if (neighbour.idle_rejects > kMaxIdleRejects)
    return "rejected too many requests for advertised chunks";
  return {};
}

void RequestLedger::on_data(Neighbour& neighbour, ChunkIndex chunk, std::uint32_t bytes, bool kept,
                            Time now) {
  Ask* const ask = neighbour.find_ask(chunk);
  // A live request's bytes are dropped if the chunk was given, rejected and given again while our
  // DropChunk was on its way. That request times out.
  if (ask == nullptr || (!kept && !ask->cancelled)) {
    state_.stats.duplicate_bytes += bytes;
    return;
  }
  if (ask->received_bytes == 0) ask->first_byte_at = now;
  ask->received_bytes += bytes;
  ask->last_byte_at = now;
  if (!ask->cancelled) {
    neighbour.last_gain = now;
    neighbour.cannot_read = false;
  } else if (ask->bytes_left() == 0) {
    erase(neighbour, *ask);
    neighbour.nothing_at = 0;
  }
}

void RequestLedger::on_verified(Neighbour* sender, ChunkIndex chunk, Time now) {
  const bool is_new = !state_.have.test(chunk);
  if (sender != nullptr) {
    sender->last_heard = sender->last_gain = now;
    sender->idle_rejects = 0;
    if (Ask* const ask = sender->find_ask(chunk)) {
      speeds_.learn(*sender, *ask, now, false);
      if (is_new) ask->received_bytes = 0;  // not duplicate bytes
      erase(*sender, *ask);
    }
  }
  if (!is_new) return;
  if (is_held(chunk)) held_.reset(chunk);
  close(chunk);
  cancel_elsewhere(sender, chunk, now);
}

void RequestLedger::on_misfit(Neighbour* sender, ChunkIndex chunk, Time now) {
  partial_.on_misfit(chunk);
  if (is_held(chunk)) held_.reset(chunk);
  const Ask* const ask = sender == nullptr ? nullptr : sender->find_ask(chunk);
  // If the request was cancelled meanwhile, this may be a new one.
  if (ask != nullptr && ask->bytes_left() == 0) {
    sender->last_gain = now;
    sender->nothing_at = 0;
    erase(*sender, *ask);
  }
  // The same ranges from other neighbours would not fit either.
  cancel_elsewhere(sender, chunk, now);
  reopen(chunk);
}

}  // namespace p2p::peer
