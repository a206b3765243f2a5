#include <algorithm>
#include <array>

#include "net/connection/connection.h"
#include "net/connection/drain_watch.h"
#include "net/connection/tcp_socket.h"
#include "net/transport/lane.h"
#include "net/transport/message_part.h"

namespace p2p::net {
namespace {

// So much that is sent in one turn need not wait for its end.
constexpr std::size_t kGatheredBytes = 16 * 1024;
// Messages up to this size together wait for no bandwidth. More are a part of a manifest, or a map
// of many chunks.
constexpr std::size_t kUrgentBytes = 4 * 1024;
constexpr std::size_t kDataOverheadBytes = kFrameOverheadBytes + kDataHeaderBytes;
// Fewer unacknowledged bytes are probably messages that wait for a delayed ACK.
constexpr std::size_t kMinBacklogBytes = 1024;

// A blob's manifest was encoded before its download. It ends with the chunk hashes, by which the
// holder of a replica finds the files that it has already.
void fill_in_hashes(peer::ManifestPart& part, const ContentIo& io) {
  const std::size_t first = io.encoded_manifest.size() - io.layout.chunk_count() * Digest::kSize;
  const std::size_t end = part.offset + part.data.size();
  for (std::size_t at = std::max<std::size_t>(first, part.offset), count = 0; at < end;
       at += count) {
    const std::size_t within = (at - first) % Digest::kSize;
    count = std::min(Digest::kSize - within, end - at);
    if (const auto proven = io.proofs->find(static_cast<ChunkIndex>((at - first) / Digest::kSize)))
      std::copy_n(&proven->digest.bytes[within], count, &part.data[at - part.offset]);
  }
}

}  // namespace

void Connection::send(const WireMessage& message, bool may_compress) {
  if (closed_ || finishing_ || !session_) return;
  note_outgoing(message);
  queue(message, may_compress);
  // Only what the socket does not take is held against the budget.
  if (outbox_.message_bytes() >= kGatheredBytes) pump();
  if (closed_ || !within_budget() || std::exchange(pumps_soon_, true)) return;
  lane_.loop().post([weak = weak_from_this()] {
    const auto connection = weak.lock();
    if (!connection) return;
    connection->pumps_soon_ = false;
    connection->pump();
  });
}

// A message of another family may hold both a secret and a stranger's text, so its compressed size
// could reveal the secret.
void Connection::queue(const WireMessage& message, bool may_compress) {
  outbox_.push_message(message, may_compress && family_of(message) == Family::kSwarm &&
                                    lane_.effort().effort_for(link_) != Effort::kZerosOnly);
}

void Connection::send_manifest_part(std::uint32_t offset) {
  auto part =
      part_of<peer::ManifestPart>(io_->encoded_manifest, offset, peer::kMaxManifestPartBytes);
  if (io_->proofs && io_->manifest->root == Manifest::Root::kFolder) fill_in_hashes(part, *io_);
  // A repeated part is sent plain, so that a flood of requests fills the send queue and is cut off.
  const bool is_new = offset >= manifest_sent_;
  if (is_new) manifest_sent_ = offset + part.data.size();
  send(peer::Message(std::move(part)), is_new);
}

void Connection::send_outline_part(std::uint32_t offset, const Bytes& encoded) {
  send(peer::Message(part_of<peer::OutlinePart>(encoded, offset, peer::kMaxOutlinePartBytes)));
}

void Connection::send_chunk(ChunkIndex chunk, const std::shared_ptr<const OlderFiles>& older) {
  if (closed_ || finishing_) return;
  if (io_ && io_->proofs)
    if (const auto proof = io_->proofs->proof_of(chunk))
      send(peer::Message(peer::Proof{chunk, *proof}));
  const std::vector<ByteRange>* const lacked = lacks_.of(chunk);
  std::shared_ptr<SendingPrefix> prefix;
  if (auto offer = received_offers_.take(chunk);
      offer && older && lane_.effort().takes_prefix(link_))
    prefix = std::make_shared<SendingPrefix>(
        *std::move(offer), older, prefix_key_,
        lacked ? bytes_of_ranges(*lacked) : io_->layout.length_of(chunk));
  outbox_.push_chunk(chunk, lacked ? *lacked : std::vector<ByteRange>(), std::move(prefix));
  read_ahead();
}

void Connection::stop_sending(ChunkIndex chunk) {
  if (outbox_.drop_chunk(chunk)) tell(SendStopped{chunk});
}

void Connection::write(ByteView plain) {
  outbox_.push_plain(plain);
  if (within_budget()) pump();
}

bool Connection::within_budget() {
  if (outbox_.message_bytes() + (writing_ ? out_.size() : 0) <= budget_->send_queue_bytes)
    return true;
  close(limit_error(remote_.to_string(), " is not reading: the send queue is full"));
  return false;
}

// It owns all that it uses: a disk that hangs may keep it longer than the lane lives.
struct Connection::Reading {
  std::weak_ptr<Connection> connection;
  std::shared_ptr<const ContentIo> io;
  Outbox::Block block;
  BufferRef buffer;
  Effort effort;
  std::vector<CompressedPart> packed = {};
  Status read = {};
  bool has_prefix = false;
  Duration compress_time = {};

