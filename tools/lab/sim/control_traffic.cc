#include "tools/lab/sim/control_traffic.h"

#include <algorithm>

#include "crypto/channel.h"

namespace p2p::sim {
namespace {

constexpr std::size_t kSmallMessageBytes = 4096;
constexpr std::size_t kUsualBodyBytes = 8, kChunkNumberBytes = 3, kEndpointBytes = 8;
constexpr std::size_t kPeerRecordBytes = 11, kAnnounceBodyBytes = 50;
// The connections that carry chunks keep this share of a link, however many others there are.
constexpr double kLeastDataShare = 0.05;

std::size_t variable_bytes(const peer::Message& message) {
  if (const auto* have = std::get_if<peer::Have>(&message))
    return have->chunks.size() * kChunkNumberBytes;
  if (const auto* peers = std::get_if<peer::Peers>(&message))
    return peers->endpoints.size() * kEndpointBytes;
  if (const auto* part = std::get_if<peer::ManifestPart>(&message)) return part->data.size();
  if (const auto* bye = std::get_if<peer::Bye>(&message)) return bye->text.size();
  if (const auto* chunks = std::get_if<peer::Chunks>(&message))
    return chunks->have.all() || chunks->have.none() ? 0 : chunks->have.size() / 8;
  return std::holds_alternative<peer::Join>(message) ? SwarmId::kSize : 0;
}

}  // namespace

std::size_t wire_bytes(const peer::Message& message) {
  return kFrameOverheadBytes + kUsualBodyBytes + variable_bytes(message);
}

std::size_t wire_bytes(const tracker::Message& message) {
  const auto* handout = std::get_if<tracker::Handout>(&message);
  const std::size_t peers = handout == nullptr ? 0 : handout->peers.size();
  return kFrameOverheadBytes + kAnnounceBodyBytes + peers * kPeerRecordBytes;
}

void ControlTraffic::add(LinkId link, double bytes_per_second) {
  links_.resize(link + 1);
  links_[link].capacity = bytes_per_second;
}

ControlTraffic::Carried ControlTraffic::carry(LinkId id, std::size_t bytes, Time now) {
  Link& link = links_[id];
  Time& free_at = bytes <= kSmallMessageBytes ? link.small_free_at : link.large_free_at;
  free_at = std::max(free_at, now) + from_seconds(static_cast<double>(bytes) / link.capacity);

  // A share within the tolerance of Links is ignored.
  if (!link.is_metered && now - link.counted_since >= kPeriod) {
    link.unpaid_bytes = 0;
    link.counted_since = now;
  }
  link.unpaid_bytes += static_cast<double>(bytes);
  const bool starts = !link.is_metered &&
                      link.unpaid_bytes > Links::kTolerance * link.capacity * to_seconds(kPeriod);
  link.is_metered |= starts;
  return {free_at - now, starts};
}

ControlTraffic::Metered ControlTraffic::meter(LinkId id, Time now) {
  Link& link = links_[id];
  const double period_bytes = link.capacity * to_seconds(kPeriod);
  const double paid = std::min(link.unpaid_bytes, (1 - kLeastDataShare) * period_bytes);
  link.unpaid_bytes -= paid;
  link.counted_since = now;

  link.is_metered = paid > Links::kTolerance * period_bytes;
  if (!link.is_metered) return {link.capacity, true};
  return {link.capacity * (1 - paid / period_bytes), false};
}

}  // namespace p2p::sim
