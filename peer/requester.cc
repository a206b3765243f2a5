#include "peer/requester.h"

#include <algorithm>
#include <cmath>
#include <utility>

namespace p2p::peer {
namespace {

// For each Tuning::rate_interval.
constexpr float kForgiveness = 0.98F;

bool may_ask(const Neighbour& neighbour, Time now) {
  return neighbour.ready && neighbour.use <= ConnectionUse::kDialledExtra &&
         neighbour.not_before <= now && neighbour.asks.size() < kMaxQueuedRequests;
}

// Also while the Cancel of a late request that was moved is unanswered.
bool is_late(const Neighbour& neighbour) {
  return std::ranges::any_of(neighbour.asks, &Ask::overdue);
}

// For a chunk that another neighbour owes. A request by name must not cross with a Give.
bool may_ask_too(const Neighbour& neighbour, Time now) {
  return may_ask(neighbour, now) && neighbour.unanswered_anys == 0 && !is_late(neighbour);
}

// The wait for its next chunk counts too, or a slow neighbour would get many requests before its
// first ends.
double interval_of(const Neighbour& neighbour, Time now) {
  if (neighbour.asks.empty()) return neighbour.interval;
  const Time since = std::max(neighbour.asks.front().asked_at, neighbour.delivered_at);
  return std::max<double>(neighbour.interval, to_seconds(now - since));
}

}  // namespace

Requester::Requester(SwarmState& state, RequestLedger& ledger, Advertiser& advertiser,
                     Budget& budget, SwarmTag tag, Random random, Time now)
    : state_(state),
      tuning_(state.tuning),
      ledger_(ledger),
      advertiser_(advertiser),
      claim_(budget, tag, state.layout.total_bytes),
      max_unwritten_(static_cast<std::uint32_t>(
          std::max<std::uint64_t>(state.config.max_window_bytes / state.layout.chunk_bytes, 1))),
      chunk_bytes_(ledger.partial().mean_length()),
      relay_window_(std::max(tuning_.least_relay_window,
                             static_cast<std::uint32_t>(std::sqrt(state.have.size()) / 2))),
      window_({tuning_.first_window_chunks, tuning_.min_window_chunks, tuning_.window_time,
               state.config.max_window_bytes},
              chunk_bytes_, now),
      random_(random.fork("swarm")),
      picker_(random.fork("picker")) {}

// An unwritten chunk takes its whole length in memory, however little of it was requested.
std::uint32_t Requester::outstanding() const {
  if (unwritten_ >= max_unwritten_) return UINT32_MAX;
  return std::max(ledger_.live() - ledger_.extras(), unwritten_);
}

std::uint32_t Requester::window() const {
  const std::uint32_t chunks = window_without_extras();
  const std::uint32_t more = state_.chunks_for_extras(ConnectionUse::kDialledExtra);
  return std::max(chunks, std::min(chunks + more, max_unwritten_));
}

std::uint32_t Requester::window_without_extras() const {
  const std::uint32_t mean = state_.neighbours.mean_settled();
  const std::uint32_t behind = mean - std::min(mean, state_.settled());
  std::uint32_t chunks = window_.chunks(behind);
  if (claim_.is_shared()) {
    const std::uint64_t warm = claim_.host_transfers() / RequestWindow::kChunksPerStep;
    chunks = std::max(chunks, static_cast<std::uint32_t>(std::min<std::uint64_t>(
                                  {warm, tuning_.min_window_chunks, max_unwritten_})));
  }
  // Far ahead of its neighbours, a host waits for no hop, and their slow responses fill a small
  // window.
  if (state_.neighbours.fetchers() == 0 || state_.settled() > mean + 2 * relay_window_)
    return chunks;
  // On a long path the hops take their time anyway. Other contents' queues only make it look long.
  if (!claim_.is_shared() && window_.is_long_path()) return chunks;
  return std::min(
      chunks, std::max(relay_window_, window_.path_chunks()) + behind / RequestWindow::kCatchUp);
}

// Requests that queue at a source must not keep us from fetching what the other neighbours have. So
// each allows one request outside the window, until the source might choose the same chunks.
bool Requester::has_extra_space() const {
  return ledger_.extras() < ledger_.anys() && has_memory() &&
         state_.neighbours.availability().level(0).size() >
             std::size_t{tuning_.few_windows} * window();
}

Hunger Requester::hunger() const {
  const bool needs_nothing =
      state_.completed || state_.is_done() || (only_reading_ && reading_.empty());
  if (needs_nothing || pauses_search_) return Hunger::kFed;
  if (ledger_.holds_any() && open_count() == 0 && ledger_.overdue() == 0 &&
      !state_.neighbours.all().empty())
    return Hunger::kFed;
  if (ledger_.live() + ledger_.overdue() == 0) return Hunger::kStarved;
  return window_.has_slowed() || has_few_useful_ ? Hunger::kHungry : Hunger::kFed;
}

void Requester::on_data(const Ask* ask, std::uint32_t bytes, Time now) {
  window_.on_data(bytes, now);
  claim_.on_progress(now);
  if (ask == nullptr) return;
  if (ask->received_bytes == 0 && ask->queue <= tuning_.served_at_once)
    window_.on_first_byte(now - ask->asked_at);
  if (bytes >= ask->bytes_left()) claim_.on_transferred(ask->bytes, now);
}

void Requester::update(Time now) {
  if (std::exchange(was_raised_, false))
    for (const auto& neighbour : state_.neighbours.all())
      if (!neighbour->asks.empty()) tell_priority(*neighbour, now);
  const std::uint64_t missing = state_.have.size() - state_.settled();
  claim_.begin({priority_, missing * chunk_bytes_}, now);
  if (claim_.is_shared())
    for (const auto& neighbour : state_.neighbours.all())
      if (neighbour->live > neighbour->unanswered_anys) claim_.add_flow(neighbour->peer);
  cancel_spare_anys(now);
  if (!state_.completed) {
    fill_window(now);
    ask_ready_seeder(now);
    if (open_count() == 0 && !ledger_.holds_any()) run_endgame(now);
    count_useful_neighbours(now);
  }
  claim_.end({.in_flight = ledger_.live(), .is_warming_up = state_.is_warming_up()});
  is_deferred_ =
      claim_.is_waiting() || (!state_.neighbours.all().empty() && claim_.is_outranked(now));
  pauses_search_ = claim_.is_waiting() ||
                   (is_deferred_ && now.time_since_epoch() % kBudgetWait >= tuning_.search_time);
  if (claim_.is_waiting()) state_.wake_by(now + kBudgetTurn);
}

void Requester::fill_window(Time now) {
  while ((has_space() || has_extra_space()) && open_count() > 0) {
    Neighbour* neighbour = least_loaded(false, now);
    // Late neighbours get more requests only while their overdue ones leave space.
    if (neighbour == nullptr && ledger_.live() + ledger_.overdue() < window())
      neighbour = least_loaded(true, now);
    if (neighbour == nullptr) return;
    const auto chunk = pick(*neighbour);
    // A chunk cannot be requested again before its Cancel is answered.
    if (!chunk || (*chunk != kAnyChunk && neighbour->find_ask(*chunk))) {
      neighbour->nothing_at = ledger_.epoch();
      continue;
    }
    if (!feeds_swarm(*neighbour) && !claim_.acquire(neighbour->peer, now)) continue;
    const bool is_extra = !has_space();
    request(*neighbour, *chunk, now);
    if (is_extra) ledger_.mark_extra(neighbour->asks.back());
    cancel_spare_anys(now);
  }
}

// Overdue chunks count, since they may still arrive.
bool Requester::may_exceed_window() const {
  return has_memory() && ledger_.live() + ledger_.overdue() < max_unwritten_;
}

// Requests that wait at slow neighbours may fill the window, while a seeder would send at once. A
// busy seeder is asked now and then, or it could never find out that this host is fast.
void Requester::ask_ready_seeder(Time now) {
  const Neighbourhood& neighbours = state_.neighbours;
  if (neighbours.seeders() == 0 || neighbours.fetchers() == 0 || ledger_.anys() > 0) return;
  if (claim_.is_shared() || has_local_ || only_reading_ || !may_exceed_window()) return;

  for (const auto& each : neighbours.all()) {
    if (each->role != Role::kSeeder || !each->asks.empty()) continue;
    if (each->load > 0 && now - each->last_gain < 2 * tuning_.contest_time) continue;
    const auto chunk = may_ask(*each, now) ? pick(*each) : std::nullopt;
    if (chunk && claim_.acquire(each->peer, now)) return request(*each, *chunk, now);
  }
}

// A source that others depend on must never run out of requests. It orders its contents itself.
bool Requester::feeds_swarm(const Neighbour& neighbour) const {
  const Neighbourhood& neighbours = state_.neighbours;
  if (neighbour.awaits_origin()) return true;
  return neighbour.role != Role::kFetcher && neighbour.asks.empty() &&
         neighbours.fetchers() > neighbours.seeders();
}

void Requester::tell_priority(Neighbour& neighbour, Time now) {
  if (neighbour.told_priority != priority_)
    state_.send(neighbour, Urgency{neighbour.told_priority = priority_}, now);
}

void Requester::request(Neighbour& neighbour, ChunkIndex chunk, Time now) {
  tell_priority(neighbour, now);
  // A source needs our chunks to choose one for us, and to see whether others serve us.
  if ((chunk == kAnyChunk || neighbour.role != Role::kFetcher) && !neighbour.untold.empty())
    advertiser_.tell(neighbour, now);
  ledger_.request(neighbour, chunk, now);
}

// The hosts of a site share one window over its link. A chunk in flight to one of them is unknown
// to the others, so with a window each they would fetch the last chunks several times. Nothing
// need cross the link while one of them has the whole content and delivers.
bool Requester::keeps_to_site(Time now) const {
  std::uint32_t outside = 0, hosts = 1;
  for (const auto& neighbour : state_.neighbours.all()) {
    if (!neighbour->is_local)
      outside += neighbour->live;
    else if (may_ask(*neighbour, now) && neighbour->have.all() && !is_late(*neighbour))
      return true;
    else
      hosts += now - neighbour->last_gain < tuning_.site_activity;
  }
  return outside * hosts >= window();
}

// A neighbour that is far slower than a source adds little. Its chunk ends late, and on an
// asymmetric line the upload delays its own download. A source that gets busy slows down, which
// lifts the limit.
Requester::Avoidance Requester::avoidance(Time now) const {
  Avoidance found;
  if (state_.neighbours.seeders() == 0 || claim_.is_handing_over(now)) return found;
  for (const auto& each : state_.neighbours.all()) {
    if (each->role != Role::kSeeder || each->best_interval == 0 || !may_ask(*each, now)) continue;
    // Our own uploads may have delayed its chunks, so its best time counts most.
    const double busy = each->has_room ? 0 : tuning_.slow_ratio * each->interval;
    const double interval = std::max(tuning_.avoided_ratio * each->best_interval, busy);
    if (interval < found.interval) found = {interval, each.get()};
  }
  found.interval = std::max(found.interval, to_seconds(tuning_.min_slow_time));

  int majority = 0;
  for (const auto& each : state_.neighbours.all())
    if (each->role != Role::kSeeder && each->interval > 0)
      majority += each->interval > found.interval ? 1 : -1;
  found.avoids_unknown = majority > 0;
  return found;
}

bool Requester::Avoidance::covers(const Neighbour& neighbour, Time now) const {
  if (neighbour.role == Role::kReader) return false;
  if (neighbour.role == Role::kSeeder) return neighbour.best_interval > interval;
  if (interval_of(neighbour, now) > interval) return true;
  if (neighbour.best_interval > 0 || interval == HUGE_VAL) return false;
  // One request measures it.
  return !neighbour.asks.empty() ||
         (avoids_unknown && neighbour.interval == 0 && !neighbour.is_introduced);
}

// Withdraws requests that would keep a thin uplink full for seconds.
void Requester::review_avoided(Time now) {
  const Avoidance avoided = avoidance(now);
  for (const auto& neighbour : state_.neighbours.all()) {
    // One stall must not rule a neighbour out for good.
    if (neighbour->asks.empty() && neighbour->interval > avoided.interval)
      neighbour->interval *= kForgiveness;
    if (neighbour->role != Role::kFetcher || interval_of(*neighbour, now) <= avoided.interval)
      continue;
    neighbour->interval = static_cast<float>(interval_of(*neighbour, now));
    for (std::size_t i = neighbour->asks.size(); i-- > 0;) {
      Ask& ask = neighbour->asks[i];
      const ChunkIndex chunk = ask.chunk;
      if (chunk == kAnyChunk || ask.cancelled || 2 * ask.received_bytes > ask.bytes) continue;
      ledger_.cancel(*neighbour, ask, now);
      ledger_.reopen(chunk);
      // The next slow neighbour would look less loaded than the seeder, and so on for ever.
      Neighbour& seeder = *avoided.seeder;
      if (!ledger_.taken().test(chunk) && may_exceed_window() && may_ask_too(seeder, now) &&
          !seeder.find_ask(chunk))
        request(seeder, chunk, now);
    }
  }
}

// Among the neighbours that may have an open chunk; ties at random.
Neighbour* Requester::least_loaded(bool overdue_too, Time now) {
  Neighbour* best = nullptr;
  double best_cost = 0;
  std::uint32_t ties = 0;
  const bool is_full = !has_space(), stays_local = has_local_ && keeps_to_site(now);
  const Avoidance avoided = stays_local ? Avoidance() : avoidance(now);
  for (const auto& neighbour : state_.neighbours.all()) {
    if (neighbour->nothing_at == ledger_.epoch() || !may_ask(*neighbour, now)) continue;
    if (avoided.covers(*neighbour, now)) continue;
    if (!overdue_too && is_late(*neighbour)) continue;
    if (stays_local && !neighbour->is_local) continue;
    if (is_full && neighbour->offers_all()) continue;
    if (claim_.waits_for(neighbour->peer)) continue;
    // The budget has space for a late neighbour only because nothing comes from it.
    if (claim_.is_waiting() && is_late(*neighbour)) continue;
    const double cost = ledger_.speeds().cost(*neighbour);
    if (best != nullptr && cost > best_cost) continue;
    if (best == nullptr || cost < best_cost) ties = 0;
    if (++ties > 1 && random_.below(ties) != 0) continue;
    best = neighbour.get();
    best_cost = cost;
  }
  return best;
}

Neighbour* Requester::other_source(const Neighbour& first, ChunkIndex chunk, Time now) const {
  const NeighbourSpeeds& speeds = ledger_.speeds();
  const Avoidance avoided = avoidance(now);
  Neighbour* best = nullptr;
  for (const auto& neighbour : state_.neighbours.all()) {
    if (neighbour.get() == &first || !may_ask_too(*neighbour, now)) continue;
    if (first.role == Role::kSeeder &&
        neighbour->interval > std::max<double>(avoided.interval, interval_of(first, now)))
      continue;
    if (!neighbour->have.test(chunk) || neighbour->find_ask(chunk)) continue;
    if (best == nullptr || speeds.expected_seconds(*neighbour) < speeds.expected_seconds(*best))
      best = neighbour.get();
  }
  return best;
}

// The first of these that applies decides:
// 1. A neighbour that reads the origin is asked for any chunk, with a part of the window.
// 2. Without readers here, a complete neighbour is asked as pick_from_seeder() says.
// 3. No chunk is named while a request for any chunk is open there, since the two could cross.
// 4. The chunks that readers wait for, then those that follow them.
// 5. Now and then the first missing chunk, if the download prefers order.
// 6. The rarest chunk that the neighbour has.
std::optional<ChunkIndex> Requester::pick(Neighbour& neighbour) {
  const bool is_complete = neighbour.have.all();
  if (neighbour.awaits_origin() && !only_reading_) {
    // The rest of the window is for the chunks that it has given to others.
    const bool may_wait = neighbour.unanswered_anys <= window() / tuning_.filling_share;
    if (ledger_.anys() < open_count() && !neighbour.any_refused && may_wait) return kAnyChunk;
    return std::nullopt;
  }
  const bool has_readers = only_reading_ || !reading_.empty();
  if (is_complete && !has_readers) return pick_from_seeder(neighbour);
  if (neighbour.unanswered_anys > 0) return std::nullopt;
  if (has_readers)
    if (const auto next = pick_for_readers(neighbour); next || only_reading_) return next;
  const Availability& availability = state_.neighbours.availability();
  if (is_complete) return picker_.pick(availability);
  if (state_.config.prefers_order && random_.below(tuning_.ordered_share) == 0)
    if (const ChunkIndex first = neighbour.have.next_set_not_in(ledger_.taken(), 0);
        first < state_.have.size())
      return first;
  return picker_.pick(availability, neighbour.have, ledger_.taken(), neighbour.cursor);
}

std::optional<ChunkIndex> Requester::pick_from_seeder(Neighbour& neighbour) {
  if (open_count() <= ledger_.anys() || ledger_.partial().awaits_pause(neighbour))
    return std::nullopt;
  const Neighbourhood& neighbours = state_.neighbours;
  const bool wants_order =
      state_.config.prefers_order && state_.layout.total_bytes >= tuning_.min_ordered_bytes;
  if (wants_order && neighbours.fetchers() == 0 && ledger_.anys() == 0 &&
      neighbour.unanswered_anys == 0)
    return ledger_.taken().next_clear(0);
  // Once the fetchers have the rest, a seeder would choose what we have requested from them.
  const bool is_spread =
      neighbours.fetchers() > 0 && neighbours.availability().level(0).size() <= ledger_.anys();
  // Seeders choose in ascending order, so two that have met keep choosing the same chunks. Those
  // are on the wire before a Cancel arrives.
  const bool are_in_step = ledger_.has_collided() && neighbours.seeders() > 1 &&
                           neighbours.seeders() > neighbours.fetchers();
  if (!neighbour.any_refused && !is_spread && !are_in_step) return kAnyChunk;
  if (neighbour.unanswered_anys > 0) return std::nullopt;
  return picker_.pick(neighbours.availability());
}

std::optional<ChunkIndex> Requester::pick_for_readers(Neighbour& neighbour) const {
  const auto can_ask = [&](ChunkIndex chunk) {
    return !ledger_.taken().test(chunk) && neighbour.have.test(chunk) && !neighbour.find_ask(chunk);
  };
  const ChunkIndex count = state_.have.size();
  for (const ChunkIndex chunk : reading_)
    if (chunk < count && can_ask(chunk)) return chunk;
  if (only_reading_) return std::nullopt;
  const std::uint32_t ahead = tuning_.read_ahead_windows * window();
  for (const ChunkIndex from : reading_)
    for (ChunkIndex chunk = from; chunk < count && chunk - from < ahead; ++chunk)
      if (can_ask(chunk)) return chunk;
  return std::nullopt;
}

// Repeats the request that is expected to end last, if another neighbour would end it sooner.
void Requester::run_endgame(Time now) {
  const auto end_at = [&](const Neighbour& neighbour) {
    return now + from_seconds(ledger_.speeds().expected_seconds(neighbour));
  };
  while (has_space()) {
    Neighbour *first = nullptr, *second = nullptr;
    ChunkIndex chunk = kAnyChunk;
    Time latest = kNever;  // no neighbour can beat a request that ends before this
    for (const auto& neighbour : state_.neighbours.all())
      if (may_ask_too(*neighbour, now)) latest = std::min(latest, end_at(*neighbour));
    for (const auto& neighbour : state_.neighbours.all()) {
      for (const Ask& ask : neighbour->asks) {
        if (ask.chunk == kAnyChunk || !ask.is_waiting()) continue;
        if (!may_duplicate() && now - ask.asked_at < tuning_.shared_endgame_delay) continue;
        const Time end = NeighbourSpeeds::expected_end(ask, now);
        if (end <= latest || ledger_.is_requested_twice(ask.chunk)) continue;
        Neighbour* const other = other_source(*neighbour, ask.chunk, now);
        if (other == nullptr || end_at(*other) >= end) continue;
        first = neighbour.get();
        second = other;
        chunk = ask.chunk;
        latest = end;
      }
    }
    if (second == nullptr) return;
    repeat(*first, *first->find_ask(chunk), *second, now);
  }
}

// Cancels the latest requests for any chunk while they outnumber the open chunks.
void Requester::cancel_spare_anys(Time now) {
  const auto has_spare = [this] { return ledger_.anys() > open_count(); };
  for (std::size_t n = state_.neighbours.all().size(); n-- > 0 && has_spare();) {
    Neighbour& neighbour = *state_.neighbours.all()[n];
    for (std::size_t i = neighbour.asks.size(); i-- > 0 && has_spare();) {
      Ask& ask = neighbour.asks[i];
      if (ask.chunk == kAnyChunk && !ask.cancelled && !ask.overdue)
        ledger_.cancel(neighbour, ask, now);
    }
  }
}

bool Requester::set_reading(std::vector<ChunkIndex> from, bool only, Time now) {
  if (reading_ == from && only_reading_ == only) return false;
  reading_ = std::move(from);
  only_reading_ = only;
  ledger_.next_epoch();
  if (only) make_way(now);
  return true;
}

// A neighbour sends in the order of the requests, so those ahead of a more urgent chunk are
// cancelled and repeated later. A chunk that may be in flight would then be sent twice. It is
// cancelled only if no reader needs it soon and little has been wasted so far.
void Requester::make_way(Time now) {
  const Bitfield& taken = ledger_.taken();
  const auto next = std::ranges::find_if(
      reading_, [&](ChunkIndex chunk) { return chunk < taken.size() && !taken.test(chunk); });
  const bool may_waste =
      state_.stats.duplicate_bytes <= state_.stats.received_bytes / tuning_.waste_share;
  const std::uint64_t in_flight = tuning_.max_sent_ahead + 2 * window_.round_trip_bytes();
  for (const auto& neighbour : state_.neighbours.all()) {
    if (!neighbour->ready) continue;
    std::uint64_t ahead = 0;  // bytes that arrive before the request at hand
    for (const Ask& ask : neighbour->asks)
      if (!ask.cancelled) ahead += ask.bytes_left();
    auto most_urgent =
        next != reading_.end() && neighbour->have.test(*next) ? next : reading_.end();
    for (std::size_t i = neighbour->asks.size(); i-- > 0;) {
      Ask& ask = neighbour->asks[i];
      if (ask.cancelled) continue;
      const ChunkIndex chunk = ask.chunk;
      const bool is_too_late = chunk != kAnyChunk && ahead <= tuning_.min_sent_ahead;
      ahead -= ask.bytes_left();
      const auto place = std::ranges::find(reading_, chunk);
      most_urgent = std::min(most_urgent, place);
      if (place == most_urgent || is_too_late) continue;
      if (ahead < in_flight && (!may_waste || place != reading_.end())) continue;
      ledger_.cancel(*neighbour, ask, now);
      if (chunk != kAnyChunk) ledger_.reopen(chunk);
    }
  }
}

void Requester::on_timeout(Time now) {
  if (state_.completed) return;
  window_.on_time(now);
  if (!has_local_) review_avoided(now);
  state_.wake_by(now + tuning_.rate_interval);
}

std::optional<Bye> Requester::check_deadlines(Neighbour& neighbour, Time now) {
  if (auto bye = check_stuck(neighbour, now)) return bye;
  // A deadline allows for the neighbour's whole queue, which is too long beside an idle seeder.
  const auto is_worth_moving = [&](const Ask& ask) {
    const Time silent_since = ask.received_bytes > 0 ? ask.last_byte_at : ask.asked_at;
    if (ask.overdue || now - silent_since < tuning_.shared_endgame_delay) return false;
    const bool reserves_last_chunks = ask.chunk == kAnyChunk && open_count() <= ledger_.anys();
    return (reserves_last_chunks || (window_.has_slowed() && !is_deferred_)) &&
           has_idle_seeder(now);
  };
  for (Ask& ask : neighbour.asks) {
    if (!ask.is_waiting()) continue;
    if (now >= ask.overdue_at || is_worth_moving(ask)) on_overdue(neighbour, ask, now);
    state_.wake_by(ask.overdue_at);
  }
  return std::nullopt;
}

bool Requester::has_idle_seeder(Time now) const {
  return std::ranges::any_of(state_.neighbours.all(), [now](const auto& each) {
    return may_ask(*each, now) && each->asks.empty() && each->have.all();
  });
}

std::optional<Bye> Requester::check_stuck(Neighbour& neighbour, Time now) {
  for (const Ask& ask : neighbour.asks) {
    if (!ask.cancelled) continue;
    if (now >= ask.overdue_at) return Bye{ByeReason::kTimeout, "no response to Cancel"};
    state_.wake_by(ask.overdue_at);
  }
  const auto first = std::ranges::find_if(neighbour.asks, &Ask::is_waiting);
  if (first == neighbour.asks.end()) return std::nullopt;
  // It waits for its origin, and OriginTurn watches that.
  if (neighbour.awaits_origin() && first->chunk == kAnyChunk) return std::nullopt;
  Duration limit = tuning_.stuck_after;
  if (neighbour.load > 0) {
    const double queued = tuning_.overdue_factor * ledger_.speeds().expected_seconds(neighbour);
    limit = std::clamp(from_seconds(queued), limit, tuning_.max_stuck_factor * limit);
  }
  if (now - neighbour.last_gain < limit) {
    state_.wake_by(neighbour.last_gain + limit);
    return std::nullopt;
  }
  state_.actions.emplace_back(
      Report{neighbour.connection, neighbour.peer, Problem::kStuck, first->chunk});
  return Bye{ByeReason::kTimeout, "no data received for the requested chunks"};
}

void Requester::on_overdue(Neighbour& neighbour, Ask& ask, Time now) {
  ask.overdue_at = now + std::max(tuning_.overdue_floor, kWakeStep);
  // A chunk that arrives steadily, and would not end sooner elsewhere, is left alone.
  const bool flows = ask.received_bytes > 0 && now - ask.last_byte_at < tuning_.overdue_floor;
  if (flows && !ask.overdue &&
      to_seconds(NeighbourSpeeds::expected_end(ask, now) - now) <=
          tuning_.overdue_factor * ledger_.speeds().usual_seconds())
    return;
  ledger_.mark_overdue(neighbour, ask, now);
  const ChunkIndex chunk = ask.chunk;
  if (chunk == kAnyChunk || !has_space()) return;
  Neighbour* const other = other_source(neighbour, chunk, now);
  if (other == nullptr) return;
  if (!ledger_.is_requested_twice(chunk)) return repeat(neighbour, ask, *other, now);
  // Two neighbours that trickle must not keep the chunk from a third. The slower one gives way.
  const Time end = NeighbourSpeeds::expected_end(ask, now);
  for (const auto& each : state_.neighbours.all())
    if (const Ask* const twin = each->find_ask(chunk); twin != nullptr && !twin->cancelled)
      if (!twin->overdue || NeighbourSpeeds::expected_end(*twin, now) > end) return;
  if (to_seconds(end - now) <= tuning_.overdue_factor * ledger_.speeds().expected_seconds(*other))
    return;
  ledger_.cancel(neighbour, ask, now);
  request(*other, chunk, now);
}

void Requester::repeat(Neighbour& first, Ask& ask, Neighbour& second, Time now) {
  request(second, ask.chunk, now);
  // On a busy host it probably waits behind other contents, and both neighbours would send it.
  if (!may_duplicate() && ask.received_bytes == 0) ledger_.cancel(first, ask, now);
}

bool Requester::has_wanted_chunk(const Neighbour& neighbour) const {
  const Bitfield& theirs = neighbour.have;
  for (ChunkIndex chunk = theirs.next_set_not_in(state_.have, 0); chunk < theirs.size();
       chunk = theirs.next_set_not_in(state_.have, chunk + 1))
    if (!state_.is_left_out(chunk)) return true;
  return false;
}

bool Requester::is_receiving_from(const Neighbour& neighbour, Time now) const {
  return std::ranges::any_of(neighbour.asks, [&](const Ask& ask) {
    return !ask.cancelled && ask.received_bytes > 0 &&
           now - ask.last_byte_at < tuning_.max_frame_gap &&
           !is_trickle(ask.received_bytes, now - ask.first_byte_at);
  });
}

// Neighbours that want a part have only that to give, and take the places of others.
void Requester::count_useful_neighbours(Time now) {
  if (now < count_useful_at_) return;
  count_useful_at_ = now + tuning_.rate_interval;
  std::size_t whole = 0, useful = 0;
  for (const auto& neighbour : state_.neighbours.all()) {
    const bool is_whole = neighbour->left_out.none();
    whole += is_whole;
    useful += is_whole || has_wanted_chunk(*neighbour);
  }
  has_few_useful_ = whole < state_.neighbours.all().size() &&
                    (whole < tuning_.few_whole || useful < tuning_.few_useful);
}

}  // namespace p2p::peer
