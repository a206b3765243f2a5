#include "peer/upload_queue.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/check.h"

namespace p2p::peer {
namespace {

constexpr std::uint32_t kMaxUnconfirmed = 8;

auto find_send(UploadClient& client, ChunkIndex chunk) {
  return std::ranges::find(client.sends, chunk, &UploadClient::Send::chunk);
}

// A dry client can be served only the chunks that it names.
std::size_t first_place(const UploadClient& client) {
  std::size_t place = 0;
  while (client.dry && place < client.queue.size() && client.queue[place] == kAnyChunk) ++place;
  return place;
}

bool can_be_served(const UploadClient* client) {
  return !client->blocked && first_place(*client) < client->queue.size();
}

}  // namespace

UploadQueue::UploadQueue(Slots slots, Duration patience, const Bitfield& have, Random random,
                         const Tuning& tuning)
    : tuning_(tuning),
      slots_{std::max(slots.first, 1u), std::max({slots.first, slots.most, 1u})},
      mean_send_(
          (slots.first < slots.most ? std::min(patience, tuning_.min_slot_timeout) : patience) /
          tuning_.slot_timeout_factor),
      unsent_(have.all() ? have : Bitfield()),
      chunks_(have.size()),
      giveaway_(have, random) {}

UploadQueue::Pushed UploadQueue::push(UploadClient& client, ChunkIndex chunk,
                                      const Bitfield& theirs) {
  if (client.queue.size() + client.sends.size() >= kMaxQueuedRequests) return Pushed::kTooMany;
  // A chunk that was named and sent may still be on its way when a request for any chunk follows.
  if (client.settled.size() != theirs.size()) set_settled(client, theirs);
  if (chunk != kAnyChunk) {
    if (is_open(client, chunk)) return Pushed::kDuplicate;
    on_has(client, chunk);
  }
  if (client.queue.empty()) {
    waiting_.push_back(&client);
    untried_ += client.turn == 0;
  }
  client.queue.push_back(chunk);
  ++load_;
  return Pushed::kQueued;
}

void UploadQueue::set_settled(UploadClient& client, Bitfield settled) {
  client.settled = std::move(settled);
  for (const ChunkIndex queued : client.queue)
    if (queued != kAnyChunk) client.settled.set(queued);
  for (const UploadClient::Send& send : client.sends) client.settled.set(send.chunk);
  client.dry = false;
}

bool UploadQueue::is_open(UploadClient& client, ChunkIndex chunk) const {
  return std::find(client.queue.begin(), client.queue.end(), chunk) != client.queue.end() ||
         find_send(client, chunk) != client.sends.end();
}

bool UploadQueue::drop_request(UploadClient& client, ChunkIndex chunk) {
  // The last of several for kAnyChunk: the order of the others does not change.
  const auto found = std::find(client.queue.rbegin(), client.queue.rend(), chunk);
  if (found == client.queue.rend()) return false;
  client.queue.erase(std::next(found).base());
  --load_;
  if (client.queue.empty()) leave_waiting(client);
  return true;
}

UploadQueue::Cancelled UploadQueue::cancel(UploadClient& client, ChunkIndex chunk) {
  if (drop_request(client, chunk)) return Cancelled::kRemoved;
  const auto send = find_send(client, chunk);
  if (send == client.sends.end() || send->cancelled) return Cancelled::kUnknown;
  send->cancelled = true;
  if (send->stopping) return Cancelled::kUnknown;
  send->stopping = true;
  return Cancelled::kStop;
}

void UploadQueue::remove(UploadClient& client) {
  load_ -= static_cast<std::uint32_t>(client.queue.size() + client.sends.size());
  if (!client.queue.empty()) leave_waiting(client);
  client.queue.clear();
  for (const UploadClient::Send& send : client.sends) take_back(send);
  client.sends.clear();
  for (const ChunkIndex chunk : std::exchange(client.unconfirmed, {}))
    giveaway_.on_taken_back(chunk);
  std::erase_if(slots_used_, [&](const Slot& slot) { return slot.client == &client; });
  paces_.forget(client.pace);
}

void UploadQueue::on_has(UploadClient& client, ChunkIndex chunk) {
  if (client.settled.size() > 0) client.settled.set(chunk);
  std::erase(client.unconfirmed, chunk);
}

void UploadQueue::on_lost(UploadClient& client, ChunkIndex chunk) {
  if (client.settled.size() > 0) client.settled.reset(chunk);
  client.dry = false;
}

void UploadQueue::on_verified(ChunkIndex chunk) {
  giveaway_.add(chunk);
  if (!filling_) return;
  unsent_.set(chunk);
  wake_dry();
}

void UploadQueue::on_spread(ChunkIndex chunk) {
  if (!filling_ && tracks_first_copies() && unsent_.reset(chunk))
    giveaway_.on_given_by_other(chunk);
}

void UploadQueue::set_filling(bool filling) {
  if (std::exchange(filling_, filling) == filling) return;
  if (filling) unsent_ = Bitfield(chunks_);
  giveaway_.set_unsent(unsent_);
  wake_dry();
}

void UploadQueue::on_gone(ChunkIndex chunk) {
  giveaway_.remove(chunk);
  if (tracks_first_copies()) unsent_.reset(chunk);
}

void UploadQueue::take_back(const UploadClient::Send& send) {
  giveaway_.on_taken_back(send.chunk);
  if (!send.is_first_copy || !giveaway_.has(send.chunk)) return;
  unsent_.set(send.chunk);
  wake_dry();
}

void UploadQueue::become_source(const Bitfield& have) {
  unsent_ = have;
  giveaway_.reset(have);
}

bool UploadQueue::is_first_copy(const UploadClient& client, ChunkIndex requested) const {
  if (requested == kAnyChunk && filling_) return true;
  if (unsent_.none()) return false;
  return requested == kAnyChunk ? unsent_.has_any_not_in(client.settled) : unsent_.test(requested);
}

bool UploadQueue::has_first_copies() const {
  if (unsent_.none()) return false;
  return std::ranges::any_of(slots_used_, &Slot::is_first_copy) ||
         std::ranges::any_of(waiting_, [this](const UploadClient* client) {
           return can_be_served(client) && is_first_copy(*client, client->queue.front());
         });
}

void UploadQueue::wake_dry() {
  for (UploadClient* client : waiting_) client->dry = false;
}

std::uint32_t UploadQueue::open_slots() const {
  const bool is_shared = giveaway_.has_other_source() && !unsent_.none();
  const std::uint32_t most =
      is_shared ? std::min(slots_.most, tuning_.shared_source_slots) : slots_.most;
  const auto usual = static_cast<std::uint32_t>(
      std::min<std::uint64_t>(most, slots_.first + whole_sends_ / tuning_.sends_per_slot));
  return extra_slots_ + std::max(usual, probed_slots_);
}

UploadQueue::Space UploadQueue::space(Time now) const {
  Space space{paces_.is_contested(now)};
  std::uint32_t used = 0, trials = 0;
  for (const Slot& slot : slots_used_) {
    trials += slot.is_trial;
    used += !space.is_contested || !slot.client->pace.is_slow();
  }
  space.has_slot = used < open_slots();
  space.has_trial_slot = untried_ > 0 && trials < trial_slots_;
  return space;
}

bool UploadQueue::has_space_for(const UploadClient& client, const Space& space, Time now) const {
  // Neighbours that are not known to be slow yet may hold all slots.
  if (client.pace.skips_line() && client.sends.empty() &&
      (client.pace.is_fast() || client.pace.under_way.empty()))
    return true;
  if (!space.is_contested || client.pace.is_fast() || client.priority == Priority::kBlocked)
    return space.has_slot;
  if (client.pace.is_slow()) return client.sends.empty() && now >= paces_.slow_turn_at();
  // One chunk tells whether it is slow too.
  const bool is_on_trial =
      !client.pace.under_way.empty() && now - client.pace.since < tuning_.contest_time;
  return space.has_slot && !is_on_trial && (client.turn > 0 || trial_slots_ == 0);
}

bool UploadQueue::is_short_of_slots(Time now) const {
  return !paces_.is_contested(now) && std::ranges::any_of(waiting_, [](const UploadClient* client) {
    return client->sends.empty() && can_be_served(client);
  });
}

UploadQueue::Choice UploadQueue::next_client(Time now) const {
  const Space free = space(now);
  if (!free.has_slot && !free.has_trial_slot && !free.is_contested && !paces_.has_fast()) return {};

  const bool is_fair = turns_ % tuning_.sends_per_fair_send == 0;
  // Two chunks to one neighbour share its connection: they fill no more of our uplink than one.
  // Slow neighbours get turns in proportion to their speed, which soon corrects a wrong verdict.
  const auto rank = [&](const UploadClient& client) {
    const bool is_untried = client.turn == 0 && trial_slots_ > 0;
    return std::tuple(
        client.sends.size(), is_fair ? Priority::kNormal : client.priority,
        free.is_contested && client.pace.is_slow() ? client.pace.best() * client.got : Duration{},
        is_untried ? 0 : client.has(), client.turn);
  };

  UploadClient *best = nullptr, *newest = nullptr;
  for (UploadClient* client : waiting_) {
    if (!can_be_served(client) || client->held_back) continue;
    if (client->turn == 0) newest = client;
    if (has_space_for(*client, free, now) && (best == nullptr || rank(*client) < rank(*best)))
      best = client;
  }
  return best == nullptr && free.has_trial_slot ? Choice{newest, true} : Choice{best};
}

void UploadQueue::leave_waiting(UploadClient& client) {
  const auto found = std::find(waiting_.begin(), waiting_.end(), &client);
  P2P_CHECK(found != waiting_.end());
  waiting_.erase(found);
  untried_ -= client.turn == 0;
}

std::optional<UploadQueue::Start> UploadQueue::start(Time now, const Admit& admit) {
  if (waiting_.empty()) return std::nullopt;
  for (;;) {
    const Choice choice = next_client(now);
    UploadClient* const client = choice.client;
    if (client == nullptr) return std::nullopt;
    const std::size_t place = first_place(*client);
    Start start{client, client->queue[place]};
    if (start.chunk == kAnyChunk && filling_ && !unsent_.has_any_not_in(client->settled)) {
      client->dry = true;
      continue;
    }
    if (admit && !admit(*client)) {
      client->held_back = true;
      continue;
    }
    if (start.chunk == kAnyChunk) {
      // An origin's ranges arrive out of order, and every host's hash and readers stop at the first
      // gap.
      const auto chunk = filling_ ? unsent_.next_set_not_in(client->settled, 0)
                                  : giveaway_.choose(client->settled, client->pace.is_slow() &&
                                                                          paces_.is_contested(now));
      if (chunk) {
        start.chunk = *chunk;
        start.chosen = true;
        client->settled.set(*chunk);
      }
    }
    client->queue.erase(client->queue.begin() + static_cast<std::ptrdiff_t>(place));
    if (client->queue.empty()) leave_waiting(*client);
    if (start.chunk == kAnyChunk) {
      --load_;
      return start;
    }
    begin_send(choice, start.chunk, now);
    return start;
  }
}

void UploadQueue::begin_send(const Choice& choice, ChunkIndex chunk, Time now) {
  UploadClient& client = *choice.client;
  untried_ -= client.turn == 0 && !client.queue.empty();
  // A reader that keeps no chunks confirms none, so it cannot be measured.
  if (client.got > client.held + kMaxUnconfirmed)
    paces_.forget(client.pace);
  else
    client.pace.on_started(chunk, now);
  if (client.pace.is_slow() && paces_.is_contested(now)) paces_.on_slow_turn(now);
  client.turn = ++turns_;
  client.waits_since = now;
  const bool is_first = tracks_first_copies() && unsent_.reset(chunk);
  client.sends.push_back({chunk, now, is_first});
  slots_used_.push_back({&client, chunk, now, is_first, choice.is_trial});
  giveaway_.on_given(chunk);
}

std::optional<UploadClient::Send> UploadQueue::finish(UploadClient& client, ChunkIndex chunk,
                                                      bool whole, Time now) {
  const auto found = find_send(client, chunk);
  if (found == client.sends.end()) return std::nullopt;
  const UploadClient::Send send = *found;
  client.sends.erase(found);
  --load_;
  const auto slot = std::find_if(slots_used_.begin(), slots_used_.end(), [&](const Slot& used) {
    return used.client == &client && used.chunk == chunk;
  });
  if (slot != slots_used_.end()) slots_used_.erase(slot);
  client.blocked = client.blocked && !client.sends.empty();
  if (whole) {
    ++whole_sends_;
    ++client.got;
    if (send.is_first_copy && client.unconfirmed.size() < kMaxQueuedRequests)
      client.unconfirmed.push_back(chunk);
    mean_send_ += (now - send.since - mean_send_) / tuning_.send_mean_parts;
  } else {
    client.pace.take(chunk);
    take_back(send);
  }
  return send;
}

Duration UploadQueue::patience() const {
  return std::clamp(tuning_.slot_timeout_factor * mean_send_, tuning_.min_slot_timeout,
                    tuning_.max_slot_timeout);
}

void UploadQueue::on_timeout(Time now) {
  std::erase_if(slots_used_, [&](const Slot& slot) {
    if (now - slot.since < patience()) return false;
    return slot.client->blocked = true;
  });
}

Time UploadQueue::next_timeout() const {
  if (slots_used_.empty()) return kNever;
  return slots_used_.front().since + patience();
}

std::uint32_t UploadQueue::load_beside(const UploadClient& client) const {
  return load_ - static_cast<std::uint32_t>(client.queue.size() + client.sends.size());
}

}  // namespace p2p::peer
