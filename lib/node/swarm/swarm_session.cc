#include "node/swarm/swarm_session.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "crypto/digest.h"
#include "net/jobs.h"
#include "net/log.h"
#include "node/swarm/found_peers.h"
#include "os/resources.h"

namespace p2p::node {
namespace {

// Failures are kept for as many addresses as a person could want to read.
constexpr std::size_t kMaxFailures = 100;
// A source that gave no trouble for so long was well.
constexpr Duration kCalmTime = std::chrono::minutes(10);
// A peer responds to a Join or a request sooner than this.
constexpr Duration kMuteTime = std::chrono::seconds(2);
// A peer sends only a few messages before it gets a response.
constexpr std::size_t kMaxDeferredMessages = 32;

peer::SessionConfig with_memory(peer::SessionConfig config) {
  config.memory_bytes = own_resources().memory_bytes;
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

peer::CloseCause close_cause_of(const Error& why) {
  if (why.cause == Cause::kServerBusy) return peer::CloseCause::kBusy;
  return why.cause == Cause::kConnectionLost ? peer::CloseCause::kReset : peer::CloseCause::kLost;
}

std::uint64_t wire_bytes_of(const net::Opened& opened) {
  return opened.wire_bytes ? opened.wire_bytes->load(std::memory_order_relaxed) : 0;
}

peer::DataKind kind_of(net::ChunkData::Fate fate) {
  if (fate == net::ChunkData::Fate::kDropped) return peer::DataKind::kDropped;
  return fate == net::ChunkData::Fate::kWhole ? peer::DataKind::kLast : peer::DataKind::kPart;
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

SwarmSession::SwarmSession(net::Loop& loop, net::Transport& transport, SessionScheduler& scheduler,
                           SessionConfig config, SessionHandlers handlers, Random random)
    : loop_(loop),
      transport_(transport),
      scheduler_(scheduler),
      tag_(scheduler.add(config.content, [this] { tell(&peer::Session::on_woken); })),
      config_(std::move(config)),
      handlers_(std::move(handlers)),
      core_(scheduler.host(), tag_, with_memory(config_), random, net::Loop::now()),
      timer_(loop, [this] { tell(&peer::Session::on_timeout); }),
      outlines_(loop, transport),
      prefixes_(loop, transport, handlers_.find_older) {
  if (handlers_.on_fetcher_gone)
    fetchers_ = std::make_unique<FetcherList>(handlers_.on_fetcher_gone);
  timer_.arm(core_.next_timeout());
}

SwarmSession::~SwarmSession() {
  stop_finding_.request_stop();
  scheduler_.remove(tag_);
}

SwarmId SwarmSession::id_under(const Secret& psk) const {
  return psk == config_.psk ? config_.swarm : swarm_id_of(config_.content, psk);
}

void SwarmSession::set_limits(const net::BandwidthLimits& limits) {
  if (std::exchange(limits_, limits) == limits) return;
  bandwidth_->set_limits(limits, net::Loop::now());
  for (const auto& [id, connection] : open_) transport_.limit(id, bandwidth_);
}

// The transport's limits may change without notice.
void SwarmSession::update_extra_limits() {
  const net::BandwidthLimits limits = bandwidth_->limits();
  core_.set_extra_limits({limits.peer_down == 0, limits.peer_up == 0, transport_.threads()});
}

// --- the content

void SwarmSession::start(std::shared_ptr<const net::ContentIo> io, Bitfield have, Bitfield wanted) {
  core_.start(io->layout, std::move(have),
              io->reuse ? io->reuse->partial() : std::vector<PartialChunk>(), std::move(wanted),
              net::Loop::now());
  reload(std::move(io));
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

void SwarmSession::defer(net::ConnectionId id, OpenConnection& connection,
                         const peer::Message& message) {
  if (connection.deferred.size() == kMaxDeferredMessages)
    return tell(&peer::Session::disconnect, id,
                peer::Bye{peer::ByeReason::kFull, "it is loading the file list"});
  connection.deferred.push_back(message);
  if (!std::exchange(has_asked_for_reload_, true)) handlers_.on_needed();
}

void SwarmSession::reload(std::shared_ptr<const net::ContentIo> io) {
  io_ = std::move(io);
  is_unloaded_ = false;
  if (core_.swarm().complete()) outlines_.set_complete(io_);
  for (const net::ConnectionId id : core_.connections().ids())
    if (core_.connections().find(id)->has_joined()) transport_.attach(id, io_);

  for (auto& [id, connection] : open_)
    for (const peer::Message& message : std::exchange(connection.deferred, {}))
      on_message(id, connection.opened, message);
}

void SwarmSession::on_alone() {
  if (handlers_.on_alone) handlers_.on_alone();
  tell(&peer::Session::on_alone);
}

void SwarmSession::on_chunk_read(ChunkIndex chunk) {
  if (stopped_) return;
  core_.on_chunk_read(chunk, net::Loop::now());
  if (handlers_.on_chunk) handlers_.on_chunk(chunk);
  drain();
}

void SwarmSession::on_chunk_composed(ChunkIndex chunk, bool fits) {
  if (stopped_) return;
  core_.on_chunk_composed(chunk, fits, net::Loop::now());
  if (fits && handlers_.on_chunk) handlers_.on_chunk(chunk);
  drain();
}

void SwarmSession::fetch_repeats(Bitfield candidates, Duration timeout,
                                 std::function<void(const RepeatList&)> on_list) {
  on_repeats_ = std::move(on_list);
  core_.fetch_repeats(std::move(candidates), timeout, net::Loop::now());
}

void SwarmSession::find_repeats() {
  const std::stop_token stop = stop_finding_.get_token();
  net::run_job(
      loop_, io_->reader->mount(), net::Loop::Job::kSearch,
      [io = io_, stop] { return p2p::find_repeats(*io->manifest, *io->reader, stop); },
      [this, stop](RepeatList list) {
        if (!stop.stop_requested()) tell(&peer::Session::on_repeats_found, std::move(list));
      });
}

void SwarmSession::fetch_outline(std::uint64_t total_bytes, ByteRuns ranges, Duration time,
                                 OutlineHandlers handlers) {
  outline_handlers_ = std::move(handlers);
  tell(&peer::Session::fetch_outline, total_bytes, std::move(ranges), time);
}

void SwarmSession::probe_prefixes(const PrefixPlan& plan) {
  const auto sender = core_.outline_sender();
  if (!sender) return outline_handlers_.on_verdict(false);

  const net::Opened& opened = open_.at(*sender).opened;
  tell(&peer::Session::probe,
       peer::PrefixProbe{
           plan.sample(peer::kMaxProbedPrefixes, peer::kMaxSpansInMessage, opened.prefix_key)});
}

void SwarmSession::want_details(std::shared_ptr<const Outline> outline,
                                const std::vector<std::uint32_t>& groups) {
  outlines_.keep(outline);
  tell(&peer::Session::want_details, std::move(outline), groups);
}

// --- events of the transport

void SwarmSession::add_found(const std::vector<tracker::PeerRecord>& found) {
  tell(&peer::Session::add_found, found_peers(found));
}

void SwarmSession::on_opened(net::ConnectionId id, const net::Opened& opened) {
  open_.emplace(id, OpenConnection{opened});
  tell(&peer::Session::on_opened, id,
       peer::Remote{opened.peer, opened.remote.address, id_under(opened.psk)});
}

void SwarmSession::on_message(net::ConnectionId id, const net::Opened& from,
                              const peer::Message& message) {
  if (stopped_) return;
  if (!open_.contains(id)) on_opened(id, from);
  const peer::PeerConnection* const sender = core_.connections().find(id);
  if (sender == nullptr) return;

  OpenConnection& connection = open_.at(id);
  if (const auto* bye = std::get_if<peer::Bye>(&message)) {
    note_bye(*sender, *bye);
  } else if (is_unloaded_) {
    return defer(id, connection, message);
  } else if (std::holds_alternative<peer::Join>(message)) {
    if (limits_ != net::BandwidthLimits()) transport_.limit(id, bandwidth_);
    update_extra_limits();
  }
  connection.offers_prefixes |= std::holds_alternative<peer::Prefixes>(message);

  core_.on_message(id, message, net::Loop::now());
  note_share(id, connection);
  drain();
}

void SwarmSession::on_transfer(const net::Event& event) {
  const auto found = open_.find(event.connection);
  if (!core_.running() || found == open_.end()) return;

  update_extra_limits();
  if (const auto* data = std::get_if<net::ChunkData>(&event.what)) {
    core_.on_data(event.connection, data->chunk, data->bytes, kind_of(data->fate),
                  net::Loop::now());
  } else {
    on_verdict(event, found->second);
    if (core_.connections().find(event.connection) != nullptr) on_send_event(event, found->second);
  }
  drain();
}

void SwarmSession::on_verdict(const net::Event& event, const OpenConnection& connection) {
  const net::ConnectionId id = event.connection;
  const Time now = net::Loop::now();
  if (const auto* verified = std::get_if<net::ChunkVerified>(&event.what)) {
    const bool is_older = io_->reuse && io_->reuse->partial_of(verified->chunk) != nullptr;
    if (config_.keeps_chunks && !core_.swarm().have().test(verified->chunk))
      (is_older ? known_bytes_ : repeated_bytes_) += verified->known_bytes;
    core_.on_verdict(id, verified->chunk, peer::Verdict::kVerified, now);
    if (config_.keeps_chunks && handlers_.on_chunk) handlers_.on_chunk(verified->chunk);
  } else if (const auto* misfit = std::get_if<net::ChunkMisfit>(&event.what)) {
    net::log_debug("chunk ", misfit->chunk, " failed verification with its reused bytes");
    core_.on_verdict(id, misfit->chunk, peer::Verdict::kMisfit, now);
  } else if (const auto* unstored = std::get_if<net::ChunkUnstored>(&event.what)) {
    core_.on_verdict(id, unstored->chunk, peer::Verdict::kUnstored, now);
    handlers_.on_store_failed(unstored->why);
  } else if (const auto* corrupt = std::get_if<net::ChunkCorrupt>(&event.what)) {
    core_.on_corrupt(id, connection.opened.peer, corrupt->chunk, now);
  }
}

void SwarmSession::on_send_event(const net::Event& event, OpenConnection& connection) {
  const net::ConnectionId id = event.connection;
  const Time now = net::Loop::now();
  if (const auto* progress = std::get_if<net::SendProgress>(&event.what)) {
    core_.on_send_progress(id, progress->chunk, progress->bytes, now);
    note_share(id, connection);
  } else if (const auto* sent = std::get_if<net::ChunkSent>(&event.what)) {
    core_.on_send_ended(id, sent->chunk, peer::SendResult::kSent, now);
  } else if (const auto* stopped = std::get_if<net::SendStopped>(&event.what)) {
    core_.on_send_ended(id, stopped->chunk, peer::SendResult::kStopped, now);
  } else if (const auto* unreadable = std::get_if<net::ChunkUnreadable>(&event.what)) {
    tell_unreadable(unreadable->why);
    // A chunk that does not match its hash is lost. Any other may be readable later, so the peer
    // may request it again.
    const bool is_lost = unreadable->why.code == ErrorCode::kCorrupt;
    core_.on_send_ended(id, unreadable->chunk,
                        is_lost ? peer::SendResult::kUnreadable : peer::SendResult::kStopped, now);
  }
}

void SwarmSession::on_closed(net::ConnectionId id, const Error& why) {
  const bool is_busy = why.cause == Cause::kServerBusy;
  if (const peer::PeerConnection* const connection = core_.connections().find(id)) {
    net::log_debug(open_.contains(id) ? "lost a peer: " : "connection failed: ", why.message);
    if (!connection->has_joined() && is_mute(*connection)) closed_mute_peer_ = who(id);
    if (!connection->has_joined())
      note_failure(*connection,
                   {why.message, is_busy ? std::optional(peer::ByeReason::kFull) : std::nullopt});
  }

  end_fetcher(id, FetcherList::Parting::kLeft);
  if (const auto gone = open_.extract(id)) {
    closed_wire_bytes_ += wire_bytes_of(gone.mapped().opened);
    outlines_.forget(id);
    prefixes_.forget(id, open_.empty());
  }
  tell(&peer::Session::on_closed, id, close_cause_of(why));
}

// The Byes go out at once, also from within a handler.
void SwarmSession::stop() {
  stopped_ = true;
  core_.stop(net::Loop::now());
  carry_out_actions();
  timer_.arm(kNever);
}

// --- what people are told

// The Join may share a packet with the manifest.
bool SwarmSession::is_mute(const peer::PeerConnection& connection) const {
  if (!connection.dialled || net::Loop::now() - connection.since < kMuteTime) return false;
  if (!connection.has_joined()) return connection.stage == peer::PeerConnection::Stage::kOpen;
  if (!core_.running()) return connection.early_chunks && core_.manifest_bytes() == 0;
  const auto progress = core_.swarm().progress_of(connection.id);
  return progress && progress->share == 1 && !progress->of_part && !core_.awaits_reads();
}

std::string SwarmSession::mute_peer() const {
  if (core_.received_bytes() > 0 || core_.has_live_source(net::Loop::now())) return "";
  for (const auto& [id, open] : open_)
    if (const auto* const each = core_.connections().find(id); each != nullptr && is_mute(*each))
      return who(id);
  return core_.peers_met() == 0 ? closed_mute_peer_ : "";
}

void SwarmSession::note_bye(const peer::PeerConnection& from, const peer::Bye& bye) {
  std::string text = absl::StrCat(who(from.id), " ", std::string(text_of_bye(bye.reason)));
  if (!bye.text.empty()) absl::StrAppend(&text, " (", bye.text, ")");
  net::log_debug(text);
  note_failure(from, {text, bye.reason});

  const bool is_banned = bye.reason == peer::ByeReason::kBanned && from.has_joined();
  end_fetcher(from.id, parting_by(bye.reason));
  if (is_banned && handlers_.on_banned) handlers_.on_banned();
}

void SwarmSession::note_failure(const peer::PeerConnection& connection, PeerFailure failure) {
  if (!connection.dialled) return;
  const Endpoint& peer = *connection.dialled;
  const bool has_space = failures_.size() < kMaxFailures || failures_.contains(peer);
  if (has_space || core_.is_seeder(peer)) failures_[peer] = std::move(failure);
}

void SwarmSession::note_share(net::ConnectionId id, OpenConnection& connection) {
  if (!fetchers_ || !core_.running()) return;
  const auto progress = core_.swarm().progress_of(id);
  if (!progress || core_.connections().find(id)->stage == peer::PeerConnection::Stage::kExtra)
    return;

  connection.fetches |= progress->share < 1;
  if (connection.fetches)
    fetchers_->on_neighbour(connection.opened.peer, {connection.opened.remote.address.to_string(),
                                                     progress->share, progress->of_part});
}

void SwarmSession::end_fetcher(net::ConnectionId id, FetcherList::Parting how) {
  const auto found = open_.find(id);
  if (found != open_.end() && std::exchange(found->second.fetches, false) && !stopped_)
    fetchers_->on_parted(found->second.opened.peer, how, net::Loop::now());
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

std::uint64_t SwarmSession::wire_bytes() const {
  std::uint64_t bytes = closed_wire_bytes_;
  for (const auto& [id, connection] : open_) bytes += wire_bytes_of(connection.opened);
  return bytes;
}

std::vector<PeerSample> SwarmSession::peer_samples() const {
  std::vector<PeerSample> peers;
  for (const peer::PeerConnection* each : core_.connections().neighbours())
    if (const auto progress = core_.swarm().progress_of(each->id))
      peers.push_back(
          {each->id, each->remote.address.to_string(), each->received_bytes, progress->share});
  return peers;
}

std::string SwarmSession::who(net::ConnectionId id) const {
  const auto found = open_.find(id);
  return found == open_.end() ? "a disconnected peer" : found->second.opened.remote.to_string();
}

// --- the core's actions

void SwarmSession::drain() {
  if (draining_ || stopped_) return;
  draining_ = true;
  carry_out_actions();
  draining_ = false;

  timer_.arm(core_.next_timeout());
  scheduler_.wake_sessions();
}

void SwarmSession::carry_out_actions() {
  while (auto action = core_.poll_action(net::Loop::now())) act(*action);
}

// ReceiveChunk needs nothing: the worker thread sees the Request or the Give before any data.
void SwarmSession::act(peer::SessionAction& action) {
  if (auto* message = std::get_if<peer::SendMessage>(&action)) {
    transport_.send(message->connection, std::move(message->message));
  } else if (const auto* drop = std::get_if<peer::DropChunk>(&action)) {
    transport_.drop_chunk(drop->connection, drop->chunk);
  } else if (const auto* send = std::get_if<peer::SendChunk>(&action)) {
    const auto to = open_.find(send->connection);
    const bool has_offers = to != open_.end() && to->second.offers_prefixes;
    transport_.send_chunk(send->connection, send->chunk,
                          has_offers ? prefixes_.older(io_.get()) : nullptr);
  } else if (const auto* stop = std::get_if<peer::StopSending>(&action)) {
    transport_.stop_sending(stop->connection, stop->chunk);
  } else if (const auto* call = std::get_if<peer::Dial>(&action)) {
    dial(*call);
  } else if (const auto* joined = std::get_if<peer::Joined>(&action)) {
    on_joined(joined->connection);
  } else if (const auto* request = std::get_if<peer::Serve>(&action)) {
    serve(*request);
  } else if (auto* disconnect = std::get_if<peer::Disconnect>(&action)) {
    net::log_debug("disconnecting ", who(disconnect->connection), ": ", disconnect->bye.text);
    end_fetcher(disconnect->connection, parting_by(disconnect->bye.reason));
    transport_.send(disconnect->connection, peer::Message(std::move(disconnect->bye)));
    close(disconnect->connection);
  } else if (const auto* closed = std::get_if<peer::Close>(&action)) {
    close(closed->connection);
  } else if (!stopped_) {
    act_on_content(action);
  }
}

void SwarmSession::act_on_content(peer::SessionAction& action) {
  if (const auto* report = std::get_if<peer::Report>(&action)) {
    if (report->problem == peer::Problem::kUnreadable) unreadable_peer_ = who(report->connection);
    handlers_.on_problem(who(report->connection), report->problem, report->chunk);
  } else if (std::holds_alternative<peer::Completed>(action)) {
    if (core_.swarm().complete()) outlines_.set_complete(io_);
    handlers_.on_completed();
  } else if (auto* manifest = std::get_if<peer::ManifestDone>(&action)) {
    handlers_.on_manifest(std::move(manifest->encoded));
  } else if (auto* large = std::get_if<peer::ManifestTooLarge>(&action)) {
    manifest_refusal_ = std::move(large->why);
  } else if (std::holds_alternative<peer::StartReading>(action)) {
    handlers_.on_turn(true);
  } else if (std::holds_alternative<peer::StopReading>(action)) {
    handlers_.on_turn(false);
  } else if (std::holds_alternative<peer::FindRepeats>(action)) {
    find_repeats();
  } else if (std::holds_alternative<peer::RepeatsReceived>(action)) {
    on_repeats_(core_.repeats());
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

void SwarmSession::dial(const peer::Dial& dial) {
  const net::ConnectionId id = transport_.dial_with_any(
      dial.endpoint, dial.first ? std::vector{open_.at(*dial.first).opened.psk} : psks());
  core_.on_dialling(id, dial, net::Loop::now());
}

void SwarmSession::on_joined(net::ConnectionId id) {
  const net::Opened& opened = open_.at(id).opened;
  if (io_) transport_.attach(id, io_);
  if (!opened.outbound) transport_.refund_handshake(opened.remote.address);

  const peer::PeerConnection* const connection = core_.connections().find(id);
  if (connection == nullptr) return;
  if (connection->dialled) failures_.erase(*connection->dialled);
  if (connection->stage == peer::PeerConnection::Stage::kExtra)
    net::log_debug("opened an extra connection with peer " + who(id));
  else
    net::log_debug("connected to peer ", who(id), " (", std::string(cipher_name(opened.cipher)),
                   ")");
}

void SwarmSession::serve(const peer::Serve& request) {
  const net::ConnectionId id = request.connection;
  const net::Opened& opened = open_.at(id).opened;
  if (const auto* manifest = std::get_if<peer::ManifestRequest>(&request.request)) {
    io_ ? transport_.send_manifest_part(id, manifest->offset)
        : transport_.send(id, peer::Message(peer::ManifestPart()));
  } else if (const auto* outline = std::get_if<peer::OutlineRequest>(&request.request)) {
    outlines_.on_request(id, *outline);
    prefixes_.prepare(io_.get());
  } else if (const auto* probe = std::get_if<peer::PrefixProbe>(&request.request)) {
    prefixes_.on_probe(id, opened.prefix_key, *probe,
                       io_ && core_.swarm().complete() ? io_ : nullptr);
  } else if (!outlines_.on_request(id, std::get<peer::DetailRequest>(request.request))) {
    core_.disconnect(id, {peer::ByeReason::kViolation, "too many segment requests"},
                     net::Loop::now());
  }
}

void SwarmSession::close(net::ConnectionId id) {
  outlines_.forget(id);
  transport_.close(id);
}

}  // namespace p2p::node
