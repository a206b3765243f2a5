#include "replica/holder_file.h"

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
  Bytes body;
  body.reserve(FieldWriter::measure(list));
  return wrap_record(kind, kNoSubject.view(), FieldWriter::encode(list, std::move(body)));
}

// request_field() for the requests of one file.
class RequestField {
 public:
  explicit RequestField(EncodedRequests* last = nullptr) : current_(last) {
    if (last != nullptr) earlier_.swap(*last);
  }

  void operator()(FieldReader& fields, RequestPtr& request) { request_field(fields, request); }
  void operator()(FieldWriter& fields, const RequestPtr& request) {
    if (current_ == nullptr) return request_field(fields, request);
    current_->insert(earlier_.extract(request));
    Bytes& bytes = (*current_)[request];
    if (bytes.empty()) {
      bytes = request->encode();
      bytes.shrink_to_fit();
    }
    fields.bytes(bytes, kMaxRequestBytes, "request");
  }

 private:
  EncodedRequests* const current_;
  EncodedRequests earlier_;
};

Status decode_file(const RecordKind& kind, ByteView bytes, auto list) {
  P2P_ASSIGN(const ByteView body, unwrap_record(kind, kNoSubject.view(), bytes));
  return FieldReader::decode(body, "replica file", list);
}

auto holder_file_fields(auto& stored, RequestField& field) {
  return [&](auto& fields) {
    fields.list(stored, UINT32_MAX, "requests", [&](auto& each) {
      fields.tuple("request", [&] {
        field(fields, each.request);
        fields.flag(each.is_held, "is_held");
      });
    });
  };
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

auto planner_file_fields(auto& state, RequestField& field) {
  return [&](auto& fields) {
    fields.tuple("state", [&] {
      fields.bytes(state.key_hints, kMaxKeys * sizeof(KeyHint), "key_hints");
      fields.list(state.requests, UINT32_MAX, "requests",
                  [&](auto& request) { field(fields, request); });
    });
  };
}

}  // namespace

Bytes encode_holder_file(const std::vector<StoredRequest>& stored, EncodedRequests* last) {
  RequestField field(last);
  return encode_file(kHolderFile, holder_file_fields(stored, field));
}

Result<std::vector<StoredRequest>> decode_holder_file(ByteView bytes) {
  std::vector<StoredRequest> stored;
  RequestField field;
  P2P_TRY(decode_file(kHolderFile, bytes, holder_file_fields(stored, field)));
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
  RequestField field(last);
  return encode_file(kPlannerFile, planner_file_fields(state, field));
}

Result<PlannerState> decode_planner_file(ByteView bytes) {
  PlannerState state;
  RequestField field;
  P2P_TRY(decode_file(kPlannerFile, bytes, planner_file_fields(state, field)));
  return state;
}

}  // namespace p2p::replica
