#include "peer/swarm.h"

#include <algorithm>
#include <type_traits>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "peer/requester.h"

namespace p2p::peer {
namespace {

// A neighbour that still waits for the manifest may be silent this many times longer.
constexpr int kManifestSilenceFactor = 4;

template <typename T, typename... Types>
constexpr bool kIsOneOf = (std::is_same_v<T, Types> || ...);

// Checks the order of the message and its chunk numbers.
template <typename T>
Violation validate(const T& message, const Neighbour& sender, ChunkIndex count) {
  const auto out_of_range = [](ChunkIndex chunk) {
    return absl::StrCat("chunk ", chunk, " is out of range");
  };
  if constexpr (kIsOneOf<T, Have, Lost, Request, Give, Cancel, Reject, Partial, Source, Wanted,
                         Urgency, Hold>)
    if (!sender.ready) return "chunk message before Chunks";
  if constexpr (kIsOneOf<T, Chunks>) {
    if (sender.ready) return "duplicate Chunks message";
    if (message.have.size() != count) return "Chunks has the wrong chunk count";
  } else if constexpr (kIsOneOf<T, Wanted>) {
    if (message.chunks.size() != count) return "Wanted has the wrong chunk count";
  } else if constexpr (kIsOneOf<T, Have, Lost>) {
    for (const ChunkIndex chunk : message.chunks)
      if (chunk >= count) return out_of_range(chunk);
  } else if constexpr (kIsOneOf<T, Hold>) {
    for (const auto* list : {&message.held, &message.released})
      for (const ChunkIndex chunk : *list)
        if (chunk >= count) return out_of_range(chunk);
  } else if constexpr (kIsOneOf<T, Partial>) {
    for (const PartialChunk& each : message.chunks)
      if (each.chunk >= count) return out_of_range(each.chunk);
  } else if constexpr (kIsOneOf<T, Request, Cancel, Reject, Give>) {
    if (message.chunk >= count && (message.chunk != kAnyChunk || kIsOneOf<T, Give>))
      return out_of_range(message.chunk);
  }
  return {};
}

// A neighbour that passes on another peer's Source does not read from the origin itself.
void note_source(Neighbour& neighbour, const Source& source) {
  const bool reads = source.peer == neighbour.peer && source.beat != kNoSource;
  const Role role = reads ? Role::kReader : Role::kFetcher;
  if (neighbour.role == Role::kSeeder || std::exchange(neighbour.role, role) == role) return;
  neighbour.any_refused = false;
  neighbour.nothing_at = 0;
}

}  // namespace

struct Swarm::Parts {
  Parts(Scheduler& scheduler, SwarmTag tag, SwarmState initial, std::vector<PartialChunk> partial,
        Random random, Time now)
      : state(std::move(initial)),
        ledger(state, std::move(partial)),
        uploader(state, scheduler.uploads(), tag, random.fork("uploads")),
        advertiser(state, uploader),
        requester(state, ledger, advertiser, scheduler.requests(), tag, random, now) {}

  void on_data(ConnectionId connection, ChunkIndex chunk, std::uint32_t bytes, bool kept,
               Time now) {
    state.stats.received_bytes += bytes;
    Neighbour* const neighbour = state.neighbours.find(connection);
    const Ask* const ask = neighbour == nullptr ? nullptr : neighbour->find_ask(chunk);
    requester.on_data(ask != nullptr && (kept || ask->cancelled) ? ask : nullptr, bytes, now);
    if (neighbour == nullptr) return;
    neighbour->last_heard = now;
    ledger.on_data(*neighbour, chunk, bytes, kept, now);
    if (neighbour->offers_all()) state.on_source_data(connection, bytes, now);
  }
  void on_send_ended(ConnectionId connection, ChunkIndex chunk, Uploader::Outcome outcome,
                     Time now) {
    if (Neighbour* const neighbour = state.neighbours.find(connection))
      uploader.on_send_ended(*neighbour, chunk, outcome, now);
  }

