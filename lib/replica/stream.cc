#include "replica/stream.h"

#include <utility>

namespace p2p::replica {
namespace {

constexpr std::size_t kLengthBytes = 2;
static_assert(kMaxRequestBytes + kMaxReasonBytes +
                  (kMaxNamedDownHosts + 1) * (2 * kMaxDownLabelBytes + kMaxZoneBytes + 8) <=
              UINT16_MAX);

}  // namespace

Result<std::vector<Message>> Stream::read(const tracker::ReplicaFrame& frame) {
  to_ack_ += !frame.data.empty();
  if (frame.acked > in_flight_ || to_ack_ > kFramesInFlight)
    return malformed_error("replica stream: the frame is outside the window");
  in_flight_ -= frame.acked;
  in_.insert(in_.end(), frame.data.begin(), frame.data.end());
  std::vector<Message> messages;
  ByteView rest = in_;
  while (rest.size() >= kLengthBytes && rest.size() - kLengthBytes >= get_u16(rest.data())) {
    const std::size_t length = get_u16(rest.data());
    P2P_ASSIGN(auto message, decode(rest.subspan(kLengthBytes, length)));
    if (message) messages.push_back(*std::move(message));
    rest = rest.subspan(kLengthBytes + length);
  }
  in_.erase(in_.begin(), in_.end() - std::ssize(rest));
  return messages;
}

std::optional<tracker::ReplicaFrame> Stream::poll_frame(
    const std::function<std::optional<Message>()>& next) {
  tracker::ReplicaFrame frame{id_, static_cast<std::uint8_t>(std::exchange(to_ack_, 0))};
  if (in_flight_ < kFramesInFlight) {
    while (out_.size() < tracker::kMaxReplicaFrameBytes) {
      const std::optional<Message> message = next();
      if (!message) break;
      const Bytes encoded = encode(*message);
      out_.resize(out_.size() + kLengthBytes);
      put_u16(&out_[out_.size() - kLengthBytes], static_cast<std::uint16_t>(encoded.size()));
      out_.insert(out_.end(), encoded.begin(), encoded.end());
    }
    const auto end = out_.begin() + static_cast<std::ptrdiff_t>(
                                        std::min(out_.size(), tracker::kMaxReplicaFrameBytes));
    frame.data.assign(out_.begin(), end);
    out_.erase(out_.begin(), end);
    in_flight_ += !frame.data.empty();
  }
  if (frame.acked == 0 && frame.data.empty()) return std::nullopt;
  return frame;
}

}  // namespace p2p::replica
