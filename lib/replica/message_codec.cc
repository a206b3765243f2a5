#include "base/fields.h"
#include "replica/messages.h"

namespace p2p::replica {
namespace {

constexpr std::size_t kMaxVersionBytes = 64;
constexpr std::uint64_t kMaxUnixMs = std::uint64_t{1} << 50;

template <typename Fields, typename Label>
void label_fields(Fields& fields, Label& label, std::size_t most = kMaxHostLabelBytes) {
  fields.clipped(label.name, most, "name");
  fields.clipped(label.address, most, "address");
  zone_field(fields, label.zone);
}

void limit_fields(auto& fields, auto& limits) {
  fields.numbers("limit", limits.up, limits.down, limits.peer_up, limits.peer_down);
}

void down_hosts_field(auto& fields, auto& down_hosts) {
  if (!fields.has_more(2, down_hosts.has_value())) return;
  auto& down = fields.present(down_hosts);
  fields.numbers("down_count", down.count);
  fields.list(down.named, kMaxNamedDownHosts, "down_hosts", [&](auto& host) {
    fields.record("host", [&] { label_fields(fields, host, kMaxDownLabelBytes); });
  });
}

template <typename Fields, typename Any>
void message_fields(Fields& fields, Any& message) {
  using Type = std::remove_const_t<Any>;
  if constexpr (std::is_same_v<Type, Hello>) {
    fields.id(message.host, "host");
    fields.number(message.instance, UINT64_MAX, "instance");
    label_fields(fields, message.label);
    fields.number(message.space, UINT64_MAX, "space");
    milliseconds_field(fields, message.grace, kMaxGrace, "grace");
    fields.check(message.grace >= kMinGrace, "grace", "too short");
    fields.number(message.known_hosts, UINT32_MAX, "known_hosts");
    fields.clipped(message.version, kMaxVersionBytes, "version");
    fields.number(message.role, Role::kStopping, "role");
    const bool has_limit = message.max_replicas != kLegacyMaxReplicas;
    if (!fields.has_more(1, !message.operators.empty() || has_limit)) return;
    fields.packed(message.operators, kMaxOperators, "operators");
    if (fields.has_more(1, has_limit)) fields.numbers("max_replicas", message.max_replicas);
  } else if constexpr (std::is_same_v<Type, Report>) {
    request_field(fields, message.request);
    fields.number(message.state, CopyState::kNoSource, "state");
    fields.clipped(message.problem, kMaxProblemBytes, "problem");
    fields.flag(message.has_expired, "has_expired");
    fields.flag(message.is_verified, "is_verified");
  } else if constexpr (std::is_same_v<Type, Pong>) {
    fields.number(message.hosts, UINT32_MAX, "hosts");
    fields.number(message.unix_ms, kMaxUnixMs, "unix_ms");
    fields.number(message.role, Role::kStopping, "role");
    fields.number(message.handover.remaining, UINT32_MAX, "remaining");
    fields.number(message.handover.moving, UINT32_MAX, "moving");
    fields.clipped(message.handover.reason, kMaxReasonBytes, "reason");
  } else if constexpr (std::is_same_v<Type, Order>) {
    request_field(fields, message.request);
    fields.number(message.verdict, Verdict::kRelease, "verdict");
    fields.flag(message.is_urgent, "is_urgent");
    fields.number(message.complete, UINT32_MAX, "complete");
    fields.flag(message.verifies, "verifies");
  } else if constexpr (std::is_same_v<Type, Submit>) {
    request_field(fields, message.request);
    fields.flag(message.is_awaited, "is_awaited");
    fields.clipped(message.sender, kMaxHostLabelBytes, "sender");
    fields.flag(message.is_last_source, "is_last_source");
  } else if constexpr (std::is_same_v<Type, Query>) {
    fields.number(message.kind, Query::Kind::kPage, "kind");
    fields.id(message.id, "id");
    fields.clipped(message.text, kMaxRequestNameBytes, "text");
    fields.number(message.extra, Query::Extra::kRetire, "extra");
    fields.clipped(message.address, kMaxHostLabelBytes, "address");
    if (!fields.has_more(3, message.seal.has_value())) return;
    auto& seal = fields.present(message.seal);
    fields.number(seal.unix_time, kMaxUnixMs, "unix_time");
    fields.id(seal.signer, "signer");
    fields.id(seal.signature, "signature");
  } else if constexpr (std::is_same_v<Type, Tally>) {
    request_field(fields, message.request);
    for (auto* count :
         {&message.wanted, &message.complete, &message.fetching, &message.down, &message.witnesses})
      fields.number(*count, UINT32_MAX, "count");
    fields.number(message.shortage, Shortage::kNoSource, "shortage");
    fields.clipped(message.reason, kMaxReasonBytes, "reason");
    down_hosts_field(fields, message.down_hosts);
  } else if constexpr (std::is_same_v<Type, Location>) {
    label_fields(fields, message.host);
    fields.number(message.state, CopyState::kNoSource, "state");
    fields.flag(message.is_down, "is_down");
    fields.clipped(message.problem, kMaxProblemBytes, "problem");
  } else if constexpr (std::is_same_v<Type, Overview>) {
    fields.number(message.hosts, UINT32_MAX, "hosts");
    fields.number(message.space, UINT64_MAX, "space");
    fields.number(message.used, UINT64_MAX, "used");
    fields.number(message.unix_ms, kMaxUnixMs, "unix_ms");
    fields.flag(message.is_settled, "is_settled");
    fields.flag(message.has_more, "has_more");
    bool knows_hosts = true;  // has no effect, but 0.9.0 needs a flag in this place
    fields.flag(knows_hosts, "knows_hosts");
    fields.clipped(message.state_problem, kMaxReasonBytes, "state_problem");
    fields.number(message.retired_followers, UINT32_MAX, "retired_followers");
    fields.number(message.running_followers, UINT32_MAX, "running_followers");
    if (!fields.has_more(3, !message.operators.empty())) return;
    fields.packed(message.operators, kMaxOperators, "operators");
    fields.flag(message.enforces, "enforces");
    fields.flag(message.is_refused, "is_refused");
  } else if constexpr (std::is_same_v<Type, Health>) {
    for (auto* bytes : {&message.free_bytes, &message.capacity, &message.roomy_capacity})
      fields.number(*bytes, UINT64_MAX, "bytes");
    fields.clipped(message.problem, kMaxProblemBytes, "problem");
    if (fields.has_more(1, message.pinned_bytes > 0 || message.limits))
      fields.number(message.pinned_bytes, UINT64_MAX, "pinned_bytes");
    if (fields.has_more(1, message.limits.has_value()))
      fields.record("limits", [&] { limit_fields(fields, fields.present(message.limits)); });
  } else if constexpr (std::is_same_v<Type, HostRow>) {
    label_fields(fields, message.host);
    fields.clipped(message.version, kMaxVersionBytes, "version");
    fields.number(message.state, HostRow::State::kRetired, "state");
    fields.number(message.silent_seconds, UINT32_MAX, "silent_seconds");
    for (auto* bytes : {&message.free_bytes, &message.space, &message.used})
      fields.number(*bytes, UINT64_MAX, "bytes");
    fields.number(message.replicas, UINT32_MAX, "replicas");
    fields.clipped(message.problem, kMaxProblemBytes, "problem");
    const bool has_limit = message.max_replicas != kLegacyMaxReplicas;
    const bool has_capacity = message.capacity != UINT64_MAX || has_limit;
    if (!fields.has_more(1, message.enforces || has_capacity)) return;
    fields.flag(message.enforces, "enforces");
    if (fields.has_more(1, has_capacity)) fields.number(message.capacity, UINT64_MAX, "capacity");
    if (fields.has_more(1, has_limit)) fields.numbers("max_replicas", message.max_replicas);
  } else if constexpr (std::is_same_v<Type, RateLimits>) {
    limit_fields(fields, message);
  }
}

constexpr auto kMessageFields = [](auto& fields, auto& one) { message_fields(fields, one); };

}  // namespace

Bytes encode(const Message& message) { return encode_message(message, 1, kMessageFields); }

Result<std::optional<Message>> decode(ByteView bytes) {
  if (is_later_message(bytes, std::variant_size_v<Message>)) return std::optional<Message>();
  P2P_ASSIGN(Message message,
             decode_message<Message>(bytes, SIZE_MAX, "replica message", 1, kMessageFields));
  return std::optional(std::move(message));
}

}  // namespace p2p::replica