  std::size_t next_action = 0;
  SwarmState state;
  RequestLedger ledger;
  Uploader uploader;
  Advertiser advertiser;
  Requester requester;
};

Swarm::Swarm(Scheduler& scheduler, SwarmTag tag, SwarmConfig config, Layout layout, Bitfield have,
             Random random, Time now, std::vector<PartialChunk> partial, Bitfield wanted)
    : parts_(std::make_unique<Parts>(
          scheduler, tag, SwarmState(scheduler.tuning(), config, layout, std::move(have), wanted),
          std::move(partial), random, now)) {}

Swarm::~Swarm() = default;

void Swarm::on_connected(ConnectionId connection, const PeerId& peer, Time now) {
  SwarmState& state = parts_->state;
  state.send(state.neighbours.add(connection, peer, now), Chunks{state.have}, now);
  state.wake_by(now + std::min(state.tuning.keep_alive, state.tuning.silence));
  finish_input(now);
}

void Swarm::set_local(ConnectionId connection) {
  parts_->requester.set_local(*parts_->state.neighbours.find(connection));
}

void Swarm::set_fast(ConnectionId connection) {
  Neighbour* const neighbour = parts_->state.neighbours.find(connection);
  if (neighbour == nullptr) return;
  neighbour->is_introduced = true;
  neighbour->interval = 0;
  parts_->uploader.set_fast(*neighbour);
}

void Swarm::set_use(ConnectionId connection, ConnectionUse use) {
  Neighbourhood& neighbours = parts_->state.neighbours;
  if (Neighbour* const neighbour = neighbours.find(connection)) neighbours.set_use(*neighbour, use);
}

void Swarm::retire(ConnectionId connection, Time now) {
  set_use(connection, ConnectionUse::kRetired);
  finish_input(now);
}

Duration Swarm::round_trip() const { return parts_->requester.round_trip(); }

void Swarm::on_disconnected(ConnectionId connection, Time now) {
  Neighbour* const neighbour = parts_->state.neighbours.find(connection);
  if (neighbour == nullptr) return;
  forget(*neighbour);
  finish_input(now);
}

void Swarm::forget(Neighbour& neighbour) {
  parts_->uploader.forget(neighbour);
  parts_->ledger.forget(neighbour);
  parts_->state.neighbours.remove(neighbour);
}

void Swarm::disconnect(Neighbour& neighbour, Bye bye, bool ban) {
  parts_->state.actions.emplace_back(Disconnect{neighbour.connection, std::move(bye), ban});
  forget(neighbour);
}

bool Swarm::part_if_both_done(Neighbour& neighbour) {
  if (!neighbour.is_done() || !is_done()) return false;
  disconnect(neighbour, {ByeReason::kBothComplete, "both peers are complete"});
  return true;
}

void Swarm::on_message(ConnectionId connection, const Message& message, Time now) {
  Neighbour* const neighbour = parts_->state.neighbours.find(connection);
  if (neighbour == nullptr) return;  // it crossed with our Disconnect
  neighbour->last_heard = now;
  handle(*neighbour, message, now);
  finish_input(now);
}

void Swarm::handle(Neighbour& neighbour, const Message& message, Time now) {
  Neighbourhood& neighbours = parts_->state.neighbours;
  Violation violation = std::visit(
      [&](const auto& each) { return validate(each, neighbour, have().size()); }, message);
  if (violation) return disconnect(neighbour, {ByeReason::kViolation, *std::move(violation)});
  if (const auto* more = std::get_if<Have>(&message)) {
    neighbour.load = more->load;
    for (const ChunkIndex chunk : more->chunks) {
      neighbours.add_chunk(neighbour, chunk);
      parts_->uploader.on_spread(chunk);
    }
    parts_->uploader.on_have(neighbour, more->chunks, now);
    if (!more->chunks.empty()) part_if_both_done(neighbour);
  } else if (const auto* request = std::get_if<Request>(&message)) {
    violation = parts_->uploader.on_request(neighbour, request->chunk, now);
  } else if (const auto* give = std::get_if<Give>(&message)) {
    violation = parts_->ledger.on_give(neighbour, *give, now);
  } else if (const auto* cancel = std::get_if<Cancel>(&message)) {
    parts_->uploader.on_cancel(neighbour, cancel->chunk, now);
  } else if (const auto* reject = std::get_if<Reject>(&message)) {
    violation = parts_->ledger.on_reject(neighbour, *reject, now);
  } else if (const auto* chunks = std::get_if<Chunks>(&message)) {
    neighbours.set_chunks(neighbour, chunks->have);
    if (!part_if_both_done(neighbour)) parts_->advertiser.on_ready(neighbour, now);
  } else if (const auto* lost = std::get_if<Lost>(&message)) {
    for (const ChunkIndex chunk : lost->chunks) {
      neighbours.remove_chunk(neighbour, chunk);
      UploadQueue::on_lost(neighbour.uploads, chunk);
    }
  } else if (const auto* wanted = std::get_if<Wanted>(&message)) {
    neighbours.set_wanted(neighbour, wanted->chunks);
    part_if_both_done(neighbour);
  } else if (const auto* partial = std::get_if<Partial>(&message)) {
    violation = parts_->uploader.on_partial(neighbour, *partial);
  } else if (const auto* source = std::get_if<Source>(&message)) {
    note_source(neighbour, *source);
  } else if (const auto* urgency = std::get_if<Urgency>(&message)) {
    neighbour.uploads.priority = urgency->priority;
  } else if (const auto* hold = std::get_if<Hold>(&message)) {
    parts_->uploader.on_hold(neighbour, *hold);
  } else if (const auto* heartbeat = std::get_if<Heartbeat>(&message)) {
    neighbour.has_room = heartbeat->room_age_ms.has_value();
    // A source that sends to others is not stuck: our request is in its queue.
    if (neighbour.have.all()) neighbour.last_gain = now;
  }
  if (violation) disconnect(neighbour, {ByeReason::kViolation, *std::move(violation)});
}

void Swarm::on_data(ConnectionId connection, ChunkIndex chunk, std::uint32_t bytes, Time now) {
  parts_->on_data(connection, chunk, bytes, true, now);
  finish_input(now);
}

void Swarm::on_dropped_data(ConnectionId connection, ChunkIndex chunk, std::uint32_t bytes,
                            Time now) {
  parts_->on_data(connection, chunk, bytes, false, now);
  finish_input(now);
}

void Swarm::set_unwritten(std::size_t chunks) {
  parts_->requester.set_unwritten(static_cast<std::uint32_t>(chunks));
}

void Swarm::on_chunk_verified(ConnectionId connection, ChunkIndex chunk, Time now) {
  SwarmState& state = parts_->state;
  parts_->ledger.on_verified(state.neighbours.find(connection), chunk, now);
  if (!state.have.set(chunk)) return finish_input(now);
  if (state.lost.size() > 0) state.lost.reset(chunk);
  if (state.left_out.size() > 0) state.left_out.reset(chunk);
  parts_->uploader.on_verified(chunk);
  parts_->advertiser.on_verified(chunk, now);
  if (is_done() && !std::exchange(state.completed, true)) {
    state.actions.emplace_back(std::in_place_type<Completed>);
    parts_->advertiser.flush(now);
    for (std::size_t i = state.neighbours.all().size(); i-- > 0;)
      part_if_both_done(*state.neighbours.all()[i]);
  }
  finish_input(now);
}

void Swarm::on_chunk_corrupt(ConnectionId connection, ChunkIndex chunk, Time now) {
  SwarmState& state = parts_->state;
  ++state.stats.corrupt_chunks;
  Neighbour* const neighbour = state.neighbours.find(connection);
  if (neighbour == nullptr) return;
  state.actions.emplace_back(Report{connection, neighbour->peer, Problem::kCorruptChunk, chunk});
  disconnect(*neighbour, {ByeReason::kBanned, absl::StrCat("chunk ", chunk, " was corrupt")}, true);
  finish_input(now);
}

void Swarm::on_chunk_passed_on(ConnectionId connection, ChunkIndex chunk,
                               std::vector<ChunkIndex> reading, Time now) {
  parts_->ledger.on_verified(parts_->state.neighbours.find(connection), chunk, now);
  parts_->requester.set_reading(std::move(reading), true, now);
  parts_->ledger.on_misfit(nullptr, chunk, now);
  finish_input(now);
}

void Swarm::on_chunk_misfit(ConnectionId connection, ChunkIndex chunk, Time now) {
  ++parts_->state.stats.misfit_chunks;
  parts_->ledger.on_misfit(parts_->state.neighbours.find(connection), chunk, now);
  finish_input(now);
}

void Swarm::set_reading(std::vector<ChunkIndex> from, Time now, bool only) {
  if (parts_->requester.set_reading(std::move(from), only, now)) finish_input(now);
}

void Swarm::hold(Bitfield chunks, const std::vector<PartialChunk>& partial, Time now) {
  parts_->ledger.hold(std::move(chunks), partial);
  finish_input(now);
}

void Swarm::release(ChunkIndex chunk, ReleaseAs how, Time now) {
  parts_->ledger.release(chunk, how);
  finish_input(now);
}

bool Swarm::is_held(ChunkIndex chunk) const { return parts_->ledger.is_held(chunk); }
bool Swarm::is_requested(ChunkIndex chunk) const { return parts_->ledger.is_requested(chunk); }

bool Swarm::is_at_fetcher(ChunkIndex chunk) const {
  return parts_->state.neighbours.availability().count(chunk) > 0;
}

void Swarm::set_priority(Priority priority) { parts_->requester.set_priority(priority); }

void Swarm::set_filling(bool filling, Time now) {
  parts_->uploader.set_filling(filling);
  finish_input(now);
}

void Swarm::on_send_progress(ConnectionId connection, ChunkIndex chunk, std::uint32_t bytes,
                             Time now) {
  if (Neighbour* const neighbour = parts_->state.neighbours.find(connection))
    parts_->uploader.on_send_progress(*neighbour, chunk, bytes, now);
}

void Swarm::on_chunk_sent(ConnectionId connection, ChunkIndex chunk, Time now) {
  parts_->on_send_ended(connection, chunk, Uploader::Outcome::kSent, now);
  finish_input(now);
}

void Swarm::on_send_stopped(ConnectionId connection, ChunkIndex chunk, Time now) {
  parts_->on_send_ended(connection, chunk, Uploader::Outcome::kStopped, now);
  finish_input(now);
}

void Swarm::on_chunk_unreadable(ConnectionId connection, ChunkIndex chunk, Time now) {
  SwarmState& state = parts_->state;
  parts_->on_send_ended(connection, chunk, Uploader::Outcome::kUnreadable, now);
  if (state.have.test(chunk)) {
    give_up_chunk(chunk, now);
    // A download in progress can fetch it again; what is complete is not written to any more.
    if (!state.completed) parts_->ledger.reopen(chunk);
    if (state.completed && state.left_out.size() > 0) state.left_out.set(chunk);
  }
  finish_input(now);
}

void Swarm::drop_chunks(const Bitfield& chunks, Time now) {
  SwarmState& state = parts_->state;
  P2P_CHECK(chunks.size() == state.have.size());
  if (state.left_out.size() == 0) state.left_out = Bitfield(chunks.size());
  for (ChunkIndex chunk = chunks.next_set(0); chunk < chunks.size();
       chunk = chunks.next_set(chunk + 1)) {
    if (!state.have.test(chunk)) continue;
    give_up_chunk(chunk, now);
    state.left_out.set(chunk);
  }
  for (const auto& neighbour : state.neighbours.all())
    if (neighbour->ready) parts_->advertiser.tell_wanted(*neighbour, now);
  finish_input(now);
}

void Swarm::give_up_chunk(ChunkIndex chunk, Time now) {
  SwarmState& state = parts_->state;
  state.have.reset(chunk);
  if (state.lost.size() == 0) state.lost = Bitfield(state.have.size());
  state.lost.set(chunk);
  parts_->advertiser.on_lost(chunk, now);
  parts_->uploader.on_lost(chunk, now);
}

void Swarm::on_timeout(Time now) {
  SwarmState& state = parts_->state;
  if (now < state.wake_at) return finish_input(now);
  state.wake_at = kNever;
  parts_->requester.on_timeout(now);
  // Backwards, since a neighbour may be removed.
  for (std::size_t i = state.neighbours.all().size(); i-- > 0;) {
    Neighbour& neighbour = *state.neighbours.all()[i];
    const Time silent_at = neighbour.last_heard +
                           state.tuning.silence * (neighbour.ready ? 1 : kManifestSilenceFactor);
    if (now >= silent_at) {
      disconnect(neighbour, {ByeReason::kTimeout, "silent"});
      continue;
    }
    state.wake_by(silent_at);
    if (neighbour.ready) parts_->advertiser.keep_alive(neighbour, now);
    if (auto bye = parts_->requester.check_deadlines(neighbour, now))
      disconnect(neighbour, *std::move(bye));
  }
  parts_->uploader.on_timeout(now);
  if (state.wake_at != kNever) state.wake_at = std::max(state.wake_at, now + kWakeStep);
  finish_input(now);
}

void Swarm::finish_input(Time now) {
  const Neighbourhood& neighbours = parts_->state.neighbours;
  for (std::size_t i = neighbours.all().size();
       neighbours.count(ConnectionUse::kRetired) > 0 && i-- > 0;)
    if (Neighbour& each = *neighbours.all()[i];
        each.use == ConnectionUse::kRetired && each.asks.empty())
      disconnect(each, {ByeReason::kDuplicate, "this extra connection is not needed"});
  parts_->requester.update(now);
  parts_->uploader.update(now);
  parts_->advertiser.update(now);
}

Time Swarm::next_timeout() const {
  return std::min(parts_->state.wake_at, parts_->advertiser.next_timeout());
}

std::optional<SwarmAction> Swarm::poll_action() {
  std::vector<SwarmAction>& actions = parts_->state.actions;
  if (parts_->next_action < actions.size()) return std::move(actions[parts_->next_action++]);
  actions.clear();
  parts_->next_action = 0;
  return std::nullopt;
}

const Bitfield& Swarm::have() const { return parts_->state.have; }
bool Swarm::complete() const { return have().all(); }
bool Swarm::is_done() const { return parts_->state.is_done(); }
ChunkIndex Swarm::missing() const { return have().size() - parts_->state.settled(); }
bool Swarm::is_deferred() const { return parts_->requester.is_deferred(); }
Hunger Swarm::hunger() const { return parts_->requester.hunger(); }

std::optional<ChunkIndex> Swarm::next_nowhere(ChunkIndex from) const {
  const Neighbourhood& neighbours = parts_->state.neighbours;
  for (const auto& neighbour : neighbours.all())
    if (neighbour->ready && neighbour->have.all()) return std::nullopt;
  const Bitfield& taken = parts_->ledger.taken();
  for (ChunkIndex chunk = taken.next_clear(from); chunk < taken.size();
       chunk = taken.next_clear(chunk + 1))
    if (neighbours.availability().count(chunk) == 0) return chunk;
  return std::nullopt;
}

std::optional<Swarm::Progress> Swarm::progress_of(ConnectionId connection) const {
  const Neighbour* const neighbour = parts_->state.neighbours.find(connection);
  if (neighbour == nullptr || !neighbour->ready) return std::nullopt;
  const std::uint32_t left_out = neighbour->left_out.count();
  const std::uint32_t wanted = neighbour->have.size() - left_out;
  double chunks = neighbour->have.count();
  for (const UploadClient::Send& send : neighbour->uploads.sends)
    if (!neighbour->have.test(send.chunk))
      chunks += static_cast<double>(send.sent_bytes) / parts_->state.layout.length_of(send.chunk);
  return Progress{wanted == 0 ? 1 : std::min(chunks / wanted, 1.0), left_out > 0};
}

double Swarm::chunk_seconds(ConnectionId connection) const {
  const Neighbour* const neighbour = parts_->state.neighbours.find(connection);
  return neighbour == nullptr ? 0 : neighbour->interval;
}

bool Swarm::has_incomplete_neighbour() const {
  return std::ranges::any_of(parts_->state.neighbours.all(),
                             [](const auto& neighbour) { return !neighbour->is_done(); });
}

bool Swarm::has_useful_neighbour() const {
  return std::ranges::any_of(parts_->state.neighbours.all(), [&](const auto& neighbour) {
    return neighbour->ready && !neighbour->cannot_read &&
           (neighbour->role == Role::kReader || parts_->requester.has_wanted_chunk(*neighbour));
  });
}

bool Swarm::has_unreadable_neighbour() const {
  return std::ranges::any_of(parts_->state.neighbours.all(),
                             [](const auto& neighbour) { return neighbour->cannot_read; });
}

bool Swarm::is_busy_with(ConnectionId connection, Time now) const {
  const Neighbourhood& neighbours = parts_->state.neighbours;
  const Neighbour* const first = neighbours.find(connection);
  return first != nullptr && std::ranges::any_of(neighbours.all(), [&](const auto& each) {
           return each->peer == first->peer && (parts_->uploader.is_sending_to(*each, now) ||
                                                parts_->requester.is_receiving_from(*each, now));
         });
}

SupplyRole Swarm::role(Time now) const {
  const SwarmState& state = parts_->state;
  return {!state.completed && state.left_out.none() && !parts_->requester.is_only_reading(),
          parts_->uploader.source_silence(now)};
}

std::size_t Swarm::places() const { return parts_->uploader.places(); }
bool Swarm::has_room() const { return parts_->uploader.has_room(); }

bool Swarm::has_source() const {
  return std::ranges::any_of(parts_->state.neighbours.all(),
                             [](const auto& each) { return each->ready && each->offers_all(); });
}

std::uint64_t Swarm::bytes_in_flight() const {
  absl::flat_hash_map<ChunkIndex, std::uint32_t> furthest;
  for (const auto& neighbour : parts_->state.neighbours.all())
    for (const Ask& ask : neighbour->asks)
      if (!ask.cancelled && ask.received_bytes > 0)
        furthest[ask.chunk] = std::max(furthest[ask.chunk], ask.received_bytes);

  std::uint64_t bytes = 0;
  for (const auto& [chunk, received] : furthest) bytes += received;
  return bytes;
}

SwarmStats Swarm::stats() const {
  SwarmStats stats = parts_->state.stats;
  stats.neighbours = parts_->state.neighbours.peers();
  return stats;
}

}  // namespace p2p::peer
