#include <fcntl.h>
#include <unistd.h>

#include <algorithm>

#include "net/connection/connection.h"
#include "net/transport/lane.h"

namespace p2p::net {
namespace {

// One alone would send no more than the first TCP connection does.
constexpr unsigned kMinParallel = 2;
static_assert(ParallelCount::kMost <= MoreConnections::kMost);

}  // namespace

void Connection::expect_parallel() {
  if (!lane_.parallel_connections()) return;
  parallel_.emplace(lane_, session_->parallel_connections, remote_,
                    static_cast<ParallelUser&>(*this));
  if (!outbound_) lane_.parallel_connections()->expect(parallel_->name(), lane_, id_);
}

std::size_t Connection::hand_over(ByteView data) {
  if (data.size() < ParallelHello::kBytes) return 0;
  // Nothing follows a hello before it is answered.
  if (data.size() == ParallelHello::kBytes && lane_.parallel_connections())
    if (const int own = fcntl(descriptor_of(socket_), F_DUPFD_CLOEXEC, 0); own >= 0)
      lane_.parallel_connections()->hand_over(ParallelHello::parse(data), own);
  close(unreachable_error("it belongs to another connection"));
  return data.size();
}

void Connection::add_parallel(const ParallelHello& hello, int socket) {
  if (closed_ || finishing_ || !parallel_)
    ::close(socket);
  else
    parallel_->add(hello, socket);
}

Status Connection::on_parallel_message(const ParallelMessage& message) {
  if (const auto* overloaded = std::get_if<Overloaded>(&message)) {
    peer_load_ = *overloaded;
    return {};
  }
  if (!parallel_)
    return malformed_error("sent a message about parallel connections, which were not negotiated");
  if (const auto* more = std::get_if<MoreConnections>(&message)) {
    if (!outbound_)
      return malformed_error("requested parallel connections from the accepting side");
    parallel_->dial(more->count);
    return {};
  }
  if (std::exchange(gets_fragments_, true))
    return malformed_error("started sending fragments twice");
  // Those that came before this message did.
  lane_.loop().post([weak = weak_from_this()] {
    if (const auto connection = weak.lock()) connection->take_fragments();
  });
  return {};
}

void Connection::on_fragments(std::size_t bytes) {
  if (down_.limits()) count_read(bytes);
  take_fragments();
}

void Connection::take_fragments() {
  while (gets_fragments_ && !closed_ && !finishing_ && !lagging_ && unread_.empty()) {
    std::optional<Bytes> fragment = parallel_->take();
    if (!fragment) break;
    process_and_keep(*fragment);
    if (closed_ || lagging_) return;
    if (!unread_.empty() || placed_)
      return break_off(malformed_error("sent a fragment that ends within a frame"));
  }
  if (!closed_) watch_frame();
}

void Connection::on_held_back() {
  if (!parallel_ || closed_ || finishing_) return;
  const unsigned more = parallel_count_.on_held_back(parallel_->open(), Loop::now());
  if (more == 0) return;
  if (outbound_)
    parallel_->dial(more);
  else
    send(ParallelMessage(MoreConnections{static_cast<std::uint8_t>(more)}));
}

void Connection::begin_fragments() {
  if (closed_ || sends_fragments_ || writing_) return;
  const bool has_enough_connections = parallel_count_.any() && parallel_->open() >= kMinParallel;
  if (!has_enough_connections) return;

  outbox_.push_message(ParallelMessage(InFragments{}));
  write_next(0);
  sends_fragments_ = true;
}

void Connection::write_fragment(std::size_t payload_bytes) {
  Bytes messages;
  const Outbox::Filled data =
      fill(messages, std::min(payload_bytes, ParallelConnections::kPayloadBytes));
  if (!data.frame.empty()) note_data_frame(data.frame.size(), true, Loop::now());
  parallel_->send(messages, data.frame);
  if (!closed_ && data.ends) tell(ChunkSent{*data.ends});
}

}  // namespace p2p::net
