#include <array>

#include "base/field_codec.h"
#include "base/zone.h"
#include "replica/messages.h"

namespace p2p::replica {
namespace {

using std::chrono::milliseconds;

// By message, without its number. The required fields are those of the version that introduced it.
// Later versions may append more.
using FieldCounts = std::array<std::uint32_t, std::variant_size_v<Message>>;
constexpr FieldCounts kRequiredFields = {8, 3, 0, 0, 1, 4, 2, 3, 8, 6, 6, 4, 11};
constexpr FieldCounts kFieldCounts = {10, 5, 0, 0, 6, 5, 4, 5, 8, 6, 10, 4, 11};
constexpr std::size_t kMaxVersionBytes = 64;
constexpr std::size_t kUsualMessageBytes = 320;

constexpr std::uint64_t kMaxUnixMs = std::uint64_t{1} << 50;

// The two directions share the field lists below, so they cannot disagree.
class FieldWriter {
 public:
  explicit FieldWriter(CanonicalWriter& writer) : writer_(writer) {}

  bool has_new_fields() const { return true; }

  template <typename Number>
  void number(const Number& value, std::uint64_t, std::string_view) {
    writer_.uint(static_cast<std::uint64_t>(value));
  }
  void flag(bool value, std::string_view) { writer_.boolean(value); }
  void text(std::string_view value, std::size_t most, std::string_view) {
    writer_.str(value.substr(0, most));
  }
  template <typename IdType>
  void id(const IdType& value, std::string_view) {
    writer_.bin(value.view());
  }
  void grace(Duration value) {
    writer_.uint(static_cast<std::uint64_t>(duration_cast<milliseconds>(value).count()));
  }
  void zone(std::string_view value) { writer_.str(value); }
  void request(const RequestPtr& value) { writer_.bin(value->encode()); }

 private:
  CanonicalWriter& writer_;
};

class FieldReader {
 public:
  FieldReader(CanonicalReader& reader, bool has_new_fields)
      : reader_(reader), has_new_fields_(has_new_fields) {}

  bool has_new_fields() const { return has_new_fields_; }

  template <typename Number>
  void number(Number& value, std::uint64_t most, std::string_view field) {
    value = static_cast<Number>(reader_.uint(most, field));
  }
  void flag(bool& value, std::string_view field) { value = reader_.boolean(field); }
  void text(std::string& value, std::size_t most, std::string_view field) {
    value = reader_.str(most, field);
  }
  template <typename IdType>
  void id(IdType& value, std::string_view field) {
    value = read_id<IdType>(reader_, field);
  }
  void grace(Duration& value) {
    value = milliseconds(reader_.uint(duration_cast<milliseconds>(kMaxGrace).count(), "grace"));
    if (value < kMinGrace) reader_.fail("grace", "too short");
  }
  void zone(std::string& value) {
    value = reader_.str(kMaxZoneBytes, "zone");
    if (!is_zone(value)) reader_.fail("zone", "not printable ASCII without spaces");
  }
  void request(RequestPtr& value) {
    auto decoded = Request::decode(reader_.bin(kMaxRequestBytes, "request"));
    if (!decoded) return reader_.fail("request", decoded.error().message);
    value = std::make_shared<const Request>(*std::move(decoded));
  }

