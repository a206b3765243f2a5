#include "peer/uploader.h"

#include <algorithm>

#include "absl/strings/str_cat.h"

namespace p2p::peer {
namespace {

// A neighbour may have been sent this many chunks more than it reports, since its Haves are late.
constexpr std::uint32_t kMaxUnreported = 32;
// This many slow readers are protected from being replaced, or nothing would get through a link
// that many share. Not all are, since a peer that never reads looks the same.
constexpr int kMaxSlowReaders = 8;
// A new request waits behind at most about this many requests for other contents.
constexpr std::uint32_t kMaxLoadOfOthers = 20;
// A search for fast neighbours and for room from the start costs a crowd of equals about ten chunk
// times. A content of up to this many chunks cannot afford that, and searches only among
// latecomers.
constexpr ChunkIndex kMaxChunksWithoutSearch = 128;
// A source that is the bottleneck leads its neighbours by less than this factor, plus the chunks
// that are on their way through the crowd.
constexpr std::uint32_t kMaxLeadFactor = 2, kMinLead = 32;
// A neighbour has at least this long to get a chunk from other peers.
constexpr Duration kMinYieldTime = std::chrono::milliseconds(500);

ChunkIndex chunks_for_search(const SwarmState& state) {
  return state.have.size() > kMaxChunksWithoutSearch ? state.have.size() : 0;
}

}  // namespace

Uploader::Uploader(SwarmState& state, Budget& budget, SwarmTag tag, Random random)
    : state_(state),
      claim_(budget, tag, state.layout.total_bytes),
      queue_({state.tuning.first_slots,
              state.have.all() ? state.tuning.seeder_slots : state.tuning.upload_slots},
             state.tuning.stuck_after, state.have, random, state.tuning),
      probe_(state.tuning, chunks_for_search(state) > 0) {}

Violation Uploader::on_request(Neighbour& neighbour, ChunkIndex chunk, Time now) {
  if (chunk != kAnyChunk && !state_.have.test(chunk)) {
    if (state_.lost.size() == 0 || !state_.lost.test(chunk))
      return absl::StrCat("request for chunk ", chunk, ", not advertised");
    // The request crossed with our Lost.
    state_.send(neighbour, Reject{chunk, RejectReason::kSourceChanged}, now);
    return {};
  }
  if (chunk != kAnyChunk && neighbour.have.test(chunk)) {
    state_.send(neighbour, Reject{chunk, RejectReason::kNotHere}, now);
    return {};
  }
  if (neighbour.uploads.queue.empty()) neighbour.uploads.waits_since = now;
  has_latecomer_ |= neighbour.uploads.turn == 0 && neighbour.uploads.queue.empty() &&
                    queue_.whole_sends() > 0 && is_source();
  switch (queue_.push(neighbour.uploads, chunk, neighbour.have)) {
    case UploadQueue::Pushed::kDuplicate:
      return absl::StrCat("chunk ", chunk, " requested twice");
    case UploadQueue::Pushed::kTooMany:
      return "too many requests";
    case UploadQueue::Pushed::kQueued:
      state_.wake_by(now + kLoadInterval);
  }
  return {};
}

// The connection keeps the ranges.
Violation Uploader::on_partial(Neighbour& neighbour, const Partial& partial) const {
  for (const PartialChunk& each : partial.chunks)
    if (queue_.is_open(neighbour.uploads, each.chunk))
      return absl::StrCat("chunk ", each.chunk, " was declared partial after it was requested");
  return {};
}

// A release undoes only what the Hold did, so a chunk that was given before is not given again.
void Uploader::on_hold(Neighbour& neighbour, const Hold& hold) const {
  UploadClient& client = neighbour.uploads;
  if (client.settled.size() == 0) UploadQueue::set_settled(client, neighbour.have);
  if (neighbour.holds.size() == 0) neighbour.holds = Bitfield(state_.have.size());
  for (const ChunkIndex chunk : hold.held)
    if (client.settled.set(chunk)) neighbour.holds.set(chunk);
  for (const ChunkIndex chunk : hold.released)
    if (neighbour.holds.reset(chunk) && !neighbour.have.test(chunk) &&
        !queue_.is_open(client, chunk))
      UploadQueue::on_lost(client, chunk);
}

void Uploader::on_cancel(Neighbour& neighbour, ChunkIndex chunk, Time now) {
  switch (queue_.cancel(neighbour.uploads, chunk)) {
    case UploadQueue::Cancelled::kUnknown:
      return;  // it crossed with the response
    case UploadQueue::Cancelled::kRemoved:
      return state_.send(neighbour, Reject{chunk, RejectReason::kCancelled}, now);
    case UploadQueue::Cancelled::kStop:
      state_.actions.emplace_back(StopSending{neighbour.connection, chunk});
  }
}

void Uploader::on_send_progress(Neighbour& neighbour, ChunkIndex chunk, std::uint32_t bytes,
                                Time now) {
  auto& sends = neighbour.uploads.sends;
  const auto send = std::ranges::find(sends, chunk, &UploadClient::Send::chunk);
  if (send != sends.end() && bytes > send->sent_bytes)
    count_sent(bytes - std::exchange(send->sent_bytes, bytes), now);
}

void Uploader::count_sent(std::uint32_t bytes, Time now) {
  state_.stats.sent_bytes += bytes;
  if (is_source()) state_.on_source_data(0, bytes, now);

  paid_bytes_ += bytes;
  // Requests that wait for the host's other contents are no sign of a fault.
  const bool is_sending = queue_.used_slots() > 0;
  if (paid_bytes_ < kSourceProgressBytes && is_sending) return;
  paid_bytes_ = 0;
  owes_since_ = is_sending ? now : kNever;
}

std::optional<Duration> Uploader::source_silence(Time now) const {
  if (!is_source()) return std::nullopt;
  return now - std::min(owes_since_, now);
}

void Uploader::on_send_ended(Neighbour& neighbour, ChunkIndex chunk, Outcome outcome, Time now) {
  const auto send = queue_.finish(neighbour.uploads, chunk, outcome == Outcome::kSent, now);
  if (!send) return;
  switch (outcome) {
    case Outcome::kStopped:
      return state_.send(neighbour, Reject{chunk, RejectReason::kCancelled}, now);
    case Outcome::kUnreadable:
      return state_.send(neighbour, Reject{chunk, RejectReason::kSourceChanged}, now);
    case Outcome::kSent:  // the whole chunk also answers a Cancel
      count_sent(state_.layout.length_of(chunk) - send->sent_bytes, now);
      claim_.on_transferred(state_.layout.length_of(chunk), now);
  }
}

void Uploader::on_have(Neighbour& neighbour, const std::vector<ChunkIndex>& chunks, Time now) {
  Pace& pace = neighbour.uploads.pace;
  if (neighbour.have.all()) return queue_.paces().forget(pace);
  std::uint64_t bytes = 0;
  for (const ChunkIndex chunk : chunks)
    if (pace.take(chunk) && !queue_.is_open(neighbour.uploads, chunk))
      bytes += state_.layout.length_of(chunk);
  if (bytes == 0) return;
  if (claim_.is_handing_over(now)) return pace.restart(now);

  queue_.paces().on_confirmed(pace, static_cast<double>(bytes) / state_.layout.usual_length(), now);
  std::uint32_t flows = 1;
  std::size_t asking = 0;
  for (const auto& each : state_.neighbours.all()) {
    UploadClient& other = each->uploads;
    asking += !other.queue.empty() || !other.sends.empty();
    if (each->peer == neighbour.peer) continue;
    if (other.pace.under_way.empty()) queue_.paces().reconsider(other.pace);
    // Without a send in progress, a neighbour that has never confirmed a chunk may only be silent.
    const bool is_known = !other.sends.empty() || other.pace.last != Duration{};
    if (other.pace.under_way.empty() || !is_known) continue;
    queue_.paces().compare(pace, other.pace, now);
    flows += each->use == ConnectionUse::kFirst && !other.sends.empty();
  }
  const bool is_short = queue_.is_short_of_slots(now);
  const bool lacks_demand = !is_short && 2 * asking < state_.neighbours.fetchers();
  probe_.on_sent(
      {state_.stats.sent_bytes, confirmed_bytes_ += bytes, flows, is_short, lacks_demand}, now);

  if (is_source() && pace.is_fast() && !std::exchange(neighbour.is_introduced, true))
    state_.actions.emplace_back(FoundFast{neighbour.connection});
}

void Uploader::forget(Neighbour& neighbour) {
  queue_.remove(neighbour.uploads);
  // The next neighbours may have no other source.
  if (state_.neighbours.all().size() == 1 && state_.have.all()) queue_.become_source(state_.have);
}

void Uploader::on_lost(ChunkIndex chunk, Time now) {
  queue_.on_gone(chunk);
  for (const auto& neighbour : state_.neighbours.all())
    if (queue_.drop_request(neighbour->uploads, chunk))
      state_.send(*neighbour, Reject{chunk, RejectReason::kSourceChanged}, now);
}

void Uploader::on_timeout(Time now) {
  queue_.on_timeout(now);
  if (!claim_.is_waiting() && !queue_.paces().is_contested(now)) return;
  for (const auto& neighbour : state_.neighbours.all()) {
    const UploadClient& client = neighbour->uploads;
    while (!client.queue.empty() && client.sends.empty() &&
           now - client.waits_since >= kMaxQueueWait)
      reject_as_busy(*neighbour, client.queue.back(), now);
  }
}

void Uploader::update(Time now) {
  const bool is_shared = claim_.is_shared();
  if (is_shared) queue_.warm_up(claim_.host_transfers());
  queue_.set_extra_slots(state_.chunks_for_extras(ConnectionUse::kAcceptedExtra));
  // On a shared link, one swarm's gain may be another's loss. Budget probes that link as a whole.
  queue_.set_probed_slots(is_shared ? 0 : probe_.slots());
  queue_.set_trial_slots(trial_slots());
  update_rank();
  claim_.begin(rank_, now);
  if (is_shared)
    for (const auto& neighbour : state_.neighbours.all())
      if (!neighbour->uploads.sends.empty() && !neighbour->uploads.blocked)
        claim_.add_flow(neighbour->peer);
  for (UploadClient* client : queue_.waiting()) client->held_back = false;
  do {
    if (is_shared && queue_.tracks_first_copies()) reject_further_copies(now);
  } while (start_next(now));
  claim_.end(
      {queue_.used_slots(), queue_.load(), queue_.has_first_copies(), state_.is_warming_up()});
  if (claim_.is_waiting()) state_.wake_by(now + kBudgetTurn);
  if (queue_.paces().is_contested(now) && now < queue_.paces().slow_turn_at())
    state_.wake_by(queue_.paces().slow_turn_at());
  state_.wake_by(queue_.next_timeout());
}

std::uint32_t Uploader::trial_slots() const {
  return std::clamp(chunks_for_search(state_) / state_.tuning.chunks_per_trial_slot,
                    has_latecomer_ ? 1U : 0U, queue_.most_slots());
}

bool Uploader::start_next(Time now) {
  const auto start = queue_.start(
      now, [&](UploadClient& client) { return claim_.acquire(Neighbour::of(client).peer, now); });
  if (!start) return false;
  Neighbour& neighbour = Neighbour::of(*start->client);
  if (start->chunk == kAnyChunk) {
    state_.send(neighbour, Reject{kAnyChunk, RejectReason::kNotHere}, now);
    return true;
  }
  if (start->chosen) state_.send(neighbour, Give{start->chunk, report_load(neighbour, now)}, now);
  state_.actions.emplace_back(SendChunk{neighbour.connection, start->chunk});
  owes_since_ = std::min(owes_since_, now);
  return true;
}

// By the waiting neighbours of the best priority. Sends under way keep the rank that they had.
void Uploader::update_rank() {
  if (queue_.waiting().empty()) return;
  Priority best = Priority::kBackground;
  std::uint64_t missing = 0, count = 0;
  for (const UploadClient* client : queue_.waiting()) {
    if (client->priority > best) continue;
    if (client->priority < best) missing = count = 0;
    best = client->priority;
    missing += state_.have.size() - client->held;
    ++count;
  }
  // No other host can send what this one reads from an origin, so that goes before relayed chunks.
  rank_ = {best, queue_.is_filling() ? 0 : missing / count * state_.layout.usual_length()};
}

void Uploader::reject_further_copies(Time now) {
  for (std::size_t i = queue_.waiting().size(); i-- > 0;) {
    UploadClient& client = *queue_.waiting()[i];
    if (client.priority == Priority::kBlocked || client.yields > kMaxYields) continue;
    for (std::size_t place = client.queue.size(); place-- > 0;) {
      const ChunkIndex chunk = client.queue[place];
      if (queue_.is_first_copy(client, chunk)) continue;
      if (!claim_.would_delay_first_copies(Neighbour::of(client).peer, client.priority) ||
          !has_other_sources(client, now))
        break;
      reject_as_busy(Neighbour::of(client), chunk, now);
    }
  }
}

// Assumed at first, and then for as long as the neighbour keeps gaining chunks from others.
bool Uploader::has_other_sources(UploadClient& client, Time now) const {
  const bool is_first = client.gained_at == kNever;
  if (!is_first && now - client.gained_at < std::max(kMinYieldTime, queue_.mean_send()))
    return true;
  const std::uint32_t from_others = client.has() - client.got;
  if (!is_first && from_others <= client.from_others) return false;
  client.gained_at = now;
  client.from_others = from_others;
  return ++client.yields <= kMaxYields;
}

void Uploader::reject_as_busy(Neighbour& neighbour, ChunkIndex chunk, Time now) {
  queue_.drop_request(neighbour.uploads, chunk);
  if (chunk != kAnyChunk && !neighbour.have.test(chunk))
    UploadQueue::on_lost(neighbour.uploads, chunk);
  state_.send(neighbour, Reject{chunk, RejectReason::kBusy}, now);
}

// Scaled to a fetcher's number of slots, so that a peer with more slots gets more requests.
std::uint32_t Uploader::load_for(const Neighbour& neighbour) const {
  // It would not wait behind the others.
  const UploadClient& client = neighbour.uploads;
  if (client.pace.skips_line() || (is_source() && queue_.is_due_trial(client))) return 0;

  const std::uint32_t others = std::min(claim_.load_of_others(), kMaxLoadOfOthers);
  return (queue_.load_beside(neighbour.uploads) + others) * state_.tuning.upload_slots /
         queue_.most_slots();
}

bool Uploader::has_room() const {
  return is_source() && ((probe_.has_room() && !claim_.is_shared()) || outruns_neighbours());
}

// Slow neighbours ask for little, so more slots would show no gain. But first copies pile up there.
bool Uploader::outruns_neighbours() const {
  if (queue_.is_filling() || queue_.unsent() == 0 || queue_.paces().has_fast()) return false;
  const ChunkIndex sent = state_.have.size() - queue_.unsent();
  return sent > kMaxLeadFactor * state_.neighbours.mean_settled() + kMinLead;
}

std::size_t Uploader::places() const {
  const Tuning& tuning = state_.tuning;
  const std::size_t for_search =
      is_source() ? std::max<std::size_t>(chunks_for_search(state_) / tuning.chunks_per_place,
                                          queue_.whole_sends())
                  : 0;
  const std::size_t most = std::max(tuning.most_places, tuning.max_neighbours);
  if (has_room()) return most;
  return std::min(tuning.max_neighbours + for_search + queue_.paces().slow(), most);
}

std::uint32_t Uploader::report_load(Neighbour& neighbour, Time now) const {
  neighbour.told_at = now;
  return neighbour.told_load = load_for(neighbour);
}

bool Uploader::is_sending_to(const Neighbour& neighbour, Time now) const {
  const UploadClient& client = neighbour.uploads;
  if (client.sends.empty() || client.got > neighbour.have.count() + kMaxUnreported) return false;
  if (!client.blocked) return true;
  // Its send has lost its slot. The sends that began first are nearest to their end.
  const Time since = client.sends.front().since;
  const auto began_before = [&](const auto& other) {
    return other->uploads.blocked && other->uploads.sends.front().since < since;
  };
  return !is_trickle(client.sends.front().sent_bytes, now - since) &&
         std::ranges::count_if(state_.neighbours.all(), began_before) < kMaxSlowReaders;
}

}  // namespace p2p::peer
