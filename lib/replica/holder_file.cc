#include "replica/holder_file.h"

#include <functional>
#include <map>
#include <utility>

#include "base/fields.h"
#include "content/checked_record.h"
#include "crypto/keyring.h"

namespace p2p::replica {
namespace {

constexpr RecordKind kHolderFile{"replica file", {'p', '2', 'p', 'r'}, 1, "not a replica file"};
constexpr RecordKind kExtrasFile{"replica file", {'p', '2', 'p', 'x'}, 1, "not a replica file"};
constexpr RecordKind kPlannerFile{"replica file", {'p', '2', 'p', 'q'}, 1, "not a replica file"};
constexpr Digest kNoSubject{};

// Each file is a checked record around canonical msgpack.
Bytes encode_file(const RecordKind& kind, auto list) {
  Bytes head = begin_record(kind, kNoSubject.view(), FieldWriter::measure(list));
  return end_record(FieldWriter::encode(list, std::move(head)));
}

// Afterwards `last` has the requests of `items`, in their order.
void encode_requests(const auto& items, auto request_of, EncodedRequests& last) {
  EncodedRequests earlier = std::exchange(last, {});
  last.reserve(items.size());
  auto next = earlier.begin();
  for (const auto& item : items) {
    const RequestPtr& request = std::invoke(request_of, item);
    while (next != earlier.end() && next->first != request && next->first->id <= request->id)
      ++next;
    if (next != earlier.end() && next->first == request)
      last.push_back(std::move(*next++));
    else
      last.emplace_back(request, request->encode()).second.shrink_to_fit();
  }
}

// request_field() with the encodings of a list, for one pass over it.
auto encoded_field(const EncodedRequests& encoded) {
  return [next = encoded.begin()](FieldWriter& fields, const RequestPtr&) mutable {
    fields.bytes(next++->second, kMaxRequestBytes, "request");
  };
}

void read_request(FieldReader& fields, RequestPtr& request) { request_field(fields, request); }

Status decode_file(const RecordKind& kind, ByteView bytes, auto list) {
  P2P_ASSIGN(const ByteView body, unwrap_record(kind, kNoSubject.view(), bytes));
  return FieldReader::decode(body, "replica file", list);
}

void holder_file_fields(auto& fields, auto& stored, auto field) {
  fields.list(stored, UINT32_MAX, "requests", [&](auto& each) {
    fields.tuple("request", [&] {
      field(fields, each.request);
      fields.flag(each.is_held, "is_held");
    });
  });
}

struct Expiry {
  RequestId id;
  std::int64_t expires = 0, at_uptime = 0;
};

auto extras_fields(auto& is_draining, std::vector<Expiry>& expiries) {
  return [&](auto& fields) {
    fields.tuple("extras", [&] {
      fields.flag(is_draining, "is_draining");
      fields.list(expiries, UINT32_MAX, "expiries", [&](Expiry& expiry) {
        fields.tuple("expiry", [&] {
          fields.id(expiry.id, "id");
          fields.numbers("expires", expiry.expires, expiry.at_uptime);
        });
      });
    });
  };
}

void planner_file_fields(auto& fields, auto& state, auto field) {
  fields.tuple("state", [&] {
    fields.bytes(state.key_hints, kMaxKeys * sizeof(KeyHint), "key_hints");
    fields.list(state.requests, UINT32_MAX, "requests",
                [&](auto& request) { field(fields, request); });
  });
}

}  // namespace

Bytes encode_holder_file(const std::vector<StoredRequest>& stored, EncodedRequests* last) {
  EncodedRequests own;
  EncodedRequests& encoded = last != nullptr ? *last : own;
  encode_requests(stored, &StoredRequest::request, encoded);
  return encode_file(kHolderFile, [&](FieldWriter& fields) {
    holder_file_fields(fields, stored, encoded_field(encoded));
  });
}

Result<std::vector<StoredRequest>> decode_holder_file(ByteView bytes) {
  std::vector<StoredRequest> stored;
  P2P_TRY(decode_file(kHolderFile, bytes, [&](FieldReader& fields) {
    holder_file_fields(fields, stored, read_request);
  }));
  return stored;
}

Bytes encode_holder_extras(const HolderState& state) {
  std::vector<Expiry> expiries;
  for (const StoredRequest& each : state.requests)
    if (each.expires_at_uptime)
      expiries.push_back({each.request->id, each.request->expires, *each.expires_at_uptime});
  return encode_file(kExtrasFile, extras_fields(state.is_draining, expiries));
}

Status decode_holder_extras(ByteView bytes, HolderState& state) {
  bool is_draining = false;
  std::vector<Expiry> expiries;
  P2P_TRY(decode_file(kExtrasFile, bytes, extras_fields(is_draining, expiries)));
  state.is_draining = is_draining;
  std::map<std::pair<RequestId, std::int64_t>, std::int64_t> uptimes;
  for (const Expiry& expiry : expiries) uptimes[{expiry.id, expiry.expires}] = expiry.at_uptime;
  for (StoredRequest& each : state.requests)
    if (const auto found = uptimes.find({each.request->id, each.request->expires});
        found != uptimes.end())
      each.expires_at_uptime = found->second;
  return {};
}

Bytes encode_planner_file(const PlannerState& state, EncodedRequests* last) {
  EncodedRequests own;
  EncodedRequests& encoded = last != nullptr ? *last : own;
  encode_requests(state.requests, std::identity(), encoded);
  return encode_file(kPlannerFile, [&](FieldWriter& fields) {
    planner_file_fields(fields, state, encoded_field(encoded));
  });
}

Result<PlannerState> decode_planner_file(ByteView bytes) {
  PlannerState state;
  P2P_TRY(decode_file(kPlannerFile, bytes, [&](FieldReader& fields) {
    planner_file_fields(fields, state, read_request);
  }));
  return state;
}

}  // namespace p2p::replica