 private:
  CanonicalReader& reader_;
  const bool has_new_fields_;
};

template <typename Enum>
constexpr std::uint64_t number_of(Enum value) {
  return static_cast<std::uint64_t>(value);
}

template <typename Fields, typename Label>
void label_fields(Fields& fields, Label& label) {
  fields.text(label.name, kMaxHostLabelBytes, "name");
  fields.text(label.address, kMaxHostLabelBytes, "address");
  fields.zone(label.zone);
}

template <typename Fields, typename Any>
void message_fields(Fields& fields, Any& message) {
  using Type = std::remove_const_t<Any>;
  if constexpr (std::is_same_v<Type, Hello>) {
    fields.id(message.host, "host");
    fields.number(message.instance, UINT64_MAX, "instance");
    label_fields(fields, message.label);
    fields.number(message.space, UINT64_MAX, "space");
    fields.grace(message.grace);
    fields.number(message.known_hosts, UINT32_MAX, "known_hosts");
    if (!fields.has_new_fields()) return;
    fields.text(message.version, kMaxVersionBytes, "version");
    fields.number(message.role, number_of(Role::kStopping), "role");
  } else if constexpr (std::is_same_v<Type, Report>) {
    fields.request(message.request);
    fields.number(message.state, number_of(CopyState::kNoSource), "state");
    fields.text(message.problem, kMaxProblemBytes, "problem");
    if (!fields.has_new_fields()) return;
    fields.flag(message.has_expired, "has_expired");
    fields.flag(message.is_verified, "is_verified");
  } else if constexpr (std::is_same_v<Type, Pong>) {
    fields.number(message.hosts, UINT32_MAX, "hosts");
    if (!fields.has_new_fields()) return;
    fields.number(message.unix_ms, kMaxUnixMs, "unix_ms");
    fields.number(message.role, number_of(Role::kStopping), "role");
    fields.number(message.handover.remaining, UINT32_MAX, "remaining");
    fields.number(message.handover.moving, UINT32_MAX, "moving");
    fields.text(message.handover.reason, kMaxReasonBytes, "reason");
  } else if constexpr (std::is_same_v<Type, Order>) {
    fields.request(message.request);
    fields.number(message.verdict, number_of(Verdict::kRelease), "verdict");
    fields.flag(message.is_urgent, "is_urgent");
    fields.number(message.complete, UINT32_MAX, "complete");
    if (fields.has_new_fields()) fields.flag(message.verifies, "verifies");
  } else if constexpr (std::is_same_v<Type, Submit>) {
    fields.request(message.request);
    fields.flag(message.is_awaited, "is_awaited");
    if (!fields.has_new_fields()) return;
    fields.text(message.sender, kMaxHostLabelBytes, "sender");
    fields.flag(message.is_last_source, "is_last_source");
  } else if constexpr (std::is_same_v<Type, Query>) {
    fields.number(message.kind, number_of(Query::Kind::kPage), "kind");
    fields.id(message.id, "id");
    fields.text(message.text, kMaxRequestNameBytes, "text");
    if (!fields.has_new_fields()) return;
    fields.number(message.extra, number_of(Query::Extra::kRetire), "extra");
    fields.text(message.address, kMaxHostLabelBytes, "address");
  } else if constexpr (std::is_same_v<Type, Tally>) {
    fields.request(message.request);
    for (auto* count :
         {&message.wanted, &message.complete, &message.fetching, &message.down, &message.witnesses})
      fields.number(*count, UINT32_MAX, "count");
    fields.number(message.shortage, number_of(Shortage::kNoSource), "shortage");
    fields.text(message.reason, kMaxReasonBytes, "reason");
  } else if constexpr (std::is_same_v<Type, Location>) {
    label_fields(fields, message.host);
    fields.number(message.state, number_of(CopyState::kNoSource), "state");
    fields.flag(message.is_down, "is_down");
    fields.text(message.problem, kMaxProblemBytes, "problem");
  } else if constexpr (std::is_same_v<Type, Overview>) {
    fields.number(message.hosts, UINT32_MAX, "hosts");
    fields.number(message.space, UINT64_MAX, "space");
    fields.number(message.used, UINT64_MAX, "used");
    fields.number(message.unix_ms, kMaxUnixMs, "unix_ms");
    fields.flag(message.is_settled, "is_settled");
    fields.flag(message.has_more, "has_more");
    if (!fields.has_new_fields()) return;
    fields.flag(message.knows_hosts, "knows_hosts");
    fields.text(message.state_problem, kMaxReasonBytes, "state_problem");
    fields.number(message.retired_followers, UINT32_MAX, "retired_followers");
    fields.number(message.running_followers, UINT32_MAX, "running_followers");
  } else if constexpr (std::is_same_v<Type, Health>) {
    for (auto* bytes : {&message.free_bytes, &message.capacity, &message.roomy_capacity})
      fields.number(*bytes, UINT64_MAX, "bytes");
    fields.text(message.problem, kMaxProblemBytes, "problem");
  } else if constexpr (std::is_same_v<Type, HostRow>) {
    label_fields(fields, message.host);
    fields.text(message.version, kMaxVersionBytes, "version");
    fields.number(message.state, number_of(HostRow::State::kRetired), "state");
    fields.number(message.silent_seconds, UINT32_MAX, "silent_seconds");
    for (auto* bytes : {&message.free_bytes, &message.space, &message.used})
      fields.number(*bytes, UINT64_MAX, "bytes");
    fields.number(message.replicas, UINT32_MAX, "replicas");
    fields.text(message.problem, kMaxProblemBytes, "problem");
  }
}

template <std::size_t kIndex = 0>
Message empty_message(std::size_t index) {
  if constexpr (kIndex + 1 < std::variant_size_v<Message>)
    if (index != kIndex) return empty_message<kIndex + 1>(index);
  return Message(std::in_place_index<kIndex>);
}

}  // namespace

Bytes encode(const Message& message) {
  Bytes bytes;
  CanonicalWriter writer(bytes, kUsualMessageBytes);
  writer.array(1 + kFieldCounts[message.index()]);
  writer.uint(message.index() + 1);
  FieldWriter fields(writer);
  std::visit([&](const auto& each) { message_fields(fields, each); }, message);
  writer.finish();
  return bytes;
}

Result<std::optional<Message>> decode(ByteView bytes) {
  CanonicalReader reader(bytes);
  const std::uint32_t elements = reader.array(kMaxMessageElements, "message");
  const std::uint64_t number = reader.uint(UINT64_MAX, "message number");
  std::optional<Message> message;
  std::uint32_t known = 1;
  if (number == 0) {
    reader.fail("message number", "unknown");
  } else if (number <= kFieldCounts.size()) {
    const bool has_new_fields = elements > kFieldCounts[number - 1];
    known += (has_new_fields ? kFieldCounts : kRequiredFields)[number - 1];
    FieldReader fields(reader, has_new_fields);
    std::visit([&](auto& each) { message_fields(fields, each); },
               message.emplace(empty_message(number - 1)));
  }
  if (elements < known)
    reader.fail("message", "too few elements");
  else
    reader.skip(elements - known, "message");
  P2P_TRY(reader.finish("replica message"));
  return message;
}

}  // namespace p2p::replica
