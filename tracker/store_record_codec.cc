#include "base/fields.h"
#include "tracker/store_record.h"

namespace p2p::tracker {
namespace {

template <typename Fields>
void site_fields(Fields& fields, auto& site) {
  ByteView bytes = site.public_address.wire_bytes();
  fields.bytes(bytes, kMaxStoreRecordBytes, "public_address");
  if constexpr (Fields::kReads)
    if (const auto address = IpAddress::from_bytes(bytes)) site.public_address = *address;
  fields.check(std::ranges::equal(site.public_address.wire_bytes(), bytes), "public_address",
               "not an address in its shortest form");
  dialable_field(fields, site.local, "local");
}

void store_fields(auto& fields, Is<StoreRecord> auto& record) {
  auto& peer = record.peer;
  fields.id(peer.peer, "peer");
  fields.endpoint(peer.endpoint, "endpoint");
  fields.check(peer.endpoint.port == 0 || peer.endpoint.is_dialable(), "endpoint",
               "unusable address");
  fields.flag(peer.complete, "complete");
  zone_field(fields, peer.zone);
  fields.number(record.expires_ms, kMaxStoreTimeMs, "expires_ms");
  if (fields.has_more(1, peer.site.has_value()))
    fields.tuple("site", [&] { site_fields(fields, fields.present(peer.site)); });
}

void store_fields(auto& fields, Is<StoreRemoval> auto& removal) { fields.id(removal.peer, "peer"); }

constexpr auto kStoreFields = [](auto& fields, auto& message) {
  fields.numbers("writer", message.writer);
  fields.id(message.swarm, "swarm");
  store_fields(fields, message);
};

}  // namespace

Bytes encode(const StoreMessage& message) { return encode_message(message, 1, kStoreFields); }

Result<StoreMessage> decode_store_message(ByteView bytes) {
  return decode_message<StoreMessage>(bytes, kMaxStoreRecordBytes, "store record", 1, kStoreFields);
}

}  // namespace p2p::tracker
