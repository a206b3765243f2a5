#include "base/fields.h"
#include "peer/messages.h"

namespace p2p::peer {
namespace {

enum : std::uint64_t { kNone = 0, kAll = 1, kBits = 2 };  // forms of a set of chunks

// Whether the content has that chunk is for the swarm to judge.
void chunk_field(auto& fields, auto& chunk) { fields.number(chunk, kMaxChunks - 1, "chunk"); }

void chunk_or_any_field(auto& fields, auto& chunk) {
  fields.numbers("chunk", chunk);
  fields.check(chunk < kMaxChunks || chunk == kAnyChunk, "chunk", "over the limit");
}

void chunks_field(auto& fields, auto& chunks) {
  fields.list(chunks, kMaxChunksInHave, "chunks", [&](auto& chunk) { chunk_field(fields, chunk); });
}

template <typename Fields>
void set_fields(Fields& fields, auto& set) {
  ChunkIndex count = set.size();
  std::uint64_t form = set.none() ? kNone : set.all() ? kAll : kBits;
  Bytes bits = form == kBits ? set.to_wire() : Bytes();
  fields.number(count, kMaxChunks, "chunk count");
  fields.number(form, kBits, "form");
  fields.bytes(bits, form == kBits ? Bitfield::wire_bytes(count) : 0, "bits");
  if constexpr (Fields::kReads) {
    auto read = form == kBits ? Bitfield::from_wire(bits, count) : Bitfield(count, form == kAll);
    if (!read) return fields.check(false, "bits", "wrong length, or spare bits set");
    set = *std::move(read);
    // An empty content has one spelling: none of it.
    fields.check(form == (set.none()  ? kNone
                          : set.all() ? kAll
                                      : kBits),
                 "bits", "has a shorter form");
  }
}

// A range of something that has at most `most` bytes.
void part_fields(auto& fields, auto& part, std::size_t most, std::size_t most_in_part) {
  fields.number(part.total_bytes, most, "total");
  fields.number(part.offset, most, "offset");
  fields.bytes(part.data, most_in_part, "data");
  fields.check(part.offset + part.data.size() <= part.total_bytes, "data", "past the end");
}

void group_fields(auto& fields, auto& detail) {
  fields.number(detail.first, kMaxOutlineBytes / kGroupRecordBytes, "first");
  fields.number(detail.count, kMaxGroupsInDetail, "count");
  fields.check(detail.count > 0, "count", "no group");
}

void reason_field(auto& fields, auto& reason, auto last) {
  fields.number(reason, last, "reason");
  fields.check(reason != decltype(last)(), "reason", "unknown");
}

void fields_of(auto& fields, Is<Join> auto& join) {
  fields.numbers("version", join.version);
  fields.id(join.swarm, "swarm");
  fields.numbers("port", join.port);
  zone_field(fields, join.zone);
  const bool has_extra = join.extra || !join.addresses.empty();
  if (!fields.is_next(FieldType::kFlag, join.local || join.edition != 0 || has_extra)) return;
  fields.flag(join.local, "local");
  if (!fields.is_next(FieldType::kNumber, join.edition != 0 || has_extra)) return;
  fields.numbers("edition", join.edition);
  if (!fields.is_next(FieldType::kFlag, has_extra)) return;
  fields.flag(join.extra, "extra");
  if (fields.is_next(FieldType::kArray, !join.addresses.empty()))
    fields.list(join.addresses, kMaxAddressesInJoin, "addresses",
                [&](auto& endpoint) { dialable_field(fields, endpoint, "address"); });
}

void fields_of(auto& fields, Is<ManifestRequest> auto& request) {
  fields.number(request.offset, kMaxManifestBytes, "offset");
}

void fields_of(auto& fields, Is<ManifestPart> auto& part) {
  part_fields(fields, part, kMaxManifestBytes, kMaxManifestPartBytes);
}

void fields_of(auto& fields, Is<Chunks> auto& chunks) { set_fields(fields, chunks.have); }

void fields_of(auto& fields, Is<Have> auto& have) {
  chunks_field(fields, have.chunks);
  fields.numbers("load", have.load);
}

void fields_of(auto& fields, Is<Lost> auto& lost) { chunks_field(fields, lost.chunks); }

void fields_of(auto& fields, Is<Request> auto& request) {
  chunk_or_any_field(fields, request.chunk);
}

void fields_of(auto& fields, Is<Give> auto& give) {
  chunk_field(fields, give.chunk);
  fields.numbers("load", give.load);
}

void fields_of(auto& fields, Is<Cancel> auto& cancel) { chunk_or_any_field(fields, cancel.chunk); }

void fields_of(auto& fields, Is<Reject> auto& reject) {
  chunk_or_any_field(fields, reject.chunk);
  reason_field(fields, reject.reason, RejectReason::kSourceChanged);
}

void fields_of(auto& fields, Is<Peers> auto& peers) {
  fields.list(peers.endpoints, kMaxPeersInMessage, "peers",
              [&](auto& endpoint) { fields.endpoint(endpoint, "endpoint"); });
  if (fields.is_next(FieldType::kFlag, peers.are_fast)) fields.flag(peers.are_fast, "fast");
}

void fields_of(auto& fields, Is<Bye> auto& bye) {
  reason_field(fields, bye.reason, ByeReason::kVersion);
  printable_field(fields, bye.text, kMaxByeTextBytes, "text");
  if (fields.is_next(FieldType::kNumber, bye.source_silence_ms.has_value()))
    fields.numbers("silence", fields.present(bye.source_silence_ms));
}

void fields_of(auto& fields, Is<OutlineRequest> auto& request) {
  fields.number(request.offset, kMaxOutlineBytes, "offset");
  if (!fields.has_more(1, !request.ranges.empty())) return;

  std::optional<std::uint64_t> end;
  const auto range_fields = [&](auto& range) {
    fields.number(range.offset, kMaxContentBytes, "ranges");
    fields.number(range.bytes, kMaxContentBytes, "ranges");
    fields.check(range.bytes > 0 && end < range.offset, "ranges",
                 "empty, touching or out of order");
    end = range.end();
  };
  fields.list(request.ranges, kMaxOutlineRanges, "ranges", range_fields, 2);
  fields.check(!request.ranges.empty(), "ranges", "none");
}

void fields_of(auto& fields, Is<OutlinePart> auto& part) {
  part_fields(fields, part, kMaxOutlineBytes, kMaxOutlinePartBytes);
}

void fields_of(auto& fields, Is<DetailRequest> auto& request) {
  group_fields(fields, request);
  if (!fields.has_more(1, request.scope != 0)) return;
  fields.numbers("scope", request.scope);
  fields.check(request.scope != 0, "scope", "zero");
}

void fields_of(auto& fields, Is<DetailPart> auto& part) {
  group_fields(fields, part);
  fields.bytes(part.data, kMaxDetailBytes, "data");
}

// The chunk, and then each range as the gap before it and its length, so none can be out of order.
template <typename Fields>
void partial_chunk_field(Fields& fields, auto& partial) {
  std::vector<std::uint32_t> numbers = {partial.chunk};
  std::uint64_t end = 0;
  for (const ByteRange& range : partial.missing) {
    numbers.insert(numbers.end(), {static_cast<std::uint32_t>(range.offset - end), range.bytes});
    end = range.offset + range.bytes;
  }
  fields.list(numbers, 1 + 2 * kMaxRangesOfChunk, "ranges",
              [&](std::uint32_t& number) { fields.numbers("range", number); });
  if constexpr (Fields::kReads) {
    if (numbers.size() % 2 == 0) return fields.check(false, "ranges", "not in pairs");
    partial.chunk = numbers[0];
    for (std::size_t i = 1; i < numbers.size(); i += 2) {
      partial.missing.push_back({static_cast<std::uint32_t>(end + numbers[i]), numbers[i + 1]});
      end += std::uint64_t{numbers[i]} + numbers[i + 1];
    }
    fields.check(partial.chunk < kMaxChunks && end <= kMaxChunkBytes, "range", "past the end");
    fields.check(partial.missing.empty() || are_partial_ranges(partial.missing, kMaxChunkBytes),
                 "ranges", "empty, touching, or all of a chunk");
  }
}

void fields_of(auto& fields, Is<Partial> auto& partial) {
  std::size_t ranges = 0;
  fields.list(partial.chunks, kMaxRangesInPartial, "chunks", [&](auto& chunk) {
    partial_chunk_field(fields, chunk);
    fields.check((ranges += chunk.missing.size()) <= kMaxRangesInPartial, "ranges", "too many");
  });
}

void fields_of(auto& fields, Is<Source> auto& source) {
  fields.id(source.peer, "peer");
  fields.numbers("beat", source.beat, source.age_ms);
}

void fields_of(auto& fields, Is<Proof> auto& proof) {
  chunk_field(fields, proof.chunk);
  fields.id(proof.proof.signer, "signer");
  fields.id(proof.proof.signature, "signature");
}

void fields_of(auto& fields, Is<Wanted> auto& wanted) { set_fields(fields, wanted.chunks); }

void fields_of(auto& fields, Is<Urgency> auto& urgency) {
  fields.number(urgency.priority, Priority::kBackground, "priority");
}

void fields_of(auto&, Is<RepeatsRequest> auto&) {}

// Each run begins with the number of entries since the one before, so none can be out of order.
template <typename Fields>
void fields_of(Fields& fields, Is<Repeats> auto& repeats) {
  fields.flag(repeats.is_known, "known");
  std::uint32_t end = 0;
  const auto run_fields = [&](auto& run) {
    std::uint32_t skipped = run.first - end;
    fields.number(skipped, kMaxEntries - end, "skipped");
    if constexpr (Fields::kReads) run.first = end + skipped;
    fields.number(run.count, kMaxEntries - run.first, "count");
    fields.number(run.distance, run.first, "distance");
    fields.check(run.count > 0 && run.distance > 0, "run", "empty, or its own source");
    end = run.first + run.count;
  };
  fields.list(repeats.runs, repeats.is_known ? kMaxRepeatRuns : 0, "runs", run_fields, 3);
}

void fields_of(auto& fields, Is<Hold> auto& hold) {
  chunks_field(fields, hold.held);
  chunks_field(fields, hold.released);
}

void fields_of(auto&, Is<LeaseRequest> auto&) {}

void fields_of(auto& fields, Is<Lease> auto& lease) {
  fields.numbers("chunk", lease.first, lease.end);
}

void fields_of(auto& fields, Is<Heartbeat> auto& heartbeat) {
  fields.numbers("age", heartbeat.age_ms);
  if (fields.is_next(FieldType::kNumber, heartbeat.room_age_ms.has_value()))
    fields.numbers("room age", fields.present(heartbeat.room_age_ms));
}

void offers_field(auto& fields, auto& offers, std::size_t most) {
  const auto span_fields = [&](auto& span) {
    fields.number(span.entry, kMaxEntries - 1, "entry");
    fields.numbers("block", span.first_block, span.blocks);
    fields.check(span.blocks > 0, "blocks", "none");
  };
  std::size_t spans = 0;
  const auto offer_fields = [&](auto& offer) {
    chunk_field(fields, offer.chunk);
    fields.numbers("tag", offer.tag);
    fields.list(offer.spans, kMaxSpansInMessage - spans, "spans", span_fields, 3);
    fields.check(!offer.spans.empty(), "spans", "none");
    spans += offer.spans.size();
  };
  fields.list(offers, most, "offers", offer_fields, 3);
}

void fields_of(auto& fields, Is<Prefixes> auto& prefixes) {
  offers_field(fields, prefixes.offers, kMaxSpansInMessage);
}

void fields_of(auto& fields, Is<PrefixProbe> auto& probe) {
  offers_field(fields, probe.offers, kMaxProbedPrefixes);
}

void fields_of(auto& fields, Is<PrefixVerdict> auto& verdict) { fields.flag(verdict.pays, "pays"); }

constexpr auto kMessageFields = [](auto& fields, auto& message) { fields_of(fields, message); };

}  // namespace

Bytes encode(const Message& message, Bytes head) {
  return encode_message(message, 1, kMessageFields, std::move(head));
}

Result<Message> decode(ByteView bytes) {
  return decode_message<Message>(bytes, kMaxMessageBytes, "peer message", 1, kMessageFields);
}

}  // namespace p2p::peer
