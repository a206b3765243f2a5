#include "node/swarm/swarm_session.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "net/jobs.h"
#include "net/log.h"
#include "os/resources.h"

namespace p2p::node {
namespace {

// Between two Peers of a neighbour that are heeded. It sends them every kPeersInterval, and before
// a Bye.
constexpr Duration kMinPeersInterval = std::chrono::seconds(5);
// Failures are kept for as many addresses as a person could want to read.
constexpr std::size_t kMaxFailures = 100;
// A source that gave no trouble for so long was well.
constexpr Duration kCalmTime = std::chrono::minutes(10);
// A peer sends only a few messages before it gets a response.
constexpr std::size_t kMaxDeferredMessages = 32;
// Peers are counted up to this many.
constexpr std::size_t kMaxMet = 100'000;
// Between two looks for chunks of a blob that neither this host nor a neighbour has.
constexpr Duration kLookInterval = std::chrono::milliseconds(200);

peer::PeerBookConfig with_self(peer::PeerBookConfig config, const PeerId& self) {
  config.self = self;
  return config;
}

std::string_view text_of_bye(peer::ByeReason reason) {
  switch (reason) {
    case peer::ByeReason::kStopping:
      return "has stopped sharing this content";
    case peer::ByeReason::kFull:
      return "has reached its peer limit";
    case peer::ByeReason::kDuplicate:
      return "is already connected";
    case peer::ByeReason::kSelf:
      return "is this process";
    case peer::ByeReason::kNotServed:
      return "does not serve this content";
    case peer::ByeReason::kBanned:
      return "has banned this host";
    case peer::ByeReason::kViolation:
      return "reported a protocol violation";
    case peer::ByeReason::kTimeout:
      return "timed out waiting for this host";
    case peer::ByeReason::kBothComplete:
      return "is complete, and so is this host";
    case peer::ByeReason::kVersion:
      return "uses an incompatible protocol version";
  }
  return "closed the connection";
}

FetcherList::Parting parting_by(peer::ByeReason reason) {
  switch (reason) {
    case peer::ByeReason::kBothComplete:
      return FetcherList::Parting::kFinished;
    case peer::ByeReason::kFull:
    case peer::ByeReason::kDuplicate:
    case peer::ByeReason::kTimeout:
      return FetcherList::Parting::kReplaced;
    default:
      return FetcherList::Parting::kLeft;
  }
}

std::uint64_t wire_bytes_of(const net::Opened& opened) {
  return opened.wire_bytes ? opened.wire_bytes->load(std::memory_order_relaxed) : 0;
}

bool is_verdict(const net::Event& event) {
  return std::holds_alternative<net::ChunkVerified>(event.what) ||
         std::holds_alternative<net::ChunkMisfit>(event.what) ||
         std::holds_alternative<net::ChunkUnstored>(event.what) ||
         std::holds_alternative<net::ChunkCorrupt>(event.what);
}

}  // namespace

std::string problem_text(const std::string& who, peer::Problem problem, ChunkIndex chunk) {
  switch (problem) {
    case peer::Problem::kCorruptChunk:
      return absl::StrCat(who, " sent a corrupt chunk (number ", chunk, ")");
    case peer::Problem::kSourceChanged:
      return absl::StrCat("the source files on ", who, " changed since they were seeded");
    case peer::Problem::kUnreadable:
      return absl::StrCat(who, " cannot read its files");
    case peer::Problem::kStuck:
      return absl::StrCat(who, " stopped sending");
  }
  return who;
}

peer::Bye other_version_bye() {
  return {peer::ByeReason::kVersion,
          absl::StrCat("expected protocol version ", peer::kProtocolVersion)};
}

SwarmSession::SwarmSession(net::Loop& loop, net::Transport& transport, SessionScheduler& scheduler,
                           SessionConfig config, SessionHandlers handlers, Random random)
    : loop_(loop),
      transport_(transport),
      scheduler_(scheduler),
      tag_(scheduler.add(config.content,
                         [this] {
                           swarm_->on_timeout(net::Loop::now());
                           drain();
                         })),
      config_(std::move(config)),
      handlers_(std::move(handlers)),
      random_(random),
      book_(with_self(config_.book, transport.self()), random.fork("peer book"), net::Loop::now()),
      manifest_fetch_(config_.content, !config_.may_read_origin, own_resources().memory_bytes),
      outlines_(loop, transport),
      prefixes_(loop, transport, handlers_.find_older),
      timer_(loop, [this] {
        const Time now = net::Loop::now();
        book_.on_timeout(now);
        if (outline_fetch_) outline_fetch_->on_timeout(now);
        if (turn_ && !scheduler_.are_peers_missing() && !(dials_.empty() && neighbours_.empty()))
          turn_->on_joining(now);
        if (turn_) turn_->on_timeout(now);
        repeats_.on_timeout(now);
        if (swarm_)
          swarm_->on_timeout(now);
        else
          manifest_fetch_.on_timeout(now);
        drain();
      }) {
  book_.set_busy_test([this](net::ConnectionId id) {
    return swarm_ && swarm_->is_busy_with(id, net::Loop::now());
  });
  book_.set_role_query(
      [this] { return swarm_ ? swarm_->role(net::Loop::now()) : peer::SupplyRole(); });
  if (handlers_.on_fetcher_gone)
    fetchers_ = std::make_unique<FetcherList>(handlers_.on_fetcher_gone);
  if (config_.may_read_origin)
    turn_.emplace(transport.self(), *config_.may_read_origin, net::Loop::now());
  if (turn_ && scheduler_.are_peers_missing()) turn_->expect_no_source(net::Loop::now());
  timer_.arm(book_.next_timeout());
}

SwarmSession::~SwarmSession() {
  stop_finding_.request_stop();
  scheduler_.remove(tag_);
}

SwarmId SwarmSession::id_under(const Secret& psk) const {
  return psk == config_.psk ? config_.swarm : swarm_id_of(config_.content, psk);
}

void SwarmSession::add_candidates(const std::vector<Endpoint>& endpoints, bool lasting) {
  book_.on_candidates(endpoints, lasting, net::Loop::now());
  drain();
}

void SwarmSession::set_reading(std::vector<ChunkIndex> from, bool only) {
  reading_ = std::move(from);
  only_reading_ = only;
  if (!swarm_) return;
  swarm_->set_reading(reading_, net::Loop::now(), only);
  drain();
}

void SwarmSession::end_ramp() {
  book_.end_ramp(net::Loop::now());
  drain();
}

void SwarmSession::set_priority(peer::Priority priority) {
  priority_ = priority;
  if (swarm_) swarm_->set_priority(priority);
}

void SwarmSession::add_found(const std::vector<tracker::PeerRecord>& found) {
  std::vector<Endpoint> near, far, local, sources, seekers;
  for (const tracker::PeerRecord& peer : found) {
    if (peer.local) {
      local.push_back(peer.endpoint);
      continue;
    }
    (peer.far ? far : near).push_back(peer.endpoint);
    (peer.complete ? sources : seekers).push_back(peer.endpoint);
  }
  if (!local.empty()) {
    book_.on_local_candidates(local, net::Loop::now());
    drain();
  }
  add_candidates(near, false);
  book_.on_far_candidates(far, net::Loop::now());
  book_.on_sources(sources);
  drain();
  book_.on_seekers(seekers, net::Loop::now());
  drain();
}

void SwarmSession::start(std::shared_ptr<const net::ContentIo> io, Bitfield have, Bitfield wanted) {
  io_ = std::move(io);
  swarm_.emplace(scheduler_.core(), tag_, config_.schedule, io_->layout, std::move(have),
                 random_.fork("swarm"), net::Loop::now(),
                 io_->reuse ? io_->reuse->partial() : std::vector<PartialChunk>(),
                 std::move(wanted));
  if (turn_)
    leases_ = std::make_unique<peer::OriginLeases>(io_->layout, [this](ChunkIndex from) {
      return swarm_->next_nowhere(from).value_or(swarm_->have().size());
    });
  swarm_->set_priority(priority_);
  swarm_->set_reading(reading_, net::Loop::now(), only_reading_);
  if (!repeat_candidates_.none())
    swarm_->hold(std::exchange(repeat_candidates_, {}), {}, net::Loop::now());
  if (swarm_->is_done()) on_done();
  for (auto& [id, neighbour] : neighbours_)
    if (neighbour.joined && !neighbour.closing) enter_swarm(id, neighbour);
  drain();
}

void SwarmSession::unload() {
  // Reports to trackers need the name and the size.
  const auto named = std::make_shared<const Manifest>(Manifest{.name = io_->manifest->name});
  io_ = std::make_shared<const net::ContentIo>(net::ContentIo{named, io_->layout});
  outlines_.set_complete(nullptr);
  is_unloaded_ = true;
  has_asked_for_reload_ = false;
}

void SwarmSession::defer(net::ConnectionId id, Neighbour& neighbour, const peer::Message& message) {
  if (neighbour.deferred.size() == kMaxDeferredMessages)
    return say_bye(id, {peer::ByeReason::kFull, "it is loading the file list"});
  neighbour.deferred.push_back(message);
  if (!std::exchange(has_asked_for_reload_, true)) handlers_.on_needed();
}

void SwarmSession::reload(std::shared_ptr<const net::ContentIo> io) {
  io_ = std::move(io);
  is_unloaded_ = false;
  if (swarm_->complete()) outlines_.set_complete(io_);
  for (const auto& [id, neighbour] : neighbours_)
    if (neighbour.joined) transport_.attach(id, io_);
  for (auto& [id, neighbour] : neighbours_)
    for (const peer::Message& message : std::exchange(neighbour.deferred, {}))
      on_message(id, neighbour.opened, message);
}

void SwarmSession::on_done() {
  book_.set_complete(net::Loop::now());
  if (swarm_->complete()) {
    outlines_.set_complete(io_);
    repeats_.set_complete(swarm_->stats().misfit_chunks > 0);
  }
  if (turn_) turn_->on_complete(net::Loop::now());
}

void SwarmSession::fetch_repeats(Bitfield candidates, Duration timeout,
                                 std::function<void(const RepeatList&)> on_list) {
  repeat_candidates_ = std::move(candidates);
  on_repeats_ = std::move(on_list);
  repeats_.want(timeout, net::Loop::now());
}

void SwarmSession::hold(Bitfield chunks, const std::vector<PartialChunk>& partial) {
  swarm_->hold(std::move(chunks), partial, net::Loop::now());
  drain();
}

void SwarmSession::release(ChunkIndex chunk, peer::ReleaseAs how) {
  swarm_->release(chunk, how, net::Loop::now());
  drain();
}

void SwarmSession::on_chunk_composed(ChunkIndex chunk, bool fits) {
  if (stopped_) return;
  if (fits) {
    swarm_->on_chunk_verified(0, chunk, net::Loop::now());
    if (handlers_.on_chunk) handlers_.on_chunk(chunk);
  } else {
    swarm_->on_chunk_misfit(0, chunk, net::Loop::now());
  }
  drain();
}

void SwarmSession::act(peer::RepeatsAction action) {
  if (auto* message = std::get_if<peer::SendMessage>(&action))
    send(message->connection, std::move(message->message));
  else if (std::holds_alternative<peer::FindRepeats>(action))
    find_repeats();
  else if (std::holds_alternative<peer::RepeatsOverdue>(action))
    swarm_->hold(Bitfield(swarm_->have().size()), {}, net::Loop::now());
  else if (repeats_.list() && !swarm_->is_done())
    on_repeats_(*repeats_.list());
}

void SwarmSession::find_repeats() {
  const std::stop_token stop = stop_finding_.get_token();
  net::run_job(
      loop_, io_->reader->mount(), net::Loop::Job::kSearch,
      [io = io_, stop] { return p2p::find_repeats(*io->manifest, *io->reader, stop); },
      [this, stop](RepeatList list) {
        if (stop.stop_requested()) return;
        repeats_.on_found(std::move(list));
        drain();
      });
}

void SwarmSession::drop_chunks(const Bitfield& chunks) {
  swarm_->drop_chunks(chunks, net::Loop::now());
  drain();
}

void SwarmSession::on_alone() {
  is_alone_ = true;
  if (handlers_.on_alone) handlers_.on_alone();
  turn_->on_alone(net::Loop::now());
  drain();
}

void SwarmSession::on_chunk_read(ChunkIndex chunk) {
  if (stopped_) return;
  const Time now = net::Loop::now();
  turn_->on_progress(now);
  swarm_->on_chunk_verified(0, chunk, now);
  if (handlers_.on_chunk) handlers_.on_chunk(chunk);
  drain();
}

void SwarmSession::on_reading_failed() {
  const Time now = net::Loop::now();
  swarm_->set_filling(false, now);
  leases_->set_reading(false);
  turn_->on_failed(now);
  drain();
}

void SwarmSession::look_for_missing(Time now) {
  if (!turn_ || !swarm_ || now < next_look_) return;
  next_look_ = swarm_->complete() ? kNever : now + kLookInterval;
  turn_->set_missing(swarm_->next_nowhere(0).has_value(), now);
  leases_->update();
}

bool SwarmSession::drain(auto& core) {
  bool any = false;
  while (auto action = core.poll_action()) {
    act(std::move(*action));
    any = true;
  }
  return any;
}

void SwarmSession::act(peer::TurnAction action) {
  if (auto* message = std::get_if<peer::SendMessage>(&action))
    return send(message->connection, std::move(message->message));
  const bool reads = std::holds_alternative<peer::StartReading>(action);
  if (reads && !is_alone_ && !ever_joined()) scheduler_.set_peers_missing(true);
  swarm_->set_filling(reads, net::Loop::now());
  leases_->set_reading(reads);
  handlers_.on_turn(reads);
}

bool SwarmSession::drain_turn() {
  if (!turn_ || !swarm_) return false;
  const bool any = drain(*turn_);
  while (auto lease = leases_->poll_message()) send(lease->connection, std::move(lease->message));
  return any;
}

void SwarmSession::fetch_outline(std::uint64_t total_bytes, ByteRuns ranges, Duration time,
                                 OutlineHandlers handlers) {
  outline_handlers_ = std::move(handlers);
  outline_fetch_.emplace(total_bytes, time, net::Loop::now(), std::move(ranges));
  for (const auto& [id, neighbour] : neighbours_)
    if (neighbour.joined && !neighbour.closing) outline_fetch_->on_connected(id, net::Loop::now());
  drain();
}

void SwarmSession::probe_prefixes(const PrefixPlan& plan) {
  const auto sender = outline_fetch_->sender();
  const net::Opened* const opened = sender ? &neighbours_.at(*sender).opened : nullptr;
  if (opened == nullptr || !opened->abilities.has(Ability::kPrefixes))
    return outline_handlers_.on_verdict(false);

  outline_fetch_->probe(
      {plan.sample(peer::kMaxProbedPrefixes, peer::kMaxSpansInMessage, opened->prefix_key)},
      net::Loop::now());
  drain();
}

void SwarmSession::want_details(std::shared_ptr<const Outline> outline,
                                const std::vector<std::uint32_t>& groups) {
  outlines_.keep(outline);
  outline_fetch_->want_details(std::move(outline), groups, net::Loop::now());
  drain();
}

// Of those who have an older version, or have something for them. False: it is another.
bool SwarmSession::on_outline_message(net::ConnectionId id, Neighbour& neighbour,
                                      const peer::Message& message) {
  const Time now = net::Loop::now();
  if (const auto* outline = std::get_if<peer::OutlineRequest>(&message)) {
    outlines_.on_request(id, *outline);
    if (neighbour.opened.abilities.has(Ability::kPrefixes)) prefixes_.prepare(io_.get());
  } else if (std::holds_alternative<peer::Prefixes>(message)) {
    neighbour.offers_prefixes = true;
  } else if (const auto* probe = std::get_if<peer::PrefixProbe>(&message)) {
    prefixes_.on_probe(id, neighbour.opened.prefix_key, *probe,
                       swarm_ && swarm_->complete() ? io_ : nullptr);
  } else if (const auto* verdict = std::get_if<peer::PrefixVerdict>(&message)) {
    if (outline_fetch_) outline_fetch_->on_verdict(id, *verdict);
  } else if (const auto* detail = std::get_if<peer::DetailRequest>(&message)) {
    if (!outlines_.on_request(id, *detail))
      say_bye(id, {peer::ByeReason::kViolation, "too many segment requests"});
  } else if (const auto* part = std::get_if<peer::OutlinePart>(&message)) {
    outline_bytes_ += part->data.size();
    if (outline_fetch_) outline_fetch_->on_part(id, *part, now);
  } else if (const auto* segments = std::get_if<peer::DetailPart>(&message)) {
    outline_bytes_ += segments->data.size();
    if (outline_fetch_) outline_fetch_->on_detail(id, *segments, now);
  } else {
    return false;
  }
  return true;
}

void SwarmSession::enter_swarm(net::ConnectionId id, Neighbour& neighbour) {
  transport_.attach(id, io_);
  swarm_->on_connected(id, neighbour.opened.peer, net::Loop::now());
  if (book_.is_local(extras_.first_of(id))) swarm_->set_local(id);
  if (extras_.contains(id))
    return swarm_->set_use(id, neighbour.opened.outbound ? peer::ConnectionUse::kDialledExtra
                                                         : peer::ConnectionUse::kAcceptedExtra);
  if (const auto early = std::exchange(neighbour.early, std::nullopt))
    pass_to_swarm(id, neighbour, *early);
  if (!turn_) return;
  scheduler_.set_peers_missing(false);
  turn_->on_connected(id, neighbour.opened.peer, net::Loop::now());
}

void SwarmSession::pass_to_swarm(net::ConnectionId id, Neighbour& neighbour,
                                 const peer::Message& message) {
  const Time now = net::Loop::now();
  swarm_->on_message(id, message, now);
  if (extras_.contains(id)) return;
  if (const auto* chunks = std::get_if<peer::Chunks>(&message))
    repeats_.on_ready(id, chunks->have.all(), now);
  else if (std::holds_alternative<peer::RepeatsRequest>(message))
    repeats_.on_request(id);
  else if (const auto* repeats = std::get_if<peer::Repeats>(&message))
    repeats_.on_response(id, *repeats, now);
  else if (const auto* lease = std::get_if<peer::Lease>(&message); lease && leases_)
    leases_->on_lease(id, *lease);
  else if (std::holds_alternative<peer::LeaseRequest>(message) && leases_)
    leases_->on_request(id);
  else if (const auto* source = std::get_if<peer::Source>(&message);
           source && leases_ && source->peer == neighbour.opened.peer)
    leases_->on_source(id);
  note_share(id, neighbour);
}

void SwarmSession::note_share(net::ConnectionId id, Neighbour& neighbour) {
  if (!fetchers_ || extras_.contains(id)) return;
  const auto progress = swarm_->progress_of(id);
  if (!progress) return;  // it has parted from us, and says why
  neighbour.fetches |= progress->share < 1;
  if (neighbour.fetches)
    fetchers_->on_neighbour(neighbour.opened.peer, {neighbour.opened.remote.address.to_string(),
                                                    progress->share, progress->of_part});
}

void SwarmSession::end_fetcher(Neighbour& neighbour, FetcherList::Parting how) {
  if (std::exchange(neighbour.fetches, false) && !stopped_)
    fetchers_->on_parted(neighbour.opened.peer, how, net::Loop::now());
}

void SwarmSession::note_failure(const Endpoint& peer, PeerFailure failure) {
  const bool has_space = failures_.size() < kMaxFailures || failures_.contains(peer);
  if (has_space || book_.is_lasting(peer)) failures_[peer] = std::move(failure);
}

void SwarmSession::set_limits(const net::BandwidthLimits& limits) {
  if (std::exchange(limits_, limits) == limits) return;
  bandwidth_->set_limits(limits, net::Loop::now());
  for (const auto& [id, neighbour] : neighbours_) transport_.limit(id, bandwidth_);
}

void SwarmSession::on_opened(net::ConnectionId id, const net::Opened& opened) {
  const auto dial = dials_.find(id);
  if (dial == dials_.end()) return;
  // The book knows nothing of an extra connection's dial.
  const bool is_extra = extras_.contains(id);
  neighbours_.emplace(id, Neighbour{opened, is_extra ? std::nullopt : std::optional(dial->second)});
  dials_.erase(dial);
  send(id, our_join(opened, is_extra));
  // In the same breath, which spares a round trip: who does not admit us does not read it.
  if (!swarm_) manifest_fetch_.on_connected(id, net::Loop::now());
  drain();
}

void SwarmSession::on_message(net::ConnectionId id, const net::Opened& from,
                              const peer::Message& message) {
  if (stopped_) return;
  Neighbour& neighbour = neighbours_.try_emplace(id, Neighbour{from, std::nullopt}).first->second;
  if (neighbour.closing) return;
  if (const auto* bye = std::get_if<peer::Bye>(&message)) {
    on_bye(id, neighbour, *bye);
  } else if (is_unloaded_) {
    defer(id, neighbour, message);
  } else if (const auto* join = std::get_if<peer::Join>(&message)) {
    if (limits_ != net::BandwidthLimits()) transport_.limit(id, bandwidth_);
    on_join(id, neighbour, *join);
  } else if (const auto* peers = std::get_if<peer::Peers>(&message)) {
    const Time now = net::Loop::now();
    if (now >= neighbour.next_peers) book_.on_candidates(peers->endpoints, false, now);
    neighbour.next_peers = now + kMinPeersInterval;
  } else if (!neighbour.joined) {
    say_bye(id, {peer::ByeReason::kViolation, "message before Join"});
  } else if (const auto* heartbeat = std::get_if<peer::Heartbeat>(&message)) {
    book_.on_heartbeat(id, *heartbeat, net::Loop::now());
    if (swarm_) swarm_->on_message(id, message, net::Loop::now());
  } else if (const auto* request = std::get_if<peer::ManifestRequest>(&message)) {
    swarm_ ? transport_.send_manifest_part(id, request->offset) : send(id, peer::ManifestPart());
  } else if (const auto* part = std::get_if<peer::ManifestPart>(&message)) {
    manifest_bytes_ += part->data.size();
    if (!swarm_) manifest_fetch_.on_part(id, *part, net::Loop::now());
  } else if (on_outline_message(id, neighbour, message)) {
    // It is no message of chunks.
  } else if (swarm_) {
    const Time now = net::Loop::now();
    pass_to_swarm(id, neighbour, message);
    if (const auto* source = std::get_if<peer::Source>(&message); source && turn_)
      turn_->on_source(id, *source, now);
    if (const auto* have = std::get_if<peer::Have>(&message);
        turn_ && have && !have->chunks.empty())
      turn_->on_progress(now);
  } else {
    on_early(id, neighbour, message);
  }
  drain();
}

bool SwarmSession::has_informed_neighbour() const {
  return std::ranges::any_of(neighbours_,
                             [](const auto& entry) { return entry.second.early.has_value(); });
}

void SwarmSession::on_early(net::ConnectionId id, Neighbour& neighbour,
                            const peer::Message& message) {
  const auto* chunks = std::get_if<peer::Chunks>(&message);
  if (std::holds_alternative<peer::Source>(message)) return;  // it says so again
  if (!chunks || neighbour.early)
    return say_bye(
        id, {peer::ByeReason::kViolation,
             chunks ? "duplicate Chunks message" : "chunk message to a peer that sent no Chunks"});
  neighbour.early = *chunks;
  manifest_fetch_.on_has_manifest(id, net::Loop::now());
}

void SwarmSession::on_join(net::ConnectionId id, Neighbour& neighbour, const peer::Join& join) {
  if (neighbour.joined) return say_bye(id, {peer::ByeReason::kViolation, "duplicate Join message"});
  if (join.version != peer::kProtocolVersion) return say_bye(id, other_version_bye());

  // Chunks that are passed on get no check against the ETags, which an undated peer would need.
  const bool may_omit_edition = join.edition == 0 && config_.keeps_chunks;
  const bool accepts_edition =
      config_.edition == 0 || join.edition == config_.edition || may_omit_edition;
  if (join.swarm != id_under(neighbour.opened.psk) || !accepts_edition)
    return say_bye(id, {peer::ByeReason::kNotServed, ""});
  if (extras_.contains(id) || (join.extra && !neighbour.dialled))
    return on_extra_join(id, neighbour);
  has_met_undated_peer_ |= join.edition == 0;
  if (config_.edition == 0 && turn_ && (!swarm_ || !swarm_->is_done()))
    config_.edition = join.edition;
  if (!neighbour.dialled) send(id, our_join(neighbour.opened));
  std::optional<Endpoint> listens = neighbour.dialled;
  if (!listens && join.port != 0) listens = Endpoint{neighbour.opened.remote.address, join.port};
  if (!book_.on_joined(id, neighbour.opened.peer, neighbour.dialled, listens, join.zone,
                       net::Loop::now(), join.local))
    return;
  neighbour.joined = true;
  extras_.on_neighbour(id, neighbour.opened.peer, listens);
  if (!neighbour.dialled) transport_.refund_handshake(neighbour.opened.remote.address);
  if (met_.size() < kMaxMet) met_.insert(neighbour.opened.peer);
  if (neighbour.dialled) failures_.erase(*neighbour.dialled);
  net::log_debug("connected to peer ", who(id), " (",
                 std::string(cipher_name(neighbour.opened.cipher)), ")");
  if (outline_fetch_) outline_fetch_->on_connected(id, net::Loop::now());
  if (swarm_)
    enter_swarm(id, neighbour);
  else if (!neighbour.dialled)
    manifest_fetch_.on_connected(id, net::Loop::now());
}

// The limits for one peer apply to each connection, so they rule out extra ones.
void SwarmSession::on_extra_join(net::ConnectionId id, Neighbour& neighbour) {
  const bool is_ours = neighbour.opened.outbound;
  if (!swarm_ || (is_ours ? swarm_->is_done() : bandwidth_->limits().peer_up > 0) ||
      !extras_.on_joined(id, neighbour.opened.peer))
    return say_bye(id, {peer::ByeReason::kFull, "no extra connection"});
  if (!is_ours) {
    send(id, our_join(neighbour.opened));
    transport_.refund_handshake(neighbour.opened.remote.address);
  }
  neighbour.joined = true;
  net::log_debug("opened an extra connection with peer " + who(id));
  enter_swarm(id, neighbour);
}

void SwarmSession::steer_extras(Time now) {
  const net::BandwidthLimits limits = bandwidth_->limits();
  const Bitfield& have = swarm_->have();
  const bool is_limited =
      limits.peer_down > 0 || swarm_->is_done() || swarm_->is_deferred() || stopped_;
  const auto changes = extras_.update(
      {.received_bytes = received_bytes_,
       .missing_bytes = std::uint64_t{have.size() - have.count()} * io_->layout.usual_length(),
       .limit = is_limited ? 1 : peer::kMaxProbedConnections,
       .threads = transport_.threads(),
       .is_writing = unwritten_ > 0,
       .round_trip = swarm_->round_trip()},
      now);
  for (const auto& [first, endpoint] : changes.dials) {
    const net::ConnectionId id =
        transport_.dial_with_any(endpoint, {neighbours_.at(first).opened.psk});
    dials_[id] = endpoint;
    extras_.on_dialled(first, id);
  }
  for (const net::ConnectionId id : changes.retired) swarm_->retire(id, now);
}

void SwarmSession::ban(const PeerId& peer) {
  book_.ban(peer);
  for (const auto& [id, neighbour] : neighbours_)
    if (neighbour.opened.peer == peer)
      say_bye(id, {peer::ByeReason::kBanned, "it sent corrupt data"});
}

// A neighbour that had joined is gone, or about to be.
void SwarmSession::leave_cores(net::ConnectionId id, Time now) {
  book_.on_disconnected(id, now);
  outlines_.forget(id);
  repeats_.on_disconnected(id, now);
  if (outline_fetch_) outline_fetch_->on_disconnected(id, now);
  swarm_ ? swarm_->on_disconnected(id, now) : manifest_fetch_.on_disconnected(id, now);
  if (turn_) turn_->on_disconnected(id, now);
  if (leases_) leases_->on_disconnected(id);
  for (const net::ConnectionId extra : extras_.on_closed(id, now))
    say_bye(extra, {peer::ByeReason::kStopping, "its first connection has ended"});
}

// Of one whom we reached, and who did not join.
void SwarmSession::give_up_dial(net::ConnectionId id, const Endpoint& where, bool for_good,
                                Time now) {
  book_.on_dial_failed(where, for_good, now);
  if (!swarm_) manifest_fetch_.on_disconnected(id, now);
}

void SwarmSession::on_bye(net::ConnectionId id, Neighbour& neighbour, const peer::Bye& bye) {
  std::string text = absl::StrCat(who(id), " ", std::string(text_of_bye(bye.reason)));
  if (!bye.text.empty()) absl::StrAppend(&text, " (", bye.text, ")");
  net::log_debug(text);
  if (neighbour.dialled) note_failure(*neighbour.dialled, {text, bye.reason});
  if (bye.reason == peer::ByeReason::kFull) book_.on_full(id, bye, net::Loop::now());
  if (bye.reason == peer::ByeReason::kBanned && neighbour.joined && handlers_.on_banned)
    handlers_.on_banned();
  // "Not served" may pass: an agent can fetch or repair the content later.
  const bool never_again =
      bye.reason == peer::ByeReason::kSelf || bye.reason == peer::ByeReason::kVersion;
  if (neighbour.dialled && !neighbour.joined)
    give_up_dial(id, *neighbour.dialled, never_again, net::Loop::now());
  if (neighbour.joined) leave_cores(id, net::Loop::now());
  neighbour.closing = true;
  end_fetcher(neighbour, parting_by(bye.reason));
  transport_.close(id);
}

std::uint64_t SwarmSession::wire_bytes() const {
  std::uint64_t bytes = closed_wire_bytes_;
  for (const auto& [id, neighbour] : neighbours_) bytes += wire_bytes_of(neighbour.opened);
  return bytes;
}

std::vector<PeerSample> SwarmSession::peer_samples() const {
  std::vector<PeerSample> peers;
  for (const auto& [id, neighbour] : neighbours_)
    if (const auto progress = swarm_->progress_of(id); progress && !extras_.contains(id))
      peers.push_back({id, neighbour.opened.remote.address.to_string(), neighbour.received_bytes,
                       progress->share});
  return peers;
}

void SwarmSession::on_transfer(const net::Event& event) {
  const auto found = neighbours_.find(event.connection);
  if (!swarm_ || found == neighbours_.end()) return;
  const net::ConnectionId id = event.connection;
  const Time now = net::Loop::now();
  const bool closing = found->second.closing;
  if (const auto* data = std::get_if<net::ChunkData>(&event.what)) {
    received_bytes_ += data->bytes;
    if (const auto first = neighbours_.find(extras_.first_of(id)); first != neighbours_.end())
      first->second.received_bytes += data->bytes;
    extras_.on_data(id);
    if (data->fate == net::ChunkData::Fate::kWhole) swarm_->set_unwritten(++unwritten_);
    const bool dropped = data->fate == net::ChunkData::Fate::kDropped;
    if (!closing && dropped)
      swarm_->on_dropped_data(id, data->chunk, data->bytes, now);
    else if (!closing)
      swarm_->on_data(id, data->chunk, data->bytes, now);
    steer_extras(now);
  } else if (is_verdict(event)) {
    on_verdict(event, closing);
    steer_extras(now);
  } else if (closing) {
    return;
  } else if (const auto* progress = std::get_if<net::SendProgress>(&event.what)) {
    swarm_->on_send_progress(id, progress->chunk, progress->bytes, now);
    note_share(id, found->second);
  } else if (const auto* sent = std::get_if<net::ChunkSent>(&event.what)) {
    swarm_->on_chunk_sent(id, sent->chunk, now);
    if (extras_.contains(id) && bandwidth_->limits().peer_up > 0)
      say_bye(id, {peer::ByeReason::kFull, "no extra connection"});
  } else if (const auto* stopped = std::get_if<net::SendStopped>(&event.what)) {
    swarm_->on_send_stopped(id, stopped->chunk, now);
  } else if (const auto* unreadable = std::get_if<net::ChunkUnreadable>(&event.what)) {
    tell_unreadable(unreadable->why);
    // What does not match its hash is lost. All else may be read later: to a side that did not
    // cancel this says that it may ask again in a while.
    if (unreadable->why.code == ErrorCode::kCorrupt)
      swarm_->on_chunk_unreadable(id, unreadable->chunk, now);
    else
      swarm_->on_send_stopped(id, unreadable->chunk, now);
  }
  drain();
}

// Once for each file and what is the matter with it, however many chunks are asked for; and again
// where it was well for a time.
void SwarmSession::tell_unreadable(const Error& why) {
  const Time now = net::Loop::now();
  if (unreadable_.size() >= kMaxFailures)
    std::erase_if(unreadable_, [&](const auto& one) { return now - one.second >= kCalmTime; });
  if (unreadable_.size() >= kMaxFailures) return;
  const auto [told, is_new] = unreadable_.try_emplace(why.message, now);
  const bool again = now - std::exchange(told->second, now) >= kCalmTime;
  if (is_new || again) handlers_.on_source_failed(why);
}

// On a whole chunk, whatever became of its connection.
void SwarmSession::on_verdict(const net::Event& event, bool closing) {
  const net::ConnectionId id = event.connection;
  const Time now = net::Loop::now();
  swarm_->set_unwritten(--unwritten_);
  if (const auto* verified = std::get_if<net::ChunkVerified>(&event.what)) {
    if (!config_.keeps_chunks) {
      std::erase(reading_, verified->chunk);
      return swarm_->on_chunk_passed_on(id, verified->chunk, reading_, now);
    }
    const bool is_older = io_->reuse && io_->reuse->partial_of(verified->chunk) != nullptr;
    if (!swarm_->have().test(verified->chunk))
      (is_older ? known_bytes_ : repeated_bytes_) += verified->known_bytes;
    swarm_->on_chunk_verified(id, verified->chunk, now);
    if (turn_) turn_->on_progress(now);
    if (handlers_.on_chunk) handlers_.on_chunk(verified->chunk);
  } else if (const auto* misfit = std::get_if<net::ChunkMisfit>(&event.what)) {
    net::log_debug("chunk ", misfit->chunk, " failed verification with its reused bytes");
    swarm_->on_chunk_misfit(id, misfit->chunk, now);
  } else if (const auto* unstored = std::get_if<net::ChunkUnstored>(&event.what)) {
    handlers_.on_store_failed(unstored->why);
  } else if (const auto* corrupt = std::get_if<net::ChunkCorrupt>(&event.what)) {
    if (!closing) {
      swarm_->on_chunk_corrupt(id, corrupt->chunk, now);
    } else {  // the verdict comes after a Bye; the swarm knows the neighbour no more
      ban(neighbours_.at(id).opened.peer);
      handlers_.on_problem(who(id), peer::Problem::kCorruptChunk, corrupt->chunk);
    }
  }
}

void SwarmSession::on_closed(net::ConnectionId id, const Error& why) {
  const Time now = net::Loop::now();
  if (extras_.contains(id)) {
    extras_.on_closed(id, now);
    dials_.erase(id);
  }
  if (const auto dial = dials_.find(id); dial != dials_.end()) {
    const Endpoint endpoint = dial->second;
    dials_.erase(dial);
    net::log_debug("connection failed: ", why.message);
    if (why.cause == Cause::kServerBusy) {
      note_failure(endpoint, {why.message, peer::ByeReason::kFull});
      book_.on_dial_busy(endpoint, now);
    } else {
      note_failure(endpoint, {why.message});
      // A refusal is not sealed and could be forged: the address is tried again, at the book's slow
      // pace.
      book_.on_dial_failed(endpoint, false, now);
    }
    return drain();
  }
  const auto found = neighbours_.find(id);
  if (found == neighbours_.end()) return;
  Neighbour neighbour = std::move(found->second);
  neighbours_.erase(found);
  closed_wire_bytes_ += wire_bytes_of(neighbour.opened);
  prefixes_.forget(id, neighbours_.empty());
  end_fetcher(neighbour, FetcherList::Parting::kLeft);
  if (!neighbour.closing) net::log_debug("lost a peer: ", why.message);
  if (neighbour.joined && !neighbour.closing) {
    leave_cores(id, now);
  } else if (neighbour.dialled && !neighbour.closing) {
    note_failure(*neighbour.dialled, {why.message});
    give_up_dial(id, *neighbour.dialled, false, now);
  }
  drain();
}

void SwarmSession::say_bye(net::ConnectionId id, peer::Bye bye) {
  const auto found = neighbours_.find(id);
  if (found == neighbours_.end() || found->second.closing) return;
  Neighbour& neighbour = found->second;
  neighbour.closing = true;
  neighbour.early.reset();
  const Time now = net::Loop::now();
  end_fetcher(neighbour, parting_by(bye.reason));
  net::log_debug("disconnecting ", who(id), ": ", bye.text);
  if (neighbour.joined) {
    leave_cores(id, now);
  } else if (neighbour.dialled) {
    give_up_dial(id, *neighbour.dialled, true, now);
  }
  send(id, std::move(bye));
  transport_.close(id);
}

void SwarmSession::stop() {
  stopped_ = true;
  for (const auto& [id, neighbour] : neighbours_) say_bye(id, {peer::ByeReason::kStopping, ""});
  for (const auto& [id, endpoint] : dials_) transport_.close(id);
  timer_.arm(kNever);
}

std::string SwarmSession::who(net::ConnectionId id) const {
  const auto found = neighbours_.find(id);
  return found == neighbours_.end() ? "a disconnected peer"
                                    : found->second.opened.remote.to_string();
}

void SwarmSession::drain() {
  if (draining_ || stopped_) return;
  draining_ = true;
  do {
    book_.set_hunger(hunger(), net::Loop::now());
    look_for_missing(net::Loop::now());
  } while ((swarm_ && drain(*swarm_)) || drain_turn() || drain(book_) ||
           (!swarm_ && drain(manifest_fetch_)) || (outline_fetch_ && drain(*outline_fetch_)) ||
           drain(repeats_));
  draining_ = false;
  Time core = swarm_ ? swarm_->next_timeout() : manifest_fetch_.next_timeout();
  core = std::min(core, repeats_.next_timeout());
  if (outline_fetch_) core = std::min(core, outline_fetch_->next_timeout());
  if (turn_ && swarm_) core = std::min({core, turn_->next_timeout(), next_look_});
  timer_.arm(stopped_ ? kNever : std::min(book_.next_timeout(), core));
  scheduler_.wake_sessions();
}

void SwarmSession::act(peer::SwarmAction action) {
  if (auto* message = std::get_if<peer::SendMessage>(&action)) {
    send(message->connection, std::move(message->message));
  } else if (auto* receive = std::get_if<peer::ReceiveChunk>(&action)) {
    (void)receive;  // the lane has seen the request go out, or the Give come in, before any data
  } else if (auto* dropped = std::get_if<peer::DropChunk>(&action)) {
    transport_.drop_chunk(dropped->connection, dropped->chunk);
  } else if (auto* give = std::get_if<peer::SendChunk>(&action)) {
    const auto to = neighbours_.find(give->connection);
    const bool has_offers = to != neighbours_.end() && to->second.offers_prefixes;
    transport_.send_chunk(give->connection, give->chunk,
                          has_offers ? prefixes_.older(io_.get()) : nullptr);
  } else if (auto* stop_it = std::get_if<peer::StopSending>(&action)) {
    transport_.stop_sending(stop_it->connection, stop_it->chunk);
  } else if (auto* disconnect = std::get_if<peer::Disconnect>(&action)) {
    const auto found = neighbours_.find(disconnect->connection);
    if (found == neighbours_.end()) return;
    if (disconnect->ban) book_.ban(found->second.opened.peer);
    say_bye(disconnect->connection, std::move(disconnect->bye));
    if (disconnect->ban) ban(found->second.opened.peer);  // its other connections
  } else if (auto* report = std::get_if<peer::Report>(&action)) {
    if (report->problem == peer::Problem::kUnreadable) unreadable_peer_ = who(report->connection);
    handlers_.on_problem(who(report->connection), report->problem, report->chunk);
  } else if (std::holds_alternative<peer::Completed>(action)) {
    on_done();
    handlers_.on_completed();
  } else if (const auto* progress = std::get_if<peer::SourceProgress>(&action)) {
    const net::ConnectionId from = progress->connection;
    book_.on_source_progress({from == 0 ? 0 : extras_.first_of(from)}, net::Loop::now());
  }
}

void SwarmSession::act(peer::PeerBookAction action) {
  if (auto* dial = std::get_if<peer::Dial>(&action)) {
    dials_[transport_.dial_with_any(dial->endpoint, psks())] = dial->endpoint;
  } else if (auto* close = std::get_if<peer::Close>(&action)) {
    if (!close->known.empty()) send(close->connection, peer::Peers{std::move(close->known)});
    say_bye(close->connection, std::move(close->bye));
  } else if (auto* peers = std::get_if<peer::SendPeers>(&action)) {
    send(peers->connection, peer::Peers{std::move(peers->endpoints)});
  } else if (const auto* beat = std::get_if<peer::SendHeartbeat>(&action)) {
    if (neighbours_.contains(beat->connection)) send(beat->connection, beat->heartbeat);
  }
}

void SwarmSession::act(peer::ManifestAction action) {
  if (auto* message = std::get_if<peer::SendMessage>(&action)) {
    send(message->connection, std::move(message->message));
  } else if (auto* disconnect = std::get_if<peer::Disconnect>(&action)) {
    const auto found = neighbours_.find(disconnect->connection);
    if (found == neighbours_.end()) return;
    if (disconnect->ban) book_.ban(found->second.opened.peer);
    say_bye(disconnect->connection, std::move(disconnect->bye));
  } else if (auto* large = std::get_if<peer::ManifestTooLarge>(&action)) {
    manifest_refusal_ = std::move(large->why);
  } else if (auto* done = std::get_if<peer::ManifestDone>(&action)) {
    handlers_.on_manifest(std::move(done->encoded));
  }
}

void SwarmSession::act(peer::OutlineAction action) {
  if (auto* message = std::get_if<peer::SendMessage>(&action)) {
    send(message->connection, std::move(message->message));
  } else if (auto* disconnect = std::get_if<peer::Disconnect>(&action)) {
    say_bye(disconnect->connection, std::move(disconnect->bye));
  } else if (auto* outline = std::get_if<peer::OutlineDone>(&action)) {
    outline_handlers_.on_outline(std::move(outline->outline));
  } else if (auto* detail = std::get_if<peer::DetailDone>(&action)) {
    outlines_.keep_detail({detail->first, detail->count, detail->scope},
                          encode_detail(detail->segments));
    outline_handlers_.on_detail(detail->first, std::move(detail->segments));
  } else if (std::holds_alternative<peer::DetailsDone>(action)) {
    outline_handlers_.on_details_done();
  } else if (const auto* probe = std::get_if<peer::ProbeDone>(&action)) {
    prefixes_.set_verdict(probe->pays);
    outline_handlers_.on_verdict(probe->pays);
  }
}

}  // namespace p2p::node
