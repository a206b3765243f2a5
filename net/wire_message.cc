#include "net/wire_message.h"

#include "absl/strings/str_cat.h"
#include "base/canonical_msgpack.h"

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

Bytes encode(const ParallelMessage& message, Bytes head) {
  const auto* more = std::get_if<MoreConnections>(&message);
  const auto* overloaded = std::get_if<Overloaded>(&message);
  CanonicalWriter writer(head, 3);
  writer.array(more || overloaded ? 2 : 1);
  writer.uint(message.index() + 1);
  if (more) writer.uint(more->count);
  if (overloaded) writer.uint(overloaded->is_set ? 1 : 0);
  writer.finish();
  return head;
}

Result<ParallelMessage> decode_strands(ByteView bytes) {
  CanonicalReader reader(bytes);
  const std::uint32_t elements = reader.array(kMaxMessageElements, "message");
  const std::uint64_t number = reader.uint(std::variant_size_v<ParallelMessage>, "message number");
  ParallelMessage message = InFragments{};
  const bool more = number == 1;
  if (more)
    message =
        MoreConnections{static_cast<std::uint8_t>(reader.uint(MoreConnections::kMost, "count"))};
  if (number == 3) message = Overloaded{reader.uint(1, "flag") == 1};
  const std::uint32_t known = std::holds_alternative<InFragments>(message) ? 1 : 2;
  if (number == 0 || elements < known)
    return Error{ErrorCode::kMalformed, "parallel connection message: too few elements"};
  reader.skip(elements - known, "message");
  P2P_TRY(reader.finish("message"));
  return message;
}

// A message of a known family in all but its number, which is above those that are known.
bool is_of_later_version(ByteView body) {
  const std::uint64_t last = body.empty() ? 0 : last_number(body[0]);
  if (last == 0 || body.size() > 1 + most_bytes(body[0])) return false;
  CanonicalReader reader(body.subspan(1));
  const std::uint32_t elements = reader.array(kMaxMessageElements, "message");
  if (elements == 0 || reader.uint(UINT64_MAX, "message number") <= last) return false;
  reader.skip(elements - 1, "message");
  return reader.finish("message").has_value();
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
      P2P_ASSIGN(auto message, decode_strands(rest));
      return WireMessage(std::move(message));
    }
  }
  return Error{ErrorCode::kMalformed, absl::StrCat("unknown message family ", body[0])};
}

Result<std::optional<WireMessage>> MessageReader::read(ByteView body) {
  if (is_of_later_version(body)) {
    if (++passed_over_ > kMaxPassedOver)
      return Error{ErrorCode::kLimit,
                   absl::StrCat("more than ", kMaxPassedOver, " consecutive unknown messages")};
    return std::optional<WireMessage>();
  }
  passed_over_ = 0;
  P2P_ASSIGN(auto message, decode_wire(body));
  return std::optional(std::move(message));
}

}  // namespace p2p::net
