#include <bit>

#include "base/fields.h"
#include "gossip/messages.h"

namespace p2p::gossip {
namespace {

// The head of a binary of up to 255 bytes, and of a longer one.
constexpr std::size_t kShortHeadBytes = 2, kLongHeadBytes = 3;

// An empty binary stands for Endpoint{}.
void optional_endpoint_field(auto& fields, auto& endpoint, std::string_view field) {
  if (fields.is_next(FieldType::kEmpty, endpoint == Endpoint{})) return fields.padding(0);
  dialable_field(fields, endpoint, field);
}

void status_field(auto& fields, auto& status) {
  fields.number(status, kMemberStatuses - 1, "status");
}

void self_fields(auto& fields, auto& self) {
  fields.number(self.incarnation, kMaxIncarnation, "incarnation");
  optional_endpoint_field(fields, self.endpoint, "endpoint");
  fields.numbers("service port", self.service_port);
}

// The fields of Ping and Ack.
void probe_fields(auto& fields, auto& probe) {
  self_fields(fields, probe.self);
  fields.number(probe.you.incarnation, kMaxIncarnation, "your incarnation");
  status_field(fields, probe.you.status);
  optional_endpoint_field(fields, probe.seen, "seen");
  fields.numbers("view", probe.view.digest, probe.view.live);
}

const Claim& claim_of(const News& news) { return *news.claim; }

Claim& claim_of(News& news) {
  const auto claim = std::make_shared<Claim>();
  news.claim = claim;
  return *claim;
}

void news_field(auto& fields, auto& news) {
  fields.record("news", [&] {
    auto& claim = claim_of(news);
    fields.id(claim.id, "member id");
    fields.numbers("epoch", claim.epoch);
    fields.number(claim.incarnation, kMaxIncarnation, "incarnation");
    dialable_field(fields, claim.endpoint, "endpoint");
    fields.numbers("service port", claim.service_port);
    status_field(fields, news.status);
    fields.numbers("accuser", news.accuser);
  });
}

void news_list_field(auto& fields, auto& list, std::string_view field,
                     std::size_t most = kMaxNewsInPacket) {
  fields.list(list, most, field, [&](auto& news) { news_field(fields, news); });
}

void bucket_fields(auto& fields, auto& bucket) {
  fields.numbers("bucket", bucket.bucket);
  fields.number(bucket.part, kMaxBucketParts - 1, "part");
  fields.number(bucket.parts, kMaxBucketParts, "parts");
  fields.check(std::has_single_bit(bucket.parts) && bucket.part < bucket.parts, "parts",
               "expected a power of two and an index below it");
  fields.packed(bucket.marks, kMaxMarks, "marks");
}

// The buckets of Listing and Want ascend, so that a receiver scans each only once.
void marks_fields(auto& fields, auto& packet) {
  fields.numbers("salt", packet.salt);
  std::pair<int, std::uint32_t> last(-1, 0);
  const auto each = [&](auto& bucket) {
    bucket_fields(fields, bucket);
    const decltype(last) own(bucket.bucket, bucket.part);
    fields.check(std::exchange(last, own) < own, "buckets", "not in ascending order");
  };
  fields.list(packet.buckets, kBuckets, "buckets", each, 4);
}

void fields_of(auto& fields, Is<Ping> auto& ping) {
  fields.numbers("number", ping.number);
  fields.flag(ping.observer, "observer");
  probe_fields(fields, ping);
  fields.padding(kPingFilling);
}

void fields_of(auto& fields, Is<Ack> auto& ack) {
  fields.numbers("number", ack.number, ack.challenge);
  probe_fields(fields, ack);
}

void fields_of(auto& fields, Is<Relay> auto& relay) {
  fields.numbers("number", relay.number);
  fields.id(relay.target.id, "target");
  fields.numbers("epoch", relay.target.epoch);
  dialable_field(fields, relay.endpoint, "endpoint");
  fields.padding(kRelayBytes - kShortHeadBytes - fields.position());
}

void fields_of(auto& fields, Is<RelayAnswer> auto& answer) {
  fields.numbers("number", answer.number);
  fields.flag(answer.answered, "answered");
}

void fields_of(auto& fields, Is<Greet> auto& greet) {
  fields.numbers("number", greet.number);
  fields.padding(kGreetBytes - kLongHeadBytes - fields.position());
}

void fields_of(auto& fields, Is<Welcome> auto& welcome) {
  fields.numbers("number", welcome.number);
  self_fields(fields, welcome.self);
  optional_endpoint_field(fields, welcome.seen, "seen");
  news_list_field(fields, welcome.introductions, "introductions", kMaxIntroductions);
}

void fields_of(auto& fields, Is<Gossip> auto& gossip) {
  news_list_field(fields, gossip.news, "news");
}

void fields_of(auto& fields, Is<Digests> auto& digests) {
  fields.numbers("proof", digests.proof, digests.live);
  fields.packed(digests.digests, kBuckets, "digests");
  fields.check(digests.digests.size() == kBuckets, "digests", "expected 256");
}

void fields_of(auto& fields, Is<Listing> auto& listing) { marks_fields(fields, listing); }

void fields_of(auto& fields, Is<Want> auto& want) { marks_fields(fields, want); }

void fields_of(auto& fields, Is<Records> auto& records) {
  news_list_field(fields, records.records, "records");
}

void fields_of(auto& fields, Is<AskAbsent> auto& ask) {
  fields.numbers("number", ask.number, ask.proof, ask.from);
}

void fields_of(auto& fields, Is<Absent> auto& absent) {
  fields.numbers("number", absent.number);
  fields.flag(absent.more, "more");
  fields.list(absent.members, kMaxNewsInPacket, "members", [&](auto& member) {
    news_field(fields, member.news);
    fields.check(member.news.status != MemberStatus::kAlive, "members", "one of them is alive");
  });
  fields.column(absent.members, "seconds",
                [&](auto& member) { fields.numbers("seconds", member.seconds); });
}

void fields_of(auto& fields, Is<Proof> auto& proof) {
  fields.numbers("challenge", proof.challenge);
}

constexpr auto kPacketFields = [](auto& fields, auto& packet) { fields_of(fields, packet); };

}  // namespace

std::size_t encoded_bytes(const News& news) {
  return FieldWriter::measure([&](FieldWriter& fields) { news_field(fields, news); });
}

std::size_t encoded_bytes(const BucketMarks& bucket) {
  return FieldWriter::measure([&](FieldWriter& fields) { bucket_fields(fields, bucket); });
}

std::size_t encoded_bytes(const Packet& packet) {
  return FieldWriter::measure(
      [&](FieldWriter& fields) { message_field(fields, packet, 0, kPacketFields); });
}

Bytes encode_packet(const Packet& packet) { return encode_message(packet, 0, kPacketFields); }

Result<Packet> decode_packet(ByteView bytes) {
  return decode_message<Packet>(bytes, kMaxPacketBytes, "gossip packet", 0, kPacketFields);
}

}  // namespace p2p::gossip