  void run() {
    std::uint8_t* to = buffer->payload();
    for (const ByteRange& range : block.ranges) {
      read = io->reader->read(block.chunk, range.offset, MutableBytes(to, range.bytes));
      if (!read) return;
      to += range.bytes;
    }

    const auto prefix = block.prefix ? block.prefix->for_block(block.offset) : std::nullopt;
    has_prefix = prefix.has_value();
    const Time began = Loop::now();
    packed = compress(MutableBytes(buffer->payload(), block.bytes), effort, prefix);
    compress_time = Loop::now() - began;
  }
};

void Connection::read_ahead() {
  const auto block_bytes = std::clamp(static_cast<std::uint32_t>(pace_.ahead_bytes()),
                                      Outbox::kMinBlockBytes, Outbox::kMaxBlockBytes);
  while (const auto block = io_ ? outbox_.next_read(io_->layout, block_bytes) : std::nullopt) {
    BufferRef buffer = lane_.buffers()->take(std::min(block_bytes, io_->layout.chunk_bytes));
    const Effort effort = pack_choice_.limit(peer_load_.is_set ? Effort::kZerosOnly
                                                               : lane_.effort().next_effort(link_));
    const auto reading = std::make_shared<Reading>(
        Reading{weak_from_this(), io_, *block, std::move(buffer), effort});
    lane_.reader_of(*io_).post(
        [reading] {
          if (!reading->connection.expired()) reading->run();
        },
        [reading, &lane = lane_] {
          lane.loop().post([reading] {
            const auto connection = reading->connection.lock();
            if (connection && !connection->closed_) connection->on_block(*reading);
          });
        });
  }
}

void Connection::on_block(const Reading& reading) {
  if (reading.read && reading.block.prefix && reading.block.offset == 0)
    received_offers_.on_looked_up(reading.has_prefix);
  if (reading.read && reading.effort != Effort::kZerosOnly && !reading.has_prefix) {
    pack_choice_.on_tried(!reading.packed.empty());
    if (!reading.packed.empty())
      lane_.effort().on_compressed(reading.effort, reading.block.bytes, payload_of(reading.packed),
                                   reading.compress_time);
  }

  if (!reading.read) {
    if (outbox_.on_unreadable(reading.block))
      tell(ChunkUnreadable{reading.block.chunk, reading.read.error()});
  } else {
    outbox_.on_read(reading.block, reading.buffer, reading.packed);
  }
  pump();
}

bool Connection::can_write() const { return sends_fragments_ ? parallel_->can_send() : !writing_; }

void Connection::pump() {
  if (closed_) return;  // its lane may be gone
  if (session_ && session_->sealer.bytes() >= lane_.max_key_bytes())
    return close(unreachable_error(Cause::kConnectionLost,
                                   "the connection's key has reached its data limit"));
  begin_fragments();
  while (!closed_ && can_write() && outbox_.ready()) {
    if (outbox_.has_data() && outbox_.gather(session_->sealer, io_->layout)) continue;
    const auto payload_bytes = payload_to_write();
    if (!payload_bytes) break;
    sends_fragments_ ? write_fragment(*payload_bytes) : write_next(*payload_bytes);
  }
  if (closed_) return;
  read_ahead();
  // To wait for bandwidth is no pause: the pace is to be that of the limit.
  if (!can_write() || held_up_) return;
  if (!watches_drain_) outbox_.empty() ? pace_.on_idle() : pace_.on_disk_wait();
  if (!outbox_.empty()) return;
  out_ = {};  // an idle connection holds no memory
  filled_ = {};
  if (finishing_) finish();
}

std::optional<std::size_t> Connection::payload_to_write() {
  std::size_t payload_bytes = pace_.frame_bytes();
  if (!up_.limits()) return payload_bytes;
  payload_bytes = std::min(payload_bytes, up_.slice() - kDataOverheadBytes);
  const std::size_t message_bytes = outbox_.message_bytes();
  const bool urgent = message_bytes > 0 && message_bytes <= kUrgentBytes;
  if (urgent && !outbox_.has_data()) return 0;
  const bool paid = message_bytes > kUrgentBytes
                        ? up_.pay(message_bytes, Loop::now())
                        : up_.pay(payload_bytes + kDataOverheadBytes, Loop::now());
  was_held_up_ |= !paid;
  if (!paid && !std::exchange(held_up_, true))
    lane_.wait_for_bandwidth(weak_from_this(), Flow::kUp, up_.due());
  if (!paid) return urgent ? std::optional<std::size_t>(0) : std::nullopt;
  return message_bytes > kUrgentBytes ? 0 : payload_bytes;
}

Outbox::Filled Connection::fill(Bytes& messages, std::size_t payload_bytes) {
  static const Layout kNoLayout{};
  const Outbox::Filled filled = outbox_.fill(messages, session_ ? &session_->sealer : nullptr,
                                             io_ ? io_->layout : kNoLayout, payload_bytes);
  if (up_.limits()) up_.spend(messages.size() + filled.frame.size(), Loop::now());
  if (filled.ends) send_progress_at_ = kNever;
  if (filled.frame.empty() || filled.ends) return filled;

  // A chunk that takes less than the interval needs no report.
  const Time now = Loop::now();
  const bool is_due = now >= send_progress_at_;
  if (is_due || send_progress_at_ == kNever) send_progress_at_ = now + kSendProgressInterval;
  if (is_due) tell(SendProgress{filled.chunk, filled.taken});
  return filled;
}

void Connection::write_next(std::size_t payload_bytes) {
  filled_ = fill(out_, payload_bytes);
  written_ += out_.size() + filled_.frame.size();
  const Time now = Loop::now();
  pace_.on_write(now);
  if (io_ && !std::exchange(watches_path_, true)) lane_.watch_path(weak_from_this());
  if (!filled_.frame.empty())
    note_data_frame(filled_.frame.size(), unacknowledged_bytes(socket_) >= kMinBacklogBytes, now);
  std::array<uv_buf_t, 2> parts;
  unsigned count = 0;
  for (const ByteView part : {ByteView(out_), ByteView(filled_.frame)})
    if (!part.empty()) parts[count++] = uv_buffer(part);
  auto* const stream = reinterpret_cast<uv_stream_t*>(&socket_);
  const int taken = uv_try_write(stream, parts.data(), count);
  if (taken < 0 && taken != UV_EAGAIN) return on_written(taken);
  auto left = static_cast<std::size_t>(std::max(taken, 0));
  uv_buf_t* next = parts.data();
  for (; count > 0 && left >= next->len; --count) left -= (next++)->len;
  if (count == 0) return on_written(0);
  next->base += left;
  next->len -= left;
  write_.data = this;
  writing_ = true;
  const int status = uv_write(&write_, stream, next, count, [](uv_write_t* done, int result) {
    auto* self = static_cast<Connection*>(done->data);
    self->writing_ = false;
    if (self->closed_) return;
    self->on_written(result);
    self->pump();
  });
  if (status == 0) return;
  writing_ = false;
  close(socket_error("cannot send to", remote_, status));
}

void Connection::note_data_frame(std::size_t bytes, bool was_held, Time now) {
  const Duration gap = now - std::exchange(last_data_frame_, now).value_or(now);
  // Otherwise the last frame took about a round trip, and the link was idle after it.
  const bool was_busy = std::exchange(was_held_up_, false) || was_held;
  const Duration busy = was_busy ? gap : std::min(gap, round_trip_of(socket_));
  link_.on_frame(bytes, busy, now);

  EffortControl& effort = lane_.effort();
  effort.on_frame(bytes, busy, now);
  if (effort.wants_idle_time(now)) effort.on_idle_time(read_idle_time("/"), now);
}

void Connection::on_written(int status) {
  // A peer that has exited may have sent its last Haves and its Bye before. So this write never
  // ends, and the connection closes when all has been read.
  if ((status == UV_EPIPE || status == UV_ECONNRESET) && budget_ == &kSwarmBudget && !ended_) {
    writing_ = true;
    return;
  }
  if (status != 0) return close(socket_error("cannot send to", remote_, status));
  const Time now = Loop::now();
  // Messages that queue behind a draining chunk say nothing about the rate.
  const bool measures = !filled_.frame.empty() || !watches_drain_;
  if (measures && pace_.on_written(out_.size() + filled_.frame.size(), now))
    limit_unsent(socket_, pace_.ahead_bytes());
  const int socket = descriptor_of(socket_);
  const bool held_back = !filled_.frame.empty() && socket >= 0 &&
                         (path_.on_sent(socket, now) || lane_.paths_hold_back());
  if (filled_.ends) draining_.push_back({*filled_.ends, written_});
  if (!filled_.frame.empty()) report_sent();
  if (held_back) on_held_back();
}

void Connection::report_sent() {
  if (draining_.empty()) return;
  const std::size_t unsent = unsent_bytes(socket_);
  while (!draining_.empty()) {
    const Draining first = draining_.front();
    if (unsent > written_ - first.end + pace_.ahead_bytes()) {
      if (!watches_drain_) watches_drain_ = lane_.drain_watch().watch(socket_, id_);
      if (watches_drain_) return;
    }
    draining_.erase(draining_.begin());
    tell(ChunkSent{first.chunk});
  }
}

void Connection::on_drained() {
  watches_drain_ = false;
  for (const Draining& sent : std::exchange(draining_, {})) tell(ChunkSent{sent.chunk});
  if (!writing_ && pace_.on_drained(Loop::now())) limit_unsent(socket_, pace_.ahead_bytes());
  pump();
}

}  // namespace p2p::net
