#include "engine/url/download/blob_fetch.h"

#include <algorithm>
#include <utility>

#include "base/transformed.h"
#include "engine/url/sync/access_check.h"
#include "engine/url/sync/check_notes.h"
#include "net/log.h"

namespace p2p::engine {
namespace {

// What neighbours have is left out of what is read, as of so long ago at most.
constexpr Duration kRescanInterval = std::chrono::milliseconds(100);

// A host that reads only some blocks keeps its turn at the origin for this long while a neighbour
// lacks chunks, since that neighbour may be waiting for the others.
constexpr Duration kMaxSampleTurn = std::chrono::seconds(5);

constexpr ChunkIndex kChunksPerCheck = 8;
// From this mean size of the objects on, one more request for each hardly counts.
constexpr std::uint64_t kLargeObjectBytes = std::uint64_t{64} * 1024 * 1024;

Duration random_part(Duration whole) { return whole * Secret::random().view()[0] / 256; }

}  // namespace

BlobFetch::BlobFetch(Context& context, BlobConfig config, const CacheEntry& entry)
    : context_(context),
      loop_(context.loop),
      entry_(entry),
      config_(std::move(config)),
      layout_(config_.manifest->layout()),
      proofs_(std::make_shared<ChunkProofs>(entry.record.content, layout_.chunk_count(),
                                            config_.refused)),
      shortcut_(random_part(peer::kShortcutJitter)) {}

void BlobFetch::start(node::SwarmSession& session, const net::ContentIo& io,
                      std::shared_ptr<const SharedFiles> shared, Handlers handlers) {
  session_ = &session;
  const auto is_first_reader = [has_notes =
                                    context_.check_notes->applies_to(entry_.record, manifest()),
                                received = received_bytes_, sources = sources_] {
    const std::uint64_t borrowed = sources->store_bytes + sources->peer_bytes;
    return *received > borrowed || (borrowed == 0 && !has_notes);
  };
  check_.emplace(loop_, BlobCheck::Config{config_.listing, layout_, io.reader, config_.awaits_check,
                                          has_origin() ? config_.origin->client : nullptr, shared,
                                          session.bandwidth(), connections(), is_first_reader});
  if (shared && shared->is_exact) reuse_ = io.reuse;
  writer_ = io.writer;
  handlers_ = std::move(handlers);
  session.core().set_helping(config_.listing->has_ranges && config_.resumes && connections() > 1);
  if (has_origin()) fallback_.emplace(net::Loop::now(), random_part(peer::kStallJitter));
  const ObjectPlaces places = std::exchange(config_.places, {});
  for (std::size_t i = 0; i < config_.listing->objects.size(); ++i)
    if (const auto place = places.find(config_.listing->objects[i].path); place != places.end())
      sources_->set(i, place->second);
  if (has_origin() && config_.ids && config_.borrows)
    search_.emplace(context_, entry_, config_.ids, session, sources_, [this] { update_reader(); });
  update_reader();
}

unsigned BlobFetch::connections() const {
  if (!has_origin()) return 0;
  return static_cast<unsigned>(net::lower_limit(
      config_.origin->connections, session_->bandwidth()->limits().origin_connections));
}

bool BlobFetch::awaits_access() const { return config_.access && !config_.access->has_passed(); }

// A host that reads small objects finishes that first, or it would request each of them twice.
bool BlobFetch::needs_peers() const {
  const bool has_large_objects =
      layout_.total_bytes >= kLargeObjectBytes * listing().objects.size();
  return session_->core().has_useful_neighbour() && (!reading() || has_large_objects);
}

void BlobFetch::check_access(std::function<void()> then) {
  is_checking_access_ = true;
  const std::stop_token stop = stop_access_.get_token();
  run_job(
      access_thread_, [access = config_.access, stop] { return access->check_rest(stop); },
      lifetime_.guard([this, stop, then = std::move(then)](const Status& checked) {
        if (stop.stop_requested()) return;
        is_checking_access_ = false;
        handlers_.on_access(checked);
        if (checked && then) then();
      }));
}

void BlobFetch::on_turn(bool reads) {
  turn_ = reads;
  has_yielded_ &= !reads;
  update_reader();
}

void BlobFetch::tick(Time now, Duration timeout) {
  if (!fallback_) return;
  if (reader_) spoiled_ |= reader_->spoiled();
  if (awaits_access() && !is_checking_access_ && needs_peers()) check_access();

  const bool was_bypassing = bypasses_peers();
  const bool needs_nothing = undemanded_ && urgent_.empty();
  fallback_->update(
      {peer_chunks_, reading() || is_checking_access_ || needs_nothing,
       !session_->core().swarm().next_nowhere(0), session_->core().swarm().is_deferred(), timeout},
      now);
  if (bypasses_peers() && !was_bypassing && !failure_)
    net::log_warn("peers are not delivering ", config_.shown_name, "; reading it from its origin");
  limit_sample_turn(now);
  update_shortcut(now);
  update_reader();
  if (reader_ && session_->core().is_needed()) reader_->on_peer_waiting(now);
  if (reader_) reader_->tick(now);
}

void BlobFetch::set_urgent(const std::vector<ChunkIndex>& chunks, bool is_waiting) {
  if (urgent_ == chunks && is_waiting_ == is_waiting) return;
  urgent_ = chunks;
  is_waiting_ = is_waiting;
  update_shortcut(net::Loop::now());
  if (reading_ == Reading::kUrgent) {
    update_reader();
    if (reader_) reader_->set_wanted(wanted());
  }
  if (reader_) reader_->set_urgent(urgent_);
}

void BlobFetch::set_on_demand(bool is_on_demand) {
  bool has_changed = is_on_demand != undemanded_.has_value();
  if (!is_on_demand) {
    undemanded_.reset();
  } else {
    if (has_changed) undemanded_.emplace(layout_.chunk_count(), true);
    for (const ChunkIndex chunk : urgent_) has_changed |= undemanded_->reset(chunk);
  }
  if (!has_changed || !fallback_) return;

  if (!reader_) return update_reader();
  reader_->set_wanted(wanted());
  reader_->set_urgent(urgent_);  // opens the connections
}

void BlobFetch::limit_sample_turn(Time now) {
  const bool may_block_peers =
      undemanded_ && !session_->core().origin_share().empty() && session_->core().is_needed();
  blocks_peers_since_ = may_block_peers ? std::min(blocks_peers_since_, now) : kNever;
  if (!may_block_peers || now - blocks_peers_since_ < kMaxSampleTurn) return;

  has_yielded_ = true;
  give_up_turn();
}

void BlobFetch::give_up_turn() {
  session_->core().set_helping(false);
  if (std::exchange(turn_, false)) session_->tell(&peer::Session::on_reading_failed);
}

// Programs can read at random places only if they need not wait for the check of the whole.
void BlobFetch::update_shortcut(Time now) {
  if (!fallback_ || config_.awaits_check) return;
  if (!is_waiting_ || urgent_.empty()) return shortcut_.update(std::nullopt, now);
  const peer::Swarm& swarm = session_->core().swarm();
  const ChunkIndex chunk = urgent_.front();
  // The host whose turn it is may read on demand too, and then even the next chunk is far.
  const std::uint64_t lead = undemanded_ || has_yielded_ ? peer::kMinShortcutBytes : 0;
  shortcut_.update(peer::OriginShortcut::Wait{layout_.offset_of(chunk) + lead,
                                              swarm.next_nowhere(chunk) == chunk,
                                              layout_.offset_of(swarm.next_nowhere(0).value_or(0))},
                   now);
}

bool BlobFetch::bypasses_peers() const {
  return fallback_->is_active() || (config_.origin_only && !failure_);
}

// The chunks to read from the origin.
Bitfield BlobFetch::wanted() const { return undemanded_ ? due() -= *undemanded_ : due(); }

Bitfield BlobFetch::due() const {
  const peer::Swarm& swarm = session_->core().swarm();
  if (bypasses_peers()) return Bitfield(layout_.chunk_count(), true) -= swarm.have();
  Bitfield chunks(layout_.chunk_count());
  if (reading_ == Reading::kUrgent) {
    if (!is_waiting_ || urgent_.empty()) return chunks;
    const auto add = [&](ChunkIndex chunk) {
      if (swarm.next_nowhere(chunk) == chunk) chunks.set(chunk);
    };
    std::ranges::for_each(urgent_, add);
    const std::uint64_t end = std::min(
        layout_.offset_of(urgent_.front()) + peer::kShortcutReadAhead, layout_.total_bytes);
    for (ChunkIndex chunk = urgent_.front(); layout_.offset_of(chunk) < end; ++chunk) add(chunk);
    return chunks;
  }
  const peer::Lease share = session_->core().origin_share();
  for (auto chunk = swarm.next_nowhere(share.first); chunk && *chunk < share.end;
       chunk = swarm.next_nowhere(*chunk + 1))
    chunks.set(*chunk);
  for (const ChunkIndex chunk : urgent_)
    if ((turn_ || shortcut_.is_active()) && swarm.next_nowhere(chunk) == chunk) chunks.set(chunk);
  return chunks;
}

void BlobFetch::update_reader() {
  const Reading reading = !fallback_ ? Reading::kNothing
                          : !session_->core().origin_share().empty() || bypasses_peers()
                              ? Reading::kRest
                          : shortcut_.is_active() && !failure_ ? Reading::kUrgent
                                                               : Reading::kNothing;
  if (std::exchange(reading_, reading) != reading) reader_.reset();
  if (reading == Reading::kNothing) return;
  Bitfield chunks = reader_ ? Bitfield() : wanted();
  if (!reader_ && chunks.none()) return;
  if ((search_ && !search_->update(net::Loop::now())) || reader_) return;
  OriginReader::Handlers handlers;
  handlers.on_chunk = [this](ChunkIndex chunk) { on_read(chunk); };
  handlers.on_end = [this](const Status& read) { on_end(read); };
  handlers.on_store_failed = handlers_.on_store_failed;
  reader_ = std::make_unique<OriginReader>(
      loop_,
      OriginReader::Config{config_.origin, config_.listing, layout_, writer_, proofs_,
                           session_->bandwidth(), received_bytes_, reuse_, sources_,
                           config_.access},
      std::move(chunks), std::move(handlers));
  reader_->set_urgent(urgent_);
}

void BlobFetch::on_read(ChunkIndex chunk) {
  const PartialChunk* const partial = reuse_ ? reuse_->partial_of(chunk) : nullptr;
  read_bytes_ += partial != nullptr ? bytes_of_ranges(partial->missing) : layout_.length_of(chunk);
  failure_.reset();
  session_->on_chunk_read(chunk);
}

void BlobFetch::on_chunk(ChunkIndex chunk) {
  peer_chunks_ += !proofs_->find(chunk)->is_own;
  if (const Bitfield& have = session_->core().swarm().have(); have.count() % kChunksPerCheck == 0)
    check_->advance(have);
  const Time now = net::Loop::now();
  if (now < next_look_) return;
  next_look_ = now + kRescanInterval;
  if (reader_) reader_->set_wanted(wanted());
}

// The next tick starts another reader if neighbours have left with chunks that were skipped.
void BlobFetch::on_end(const Status& read) {
  spoiled_ |= reader_->spoiled();
  reader_.reset();
  if (read) return;
  failure_ = read.error();
  // The check fails only this caller, and another one may be allowed.
  if (failure_->code == ErrorCode::kRefused && awaits_access()) check_access();
  // A command lists a bucket again, or else reports the change itself.
  if (failure_->cause != Cause::kSourceChanged)
    net::log_warn("cannot read a file from its origin: ", failure_->message);
  fallback_->on_origin_failed(net::Loop::now());
  give_up_turn();
}

bool BlobFetch::is_resumable() const {
  // Without a digest, the chunks of a single file belong to an ETag that the origin has replaced.
  const bool is_outdated =
      !config_.listing->is_folder && failure_ && failure_->code == ErrorCode::kCorrupt &&
      std::ranges::none_of(config_.listing->objects, &origin::Object::has_digest);
  return config_.resumes && !(mismatch_ && mismatch_->chunks.all()) && !is_outdated;
}

void BlobFetch::describe(FetchSample& sample) const {
  sample.is_blob = true;
  sample.reads_origin = reading();
  sample.origin_bytes = received_bytes();
  sample.awaits_reads &= !is_origin_only();
  if (failure_) sample.origin_failure = failure_->message;
}

void BlobFetch::stop() {
  std::exchange(stop_access_, std::stop_source()).request_stop();
  fallback_.reset();
  reader_.reset();
  search_.reset();
  sources_->clear();
}

FileIds BlobFetch::ids() const {
  if (!digest_ || !config_.listing->objects.front().git_hash.empty()) return config_.ids;
  return std::make_shared<std::vector<FileId>>(1, FileId::of_digest(*digest_));
}

void BlobFetch::check(bool contradicts_shared, std::function<void(const Status&)> done) {
  stop();
  if (contradicts_shared) {
    mismatch_ = {{}, Bitfield(layout_.chunk_count(), true)};
    return done(corrupt_error("the download differs from a file that the store has"));
  }

  on_checked_ = std::move(done);
  const auto check_objects = [this] {
    check_->finish([this](const Status& read) { read ? check_postponed() : on_checked_(read); });
  };
  // Objects that were on this disk already have had no request.
  awaits_access() ? check_access(check_objects) : check_objects();
}

void BlobFetch::check_postponed() {
  check_->accept_postponed(
      [this](std::size_t i) { return sources_->checked_bytes(i) == listing().objects[i].bytes(); });

  const bool is_from_peers = origin_bytes() == 0 && !proofs_->signers().empty();
  const bool needs_note = !config_.ids || (is_from_peers && !check_->postponed().empty());
  if (!needs_note || !context_.check_notes->applies_to(entry_.record, manifest()))
    return end_check();

  context_.check_notes->ask(entry_.record.content, *proofs_, manifest().entries.size(),
                            lifetime_.guard([this](const std::optional<CheckNote>& note) {
                              if (note) apply(*note);
                              end_check();
                            }));
}

void BlobFetch::apply(const CheckNote& note) {
  if (!config_.ids)
    config_.ids = std::make_shared<std::vector<FileId>>(
        transformed(note.keys, [](const Digest& key) { return FileId{key}; }));
  if (note.is_verified)
    check_->accept_postponed([&](std::size_t i) { return note.keys[i] == (*config_.ids)[i].key; });
}

void BlobFetch::end_check() {
  // A peer without an edition cannot tell two versions of an object with one ETag apart.
  const bool doubts_etags = session_->core().has_met_undated_peer() && !proofs_->signers().empty();
  check_->check_rest(doubts_etags, [this](const Status& read) {
    if (!read) return on_checked_(read);
    digest_ = check_->sha256();
    if (!check_->outcome()) mismatch_ = check_->mismatch();
    on_checked_(check_->outcome());
  });
}

}  // namespace p2p::engine
