#include "replica/holder_file.h"

#include <map>

#include "base/field_codec.h"
#include "content/checked_record.h"
#include "crypto/keyring.h"

namespace p2p::replica {
namespace {

constexpr RecordKind kHolderFile{"replica file", {'p', '2', 'p', 'r'}, 1, "not a replica file"};
constexpr RecordKind kExtrasFile{"replica file", {'p', '2', 'p', 'x'}, 1, "not a replica file"};
constexpr RecordKind kPlannerFile{"replica file", {'p', '2', 'p', 'q'}, 1, "not a replica file"};
constexpr Digest kNoSubject{};
constexpr std::size_t kUsualStoredBytes = 200;
constexpr std::uint32_t kStoredElements = 2, kExpiryElements = 3;

}  // namespace

// A checked record around canonical msgpack: [[request, is_held]...].
Bytes encode_holder_file(const std::vector<StoredRequest>& stored) {
  Bytes body;
  CanonicalWriter writer(body, (1 + stored.size()) * kUsualStoredBytes);
  writer.array(static_cast<std::uint32_t>(stored.size()));
  for (const StoredRequest& each : stored) {
    writer.array(kStoredElements);
    writer.bin(each.request->encode());
    writer.boolean(each.is_held);
  }
  writer.finish();
  return wrap_record(kHolderFile, kNoSubject.view(), body);
}

Result<std::vector<StoredRequest>> decode_holder_file(ByteView bytes) {
  P2P_ASSIGN(const ByteView body, unwrap_record(kHolderFile, kNoSubject.view(), bytes));
  CanonicalReader reader(body);
  std::vector<StoredRequest> stored;
  const std::uint32_t count = reader.array(UINT32_MAX, "requests");
  for (std::uint32_t i = 0; i < count && !reader.failed(); ++i) {
    reader.tuple(kStoredElements, "request");
    P2P_ASSIGN(Request request, Request::decode(reader.bin(kMaxRequestBytes, "request")));
    stored.push_back(
        {std::make_shared<const Request>(std::move(request)), reader.boolean("is_held")});
  }
  P2P_TRY(reader.finish("replica file"));
  return stored;
}

// [is_draining, [[id, expires, expires_at_uptime]...]]
Bytes encode_holder_extras(const HolderState& state) {
  const auto expires = [](const StoredRequest& each) { return each.expires_at_uptime.has_value(); };
  Bytes body;
  CanonicalWriter writer(body, kUsualStoredBytes);
  writer.array(kStoredElements);
  writer.boolean(state.is_draining);
  writer.array(static_cast<std::uint32_t>(std::ranges::count_if(state.requests, expires)));
  for (const StoredRequest& each : state.requests) {
    if (!each.expires_at_uptime) continue;
    writer.array(kExpiryElements);
    writer.bin(each.request->id.view());
    writer.uint(static_cast<std::uint64_t>(each.request->expires));
    writer.uint(static_cast<std::uint64_t>(*each.expires_at_uptime));
  }
  writer.finish();
  return wrap_record(kExtrasFile, kNoSubject.view(), body);
}

Status decode_holder_extras(ByteView bytes, HolderState& state) {
  P2P_ASSIGN(const ByteView body, unwrap_record(kExtrasFile, kNoSubject.view(), bytes));
  CanonicalReader reader(body);
  reader.tuple(kStoredElements, "extras");
  const bool is_draining = reader.boolean("is_draining");
  std::map<std::pair<RequestId, std::int64_t>, std::int64_t> uptimes;
  const std::uint32_t count = reader.array(UINT32_MAX, "expiries");
  for (std::uint32_t i = 0; i < count && !reader.failed(); ++i) {
    reader.tuple(kExpiryElements, "expiry");
    const auto id = read_id<RequestId>(reader, "id");
    const auto expires = static_cast<std::int64_t>(reader.uint(INT64_MAX, "expires"));
    uptimes[{id, expires}] = static_cast<std::int64_t>(reader.uint(INT64_MAX, "uptime"));
  }
  P2P_TRY(reader.finish("replica file"));
  state.is_draining = is_draining;
  for (StoredRequest& each : state.requests)
    if (const auto found = uptimes.find({each.request->id, each.request->expires});
        found != uptimes.end())
      each.expires_at_uptime = found->second;
  return {};
}

// [key_hints, [request...]]
Bytes encode_planner_file(const PlannerState& state) {
  Bytes body;
  CanonicalWriter writer(body, (1 + state.requests.size()) * kUsualStoredBytes);
  writer.array(kStoredElements);
  writer.bin(state.key_hints);
  writer.array(static_cast<std::uint32_t>(state.requests.size()));
  for (const RequestPtr& request : state.requests) writer.bin(request->encode());
  writer.finish();
  return wrap_record(kPlannerFile, kNoSubject.view(), body);
}

Result<PlannerState> decode_planner_file(ByteView bytes) {
  P2P_ASSIGN(const ByteView body, unwrap_record(kPlannerFile, kNoSubject.view(), bytes));
  CanonicalReader reader(body);
  reader.tuple(kStoredElements, "state");
  const ByteView hints = reader.bin(kMaxKeys * sizeof(KeyHint), "key_hints");
  PlannerState state{Bytes(hints.begin(), hints.end()), {}};
  const std::uint32_t count = reader.array(UINT32_MAX, "requests");
  for (std::uint32_t i = 0; i < count && !reader.failed(); ++i) {
    P2P_ASSIGN(Request request, Request::decode(reader.bin(kMaxRequestBytes, "request")));
    state.requests.push_back(std::make_shared<const Request>(std::move(request)));
  }
  P2P_TRY(reader.finish("replica file"));
  return state;
}

}  // namespace p2p::replica
