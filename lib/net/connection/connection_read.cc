#include <algorithm>
#include <cstring>

#include "crypto/digest.h"
#include "net/connection/connection.h"
#include "net/connection/tcp_socket.h"
#include "net/transport/lane.h"

namespace p2p::net {
namespace {

// A read to a frame's place may take in so much of what follows.
constexpr std::size_t kLookAheadBytes = ChunkBuffer::kBehind - kFrameTagBytes;
// A higher threshold would make the kernel resize the default receive buffer and clamp the window.
constexpr std::size_t kMaxReadThreshold = std::size_t{64} * 1024;
// Proofs whose chunks have not come: some never do, since their sending was stopped.
constexpr std::size_t kMaxProofs = 2 * peer::kMaxQueuedRequests;

// The ranges of a chunk that were not sent, from older contents or identical files. False: they
// cannot be read.
bool fill_in(const ContentIo& io, ChunkIndex chunk, MutableBytes bytes,
             std::uint32_t& known_bytes) {
  const auto plan = io.reuse && io.reuse->partial_of(chunk) ? io.reuse : io.repeats->get();
  const PartialChunk* const partial = plan ? plan->partial_of(chunk) : nullptr;
  if (!partial || !plan->fill(chunk, bytes)) return false;
  known_bytes = static_cast<std::uint32_t>(bytes.size() - bytes_of_ranges(partial->missing));
  return true;
}

bool decode_prefixed(const ContentIo& io, ChunkIndex chunk, MutableBytes bytes,
                     const std::vector<PrefixedFrame>& frames) {
  const std::optional<Bytes> prefix = io.prefixes->load(chunk);
  return prefix && std::ranges::all_of(frames, [&](const PrefixedFrame& frame) {
           return frame.decode(*prefix, bytes);
         });
}

// Is it the chunk that it should be?
bool is_right(const ContentIo& io, ChunkIndex chunk, ByteView bytes,
              const std::optional<ChunkProof>& proof) {
  const Digest digest = chunk_digest(bytes);
  if (io.proofs) return proof && io.proofs->accept(chunk, digest, *proof);
  return digest == io.manifest->chunk_hashes[chunk];
}

}  // namespace

void Connection::read_on() {
  lagging_ = false;
  if (parallel_) parallel_->read_on();
  if (ended_) return;
  uv_read_start(
      reinterpret_cast<uv_stream_t*>(&socket_),
      [](uv_handle_t* handle, std::size_t, uv_buf_t* buffer) {
        *buffer = static_cast<Connection*>(handle->data)->place_of_read();
      },
      [](uv_stream_t* stream, ssize_t count, const uv_buf_t* buffer) {
        auto* const self = static_cast<Connection*>(stream->data);
        self->on_read(count);
        self->adjust_read_threshold(count < static_cast<ssize_t>(buffer->len));
      });
}

void Connection::adjust_read_threshold(bool drained) {
  if (closed_) return;
  std::size_t wanted = placed_ ? std::min(placed_->whole - placed_->have, kMaxReadThreshold) : 1;
  if (down_.limits()) wanted = std::min(wanted, down_.slice());
  // A threshold that is too low does no harm, so a busy socket is spared the system call.
  if (wanted == read_threshold_ || (wanted > read_threshold_ && !drained)) return;
  read_threshold_ = wanted;
  set_read_threshold(socket_, wanted);
}

void Connection::pause() {
  uv_read_stop(reinterpret_cast<uv_stream_t*>(&socket_));
  if (parallel_) parallel_->pause();
}

void Connection::resume() {
  process_unread();
  take_fragments();
  if (!closed_ && !lagging_ && !held_down_) read_on();
}

// Who has not joined sends little, and must be heard in time; who is leaving ends soon.
void Connection::count_read(std::size_t bytes) {
  const Time now = Loop::now();
  if (down_.receive(bytes, now) || budget_ != &kSwarmBudget || finishing_) return;
  held_down_ = true;
  held_since_ = now;
  pause();
  lane_.wait_for_bandwidth(weak_from_this(), Flow::kDown, down_.due());
}

void Connection::consumed(std::size_t weight) {
  unconsumed_ -= std::min(weight, unconsumed_);
  if (!lagging_ || closed_ || unconsumed_ > budget_->unconsumed_bytes / 2) return;
  lagging_ = false;
  ++frames_;  // the time that we did not read is not held against the frame that has begun
  resume();
}

// Small frames are read to the lane's one buffer, behind what this connection had left: so it holds
// what it was sent of an unfinished frame, and no byte more. What it was sent of a large one is not
// copied again for each read: those go behind it.
uv_buf_t Connection::place_of_read() {
  const auto at = [this](std::uint8_t* to, std::size_t bytes) {
    if (down_.limits()) bytes = std::min(bytes, down_.slice());
    return uv_buffer({to, bytes});
  };
  if (placed_)
    return at(placed_->start + placed_->have, placed_->whole - placed_->have + kLookAheadBytes);
  const std::size_t have = unread_.size();
  if (have >= kReadBytes) {
    unread_.resize(have + kReadBytes);
    grown_ = true;
    return at(unread_.data() + have, kReadBytes);
  }
  const MutableBytes all = lane_.read_buffer();
  std::copy(unread_.begin(), unread_.end(), all.begin());
  return at(all.data() + have, kReadBytes);
}

void Connection::on_read(ssize_t count) {
  const auto bytes = static_cast<std::size_t>(std::max<ssize_t>(count, 0));
  const bool grown = std::exchange(grown_, false);
  if (grown) unread_.resize(unread_.size() - kReadBytes + bytes);
  if (count == 0) return;  // nothing there after all
  if (count == UV_EOF) {
    ended_ = true;
    return on_ended();
  }
  if (count < 0)
    return close(socket_error("lost the connection to", remote_, static_cast<int>(count)));
  if (down_.limits()) count_read(bytes);
  if (placed_) return on_placed_read(bytes);
  if (grown) return process_unread();
  process_and_keep(lane_.read_buffer().first(unread_.size() + bytes));
}

void Connection::on_ended() {
  if (!ended_) return;
  uv_read_stop(reinterpret_cast<uv_stream_t*>(&socket_));
  // What it sent before on its strands may still be on the way.
  if (gets_fragments_ && !finishing_ && !parallel_->ended()) return;
  close(unreachable_error(Cause::kConnectionLost, remote_.to_string(), " closed the connection"));
}

void Connection::on_placed_read(std::size_t count) {
  placed_->have += count;
  if (placed_->have < placed_->whole) return;
  // What was taken in of the next frames.
  const ByteView behind(placed_->start + placed_->whole, placed_->have - placed_->whole);
  const MutableBytes data = lane_.read_buffer().first(behind.size());
  std::copy(behind.begin(), behind.end(), data.begin());
  const Status taken = on_frame(FrameKind::kData, MutableBytes(placed_->start, placed_->whole));
  if (!taken) break_off(taken.error());
  if (!closed_) process_and_keep(data);
}

void Connection::process_unread() {
  Bytes waiting = std::exchange(unread_, {});
  const std::size_t used = process(waiting);
  if (closed_) return;
  if (used > 0) return keep(ByteView(waiting).subspan(used));
  if (!place(waiting)) unread_ = std::move(waiting);
  watch_frame();
}

void Connection::process_and_keep(MutableBytes data) {
  const std::size_t used = process(data);
  if (!closed_) keep(data.subspan(used));
}

void Connection::keep(ByteView rest) {
  unread_ = {};  // an idle connection holds no memory
  if (!place(rest)) unread_.assign(rest.begin(), rest.end());
  watch_frame();
}

bool Connection::place(ByteView begun) {
  if (!session_ || finishing_ || lagging_ || begun.size() < kFrameHeaderBytes) return false;
  const auto header = parse_frame_header(begun);
  if (!header || header->kind != FrameKind::kData || !check(*header)) return false;
  ChunkInbox::Place where = inbox_.place_for(header->body_bytes - kDataHeaderBytes, io_->layout);
  if (!where.buffer) return false;
  placed_.emplace();
  placed_->buffer = std::move(where.buffer);
  placed_->start = where.payload - placed_->under_head.size();
  placed_->whole = header->body_bytes + kFrameOverheadBytes;
  placed_->have = begun.size();
  std::memcpy(placed_->under_head.data(), placed_->start, placed_->under_head.size());
  std::memcpy(placed_->start, begun.data(), begun.size());
  return true;
}

Status Connection::check(const FrameHeader& header) const {
  if (header.kind == FrameKind::kMessage) {
    if (header.body_bytes <= budget_->message_bytes) return {};
    return Error{ErrorCode::kLimit, "sent a message that is too long"};
  }
  if (!io_ || !io_->writer || !inbox_.expects_data())
    return Error{ErrorCode::kMalformed, "sent chunks that were not requested"};
  if (header.body_bytes <= kDataHeaderBytes)
    return Error{ErrorCode::kMalformed, "sent an empty data frame"};
  return {};
}

void Connection::watch_frame() {
  if (!session_ || lagging_ || frame_watched_ || !frame_begun()) return;
  watch_frame_for(lane_.frame_time());
}

bool Connection::frame_begun() const {
  return !unread_.empty() || placed_ || (parallel_ && parallel_->begun());
}

void Connection::watch_frame_for(Duration time) {
  frame_watched_ = true;
  held_for_ = Duration{0};
  held_since_ = Loop::now();
  lane_.watch_frame(weak_from_this(), frames_, time);
}

void Connection::check_frame(std::uint64_t frames) {
  frame_watched_ = false;
  if (closed_) return;
  if (frames_ != frames || lagging_ || !frame_begun()) return watch_frame();
  // What we did not read, to keep to our limits, is not held against it.
  const Duration held = held_for_ + (held_down_ ? Loop::now() - held_since_ : Duration{0});
  if (held > Duration::zero()) return watch_frame_for(std::min(held, lane_.frame_time()));
  close(unreachable_error(Cause::kTimeout, remote_.to_string(),
                          " stalled in the middle of a message"));
}

std::size_t Connection::process(MutableBytes data) {
  std::size_t used = 0;
  if (handshake_ && !finishing_ && !outbound_ && ParallelHello::begins(data))
    return hand_over(data);
  if (handshake_ && !finishing_) used = shake_hands(data);
  while (session_ && !closed_ && !finishing_ && !lagging_) {
    const auto taken = take_frame(data.subspan(used));
    if (!taken) break_off(taken.error());
    if (!taken || *taken == 0) break;
    used += *taken;
  }
  if (!closed_) tell_progress();
  return finishing_ ? data.size() : used;  // nobody wants the rest of what ends
}

Result<std::size_t> Connection::take_frame(MutableBytes data) {
  if (data.size() < kFrameHeaderBytes) return 0;
  P2P_ASSIGN(const FrameHeader header, parse_frame_header(data));
  P2P_TRY(check(header));
  const std::size_t whole = header.body_bytes + kFrameOverheadBytes;
  if (data.size() < whole) return 0;
  P2P_TRY(on_frame(header.kind, data.first(whole)));
  return whole;
}

void Connection::break_off(const Error& why) { close(why.prefixed(remote_.to_string() + ": ")); }

Status Connection::on_frame(FrameKind kind, MutableBytes frame) {
  P2P_ASSIGN(const ByteView body, session_->opener.open(frame));
  ++frames_;
  wire_bytes_->fetch_add(frame.size(), std::memory_order_relaxed);
  return kind == FrameKind::kData ? on_data_frame(body) : on_message_frame(body);
}

Status Connection::on_message_frame(ByteView body) {
  Bytes plain;
  if (!body.empty() && body[0] == kCompressedMessage) {
    P2P_SET(plain, decompress_message(body.subspan(1), budget_->message_bytes));
    body = plain;
  }

  auto message = messages_.read(body);
  if (!message) return message.error().prefixed("sent a malformed message: ");
  if (!*message) return {};  // only a later version knows it
  if (const auto* const about_strands = std::get_if<ParallelMessage>(&**message))
    return on_parallel_message(*about_strands);
  P2P_TRY(note_incoming(**message));
  const auto* const swarm = std::get_if<peer::Message>(&**message);
  if (swarm && std::holds_alternative<peer::Proof>(*swarm)) return {};  // for this side alone
  report_sent();  // the message may be a reply to a chunk
  tell(Received{std::move(**message)}, body.size());
  return {};
}

Status Connection::note_incoming(WireMessage& message) {
  auto* const swarm = std::get_if<peer::Message>(&message);
  if (!swarm) return {};
  if (std::holds_alternative<peer::Join>(*swarm)) budget_ = &kSwarmBudget;
  if (const auto* reject = std::get_if<peer::Reject>(swarm)) {
    reject->chunk == peer::kAnyChunk ? inbox_.on_any_rejected() : inbox_.on_reject(reject->chunk);
  } else if (const auto* partial = std::get_if<peer::Partial>(swarm)) {
    if (!io_) return malformed_error("requested chunk ranges before joining a swarm");
    return lacks_.on_partial(*partial, io_->layout);
  } else if (const auto* give = std::get_if<peer::Give>(swarm)) {
    if (!io_) return malformed_error("sent a chunk before any request");
    return inbox_.on_give(give->chunk, io_->layout);
  } else if (const auto* proof = std::get_if<peer::Proof>(swarm)) {
    return note_proof(*proof);
  } else if (auto* const prefixes = std::get_if<peer::Prefixes>(swarm)) {
    if (!io_) return malformed_error("offered prefixes before joining a swarm");
    // The control thread needs to know only that there are offers.
    return received_offers_.on_prefixes(std::exchange(*prefixes, {}));
  }
  return {};
}

Status Connection::note_proof(const peer::Proof& proof) {
  if (!io_ || !io_->proofs) return malformed_error("sent a signature for a chunk that has a hash");
  std::erase_if(proofs_, [&](const peer::Proof& old) { return old.chunk == proof.chunk; });
  if (proofs_.size() == kMaxProofs) proofs_.erase(proofs_.begin());
  proofs_.push_back(proof);
  return {};
}

void Connection::note_outgoing(const WireMessage& message) {
  const auto* swarm = std::get_if<peer::Message>(&message);
  if (!swarm) return;
  if (const auto* request = std::get_if<peer::Request>(swarm)) {
    offer_prefixes(request->chunk);
    request->chunk == peer::kAnyChunk ? inbox_.on_requested_any()
                                      : inbox_.on_requested(request->chunk);
  } else if (const auto* partial = std::get_if<peer::Partial>(swarm)) {
    inbox_.on_partial(*partial, io_->layout);
  }
}

void Connection::offer_prefixes(ChunkIndex requested) {
  if (!io_ || !io_->prefixes) return;
  for (peer::Prefixes& offers : sent_offers_.before_request(requested, *io_->prefixes, prefix_key_))
    queue(peer::Message(std::move(offers)));
}

void Connection::on_prefix_misfit() {
  if (sent_offers_.on_misfit(inbox_.open_requests())) send(peer::Message(peer::Prefixes{}));
}

// The payload may lie in the chunk's buffer, so it is unpacked before the inbox writes there.
Result<ChunkInbox::Progress> Connection::take_payload(ChunkIndex chunk, std::uint32_t offset,
                                                      ByteView payload) {
  const auto restore_head = [this] {
    if (placed_)
      std::memcpy(placed_->start, placed_->under_head.data(), placed_->under_head.size());
  };
  if ((offset & kCompressedBit) == 0) {
    restore_head();
    return inbox_.on_data(chunk, offset, payload, io_->layout);
  }

  offset &= ~kCompressedBit;
  if ((offset & kPrefixBit) == 0) {
    P2P_ASSIGN(const std::size_t bytes, decompress(payload, lane_.unpack_buffer()));
    restore_head();
    return inbox_.on_decompressed(chunk, offset, lane_.unpack_buffer().first(bytes), io_->layout);
  }

  P2P_ASSIGN(PrefixedFrame frame, PrefixedFrame::parse(payload));
  P2P_TRY(sent_offers_.check_frame(chunk, frame.tag, io_->prefixes.get(), prefix_key_));
  restore_head();
  return inbox_.on_prefixed(chunk, offset & ~kPrefixBit, std::move(frame), io_->layout);
}

Status Connection::on_data_frame(ByteView body) {
  const ChunkIndex chunk = get_u32(body.data());
  const std::uint32_t offset = get_u32(body.data() + 4);
  const bool packed = (offset & kCompressedBit) != 0;
  auto received = take_payload(chunk, offset, body.subspan(kDataHeaderBytes));
  placed_.reset();
  if (!received) return received.error();
  // Told once for as many frames as came together: a frame may be a single byte.
  const auto fate = received->dropped ? ChunkData::Fate::kDropped : ChunkData::Fate::kKept;
  if (progress_ && (progress_->chunk != chunk || progress_->fate != fate)) tell_progress();
  if (!progress_) progress_ = ChunkData{chunk, 0, fate};
  progress_->bytes += received->bytes;
  if (received->whole) store(*std::move(received));
  if ((packed || load_.is_overloaded()) &&
      load_.update(std::chrono::nanoseconds(uv_metrics_idle_time(lane_.loop().raw())), Loop::now()))
    send(ParallelMessage(Overloaded{load_.is_overloaded()}));
  return {};
}

void Connection::store(ChunkInbox::Progress received) {
  progress_->fate = ChunkData::Fate::kWhole;
  tell_progress();
  // The verdict weighs nothing: there are no more of these than chunks that were asked for.
  // The job owns all that it uses: a disk that hangs may keep it longer than the lane lives.
  struct Writing {
    std::shared_ptr<const ContentIo> io;
    ChunkInbox::Progress received;
    std::shared_ptr<bool> held;
    bool may_decode = true;
    std::optional<ChunkProof> proof = std::nullopt;
    std::optional<decltype(Event::what)> verdict = std::nullopt;

    decltype(Event::what) run() const {
      const ChunkIndex chunk = received.chunk;
      const MutableBytes bytes(received.whole->payload(), io->layout.length_of(chunk));
      const bool has_prefix = !received.prefixed.empty();
      std::uint32_t known_bytes = 0;
      const bool is_assembled =
          (!has_prefix || (may_decode && decode_prefixed(*io, chunk, bytes, received.prefixed))) &&
          (!received.partial || fill_in(*io, chunk, bytes, known_bytes));
      if (!is_assembled || !is_right(*io, chunk, bytes, proof)) {
        if (received.partial || has_prefix) return ChunkMisfit{chunk};
        return ChunkCorrupt{chunk};
      }

      if (Status written = io->writer->write_chunk(chunk, bytes); !written)
        return ChunkUnstored{chunk, std::move(written).error()};
      if (io->prefixes) io->prefixes->set_stored(chunk);
      return ChunkVerified{chunk, known_bytes};
    }
  };

  const ChunkIndex chunk = received.chunk;
  const bool has_prefix = !received.prefixed.empty();
  const auto writing = std::make_shared<Writing>(Writing{io_, std::move(received), verdicts_});
  if (has_prefix) writing->may_decode = sent_offers_.on_chunk(chunk);
  const auto proof = std::ranges::find(proofs_, chunk, &peer::Proof::chunk);
  if (proof != proofs_.end()) {
    writing->proof = proof->proof;
    proofs_.erase(proof);
  }

  lane_.writer_of(*io_).post(
      [writing] { writing->verdict = writing->run(); },
      [writing, has_prefix, &lane = lane_, id = id_, weak = weak_from_this()] {
        if (has_prefix && std::holds_alternative<ChunkMisfit>(*writing->verdict))
          lane.loop().post([weak] {
            if (const auto connection = weak.lock()) connection->on_prefix_misfit();
          });
        lane.emit(Event{id, *std::move(writing->verdict)});
      });
}

}  // namespace p2p::net
