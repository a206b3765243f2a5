#include "net/transport/wire_message.h"

#include "absl/strings/str_cat.h"
#include "base/fields.h"

namespace p2p::net {
namespace {

// The highest message number that is known here; 0: not even the family is.
std::uint64_t last_number(std::uint8_t family) {
  switch (static_cast<Family>(family)) {
    case Family::kAnnounce:
      return std::variant_size_v<tracker::Message>;
    case Family::kSwarm:
      return std::variant_size_v<peer::Message>;
    case Family::kParallelConnections:
      return std::variant_size_v<ParallelMessage>;
  }
  return 0;
}

std::size_t most_bytes(std::uint8_t family) {
  return static_cast<Family>(family) == Family::kAnnounce ? tracker::kMaxTrackerMessageBytes
                                                          : kMaxMessageBytes;
}

void parallel_fields(auto& fields, Is<MoreConnections> auto& more) {
  fields.number(more.count, MoreConnections::kMost, "count");
}

void parallel_fields(auto&, Is<InFragments> auto&) {}

void parallel_fields(auto& fields, Is<Overloaded> auto& overloaded) {
  fields.numbers("flag", overloaded.is_set);
}

constexpr auto kParallelFields = [](auto& fields, auto& one) { parallel_fields(fields, one); };

Bytes encode(const ParallelMessage& message, Bytes head) {
  return encode_message(message, 1, kParallelFields, std::move(head));
}

// A message of a known family in all but its number, which is above those that are known.
bool is_of_later_version(ByteView body) {
  const std::uint64_t last = body.empty() ? 0 : last_number(body[0]);
  return last != 0 && body.size() <= 1 + most_bytes(body[0]) &&
         is_later_message(body.subspan(1), last);
}

}  // namespace

Family family_of(const WireMessage& message) { return static_cast<Family>(message.index() + 1); }

Bytes encode_wire(const WireMessage& message, Bytes head) {
  head.push_back(static_cast<std::uint8_t>(family_of(message)));
  return std::visit([&head](const auto& inner) { return encode(inner, std::move(head)); }, message);
}

Result<WireMessage> decode_wire(ByteView body) {
  if (body.empty()) return Error{ErrorCode::kMalformed, "an empty message frame"};
  const ByteView rest = body.subspan(1);
  switch (static_cast<Family>(body[0])) {
    case Family::kAnnounce: {
      P2P_ASSIGN(auto message, tracker::decode(rest));
      return WireMessage(std::move(message));
    }
    case Family::kSwarm: {
      P2P_ASSIGN(auto message, peer::decode(rest));
      return WireMessage(std::move(message));
    }
    case Family::kParallelConnections: {
      P2P_ASSIGN(auto message, decode_message<ParallelMessage>(rest, kMaxMessageBytes, "message", 1,
                                                               kParallelFields));
      return WireMessage(std::move(message));
    }
  }
  return Error{ErrorCode::kMalformed, absl::StrCat("unknown message family ", body[0])};
}

Result<std::optional<WireMessage>> MessageReader::read(ByteView body) {
  if (is_of_later_version(body)) {
    if (++passed_over_ > kMaxPassedOver)
      return limit_error("more than ", kMaxPassedOver, " consecutive unknown messages");
    return std::optional<WireMessage>();
  }
  passed_over_ = 0;
  P2P_ASSIGN(auto message, decode_wire(body));
  return std::optional(std::move(message));
}

}  // namespace p2p::net
