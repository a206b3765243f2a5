#include <algorithm>

#include "base/canonical_msgpack.h"
#include "base/msgpack_codec.h"
#include "peer/messages.h"

namespace p2p::peer {
namespace {

constexpr std::uint64_t kLastNumber = std::variant_size_v<Message>;

enum : std::uint64_t { kNone = 0, kAll = 1, kBits = 2 };  // forms of a set of chunks

constexpr std::size_t kPortBytes = 2;
constexpr std::size_t kMaxEndpointBytes = 16 + kPortBytes;

Error malformed(std::string_view field, std::string_view problem) {
  return Error{ErrorCode::kMalformed, std::string(field) + ": " + std::string(problem)};
}

// --- writing

void write_chunk_list(MsgpackWriter& writer, const std::vector<ChunkIndex>& chunks) {
  writer.pack_array(static_cast<std::uint32_t>(chunks.size()));
  for (ChunkIndex chunk : chunks) writer.pack(chunk);
}

void write_endpoint(MsgpackWriter& writer, const Endpoint& endpoint) {
  std::uint8_t bytes[kMaxEndpointBytes];
  const ByteView address = endpoint.address.wire_bytes();
  std::copy(address.begin(), address.end(), bytes);
  put_u16(bytes + address.size(), endpoint.port);
  write_bin(writer, ByteView(bytes, address.size() + kPortBytes));
}

// Each writes the array's head with its number of elements, then the number, then its fields.
void write_head(MsgpackWriter& writer, std::uint32_t fields, std::uint64_t number) {
  writer.pack_array(fields + 1);
  writer.pack(number);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Join& join) {
  const std::uint32_t fields = join.extra ? 7 : join.edition != 0 ? 6 : 4 + join.local;
  write_head(writer, fields, number);
  writer.pack(join.version);
  write_bin(writer, join.swarm.view());
  writer.pack(join.port);
  write_str(writer, join.zone);
  if (fields > 4) writer.pack(join.local);
  if (fields > 5) writer.pack(join.edition);
  if (fields > 6) writer.pack(join.extra);
}

void write(MsgpackWriter& writer, std::uint64_t number, const ManifestRequest& request) {
  write_head(writer, 1, number);
  writer.pack(request.offset);
}

void write(MsgpackWriter& writer, std::uint64_t number, const ManifestPart& part) {
  write_head(writer, 3, number);
  writer.pack(part.total_bytes);
  writer.pack(part.offset);
  write_bin(writer, part.data);
}

void write_set(MsgpackWriter& writer, std::uint64_t number, const Bitfield& chunks) {
  const std::uint64_t form = chunks.none() ? kNone : chunks.all() ? kAll : kBits;
  write_head(writer, 3, number);
  writer.pack(chunks.size());
  writer.pack(form);
  write_bin(writer, form == kBits ? chunks.to_wire() : Bytes());
}

void write(MsgpackWriter& writer, std::uint64_t number, const Chunks& chunks) {
  write_set(writer, number, chunks.have);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Wanted& wanted) {
  write_set(writer, number, wanted.chunks);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Urgency& urgency) {
  write_head(writer, 1, number);
  writer.pack(static_cast<std::uint32_t>(urgency.priority));
}

void write(MsgpackWriter& writer, std::uint64_t number, const Have& have) {
  write_head(writer, 2, number);
  write_chunk_list(writer, have.chunks);
  writer.pack(have.load);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Lost& lost) {
  write_head(writer, 1, number);
  write_chunk_list(writer, lost.chunks);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Request& request) {
  write_head(writer, 1, number);
  writer.pack(request.chunk);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Give& give) {
  write_head(writer, 2, number);
  writer.pack(give.chunk);
  writer.pack(give.load);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Cancel& cancel) {
  write_head(writer, 1, number);
  writer.pack(cancel.chunk);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Reject& reject) {
  write_head(writer, 2, number);
  writer.pack(reject.chunk);
  writer.pack(static_cast<std::uint8_t>(reject.reason));
}

void write(MsgpackWriter& writer, std::uint64_t number, const Peers& peers) {
  write_head(writer, 1, number);
  writer.pack_array(static_cast<std::uint32_t>(peers.endpoints.size()));
  for (const Endpoint& endpoint : peers.endpoints) write_endpoint(writer, endpoint);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Bye& bye) {
  write_head(writer, 2, number);
  writer.pack(static_cast<std::uint8_t>(bye.reason));
  write_str(writer, bye.text);
}

void write(MsgpackWriter& writer, std::uint64_t number, const OutlineRequest& request) {
  write_head(writer, 1, number);
  writer.pack(request.offset);
}

void write(MsgpackWriter& writer, std::uint64_t number, const OutlinePart& part) {
  write_head(writer, 3, number);
  writer.pack(part.total_bytes);
  writer.pack(part.offset);
  write_bin(writer, part.data);
}

void write(MsgpackWriter& writer, std::uint64_t number, const DetailRequest& request) {
  write_head(writer, 2, number);
  writer.pack(request.first);
  writer.pack(request.count);
}

void write(MsgpackWriter& writer, std::uint64_t number, const DetailPart& part) {
  write_head(writer, 3, number);
  writer.pack(part.first);
  writer.pack(part.count);
  write_bin(writer, part.data);
}

// Each range by what is left out before it, and its length: so no spelling is out of order.
void write(MsgpackWriter& writer, std::uint64_t number, const Partial& partial) {
  write_head(writer, 1, number);
  writer.pack_array(static_cast<std::uint32_t>(partial.chunks.size()));
  for (const PartialChunk& chunk : partial.chunks) {
    writer.pack_array(static_cast<std::uint32_t>(1 + 2 * chunk.missing.size()));
    writer.pack(chunk.chunk);
    std::uint32_t end = 0;
    for (const ByteRange& range : chunk.missing) {
      writer.pack(range.offset - end);
      writer.pack(range.bytes);
      end = range.offset + range.bytes;
    }
  }
}

void write(MsgpackWriter& writer, std::uint64_t number, const Source& source) {
  write_head(writer, 3, number);
  write_bin(writer, source.peer.view());
  writer.pack(source.beat);
  writer.pack(source.age_ms);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Proof& proof) {
  write_head(writer, 3, number);
  writer.pack(proof.chunk);
  write_bin(writer, proof.proof.signer.view());
  write_bin(writer, proof.proof.signature.view());
}

void write(MsgpackWriter& writer, std::uint64_t number, const RepeatsRequest&) {
  write_head(writer, 0, number);
}

// Each run begins with the number of entries since the one before, so none can be out of order.
void write(MsgpackWriter& writer, std::uint64_t number, const Repeats& repeats) {
  write_head(writer, 2, number);
  writer.pack(repeats.is_known);
  writer.pack_array(static_cast<std::uint32_t>(3 * repeats.runs.size()));
  std::uint32_t end = 0;
  for (const RepeatRun& run : repeats.runs) {
    writer.pack(run.first - end);
    writer.pack(run.count);
    writer.pack(run.distance);
    end = run.first + run.count;
  }
}

void write(MsgpackWriter& writer, std::uint64_t number, const Hold& hold) {
  write_head(writer, 2, number);
  write_chunk_list(writer, hold.held);
  write_chunk_list(writer, hold.released);
}

void write(MsgpackWriter& writer, std::uint64_t number, const LeaseRequest&) {
  write_head(writer, 0, number);
}

void write(MsgpackWriter& writer, std::uint64_t number, const Lease& lease) {
  write_head(writer, 2, number);
  writer.pack(lease.first);
  writer.pack(lease.end);
}

// --- reading

using Fields = std::span<const MsgpackValue>;

template <typename T>
Result<T> read_number(const MsgpackValue& value, std::uint64_t max, std::string_view field) {
  P2P_ASSIGN(const std::uint64_t number, as_uint(value, max, field));
  return static_cast<T>(number);
}

// An index below kMaxChunks; whether the content has that chunk is the swarm's to judge.
Result<ChunkIndex> read_chunk(const MsgpackValue& value) {
  return read_number<ChunkIndex>(value, kMaxChunks - 1, "chunk");
}

Result<ChunkIndex> read_chunk_or_any(const MsgpackValue& value) {
  if (value.type == msgpack::type::POSITIVE_INTEGER && value.via.u64 == kAnyChunk) return kAnyChunk;
  return read_chunk(value);
}

Result<std::vector<ChunkIndex>> read_chunk_list(const MsgpackValue& value) {
  P2P_ASSIGN(const Fields elements, as_array(value, kMaxChunksInHave, "chunks"));
  std::vector<ChunkIndex> chunks;
  chunks.reserve(elements.size());
  for (const MsgpackValue& element : elements) {
    P2P_ASSIGN(const ChunkIndex chunk, read_chunk(element));
    chunks.push_back(chunk);
  }
  return chunks;
}

Result<Endpoint> read_endpoint(const MsgpackValue& value) {
  P2P_ASSIGN(const ByteView bytes, as_bin(value, kMaxEndpointBytes, "endpoint"));
  if (bytes.size() < kPortBytes) return malformed("endpoint", "too short");
  const std::size_t address_bytes = bytes.size() - kPortBytes;
  P2P_ASSIGN(const IpAddress address, IpAddress::from_bytes(bytes.first(address_bytes)));
  if (address.wire_bytes().size() != address_bytes)
    return malformed("endpoint", "an IPv4 address in IPv6 form");
  return Endpoint{address, get_u16(bytes.data() + address_bytes)};
}

Result<Message> read_fields(Fields fields, const Join*) {
  Join join;
  P2P_ASSIGN(join.version, read_number<std::uint32_t>(fields[0], UINT32_MAX, "version"));
  P2P_ASSIGN(const ByteView swarm, as_bin(fields[1], SwarmId::kSize, "swarm"));
  const auto id = SwarmId::from_bytes(swarm);
  if (!id) return malformed("swarm", "not 32 bytes");
  join.swarm = *id;
  P2P_ASSIGN(join.port, read_number<std::uint16_t>(fields[2], UINT16_MAX, "port"));
  P2P_ASSIGN(const std::string_view zone, as_str(fields[3], kMaxZoneBytes, "zone"));
  if (!is_zone(zone)) return malformed("zone", "not printable ASCII without spaces");
  join.zone = std::string(zone);
  join.local =
      fields.size() > 4 && fields[4].type == msgpack::type::BOOLEAN && fields[4].via.boolean;
  if (fields.size() > 5 && fields[5].type == msgpack::type::POSITIVE_INTEGER)
    join.edition = fields[5].via.u64;
  join.extra =
      fields.size() > 6 && fields[6].type == msgpack::type::BOOLEAN && fields[6].via.boolean;
  return Message(std::move(join));
}

Result<Message> read_fields(Fields fields, const ManifestRequest*) {
  ManifestRequest request;
  P2P_ASSIGN(request.offset, read_number<std::uint32_t>(fields[0], kMaxManifestBytes, "offset"));
  return Message(request);
}

// Of something that has at most so many bytes, and at most so many in a part.
template <typename Part>
Result<Message> read_part(Fields fields, std::size_t most, std::size_t most_in_part,
                          std::string_view name) {
  Part part;
  P2P_ASSIGN(part.total_bytes, read_number<std::uint32_t>(fields[0], most, "total"));
  P2P_ASSIGN(part.offset, read_number<std::uint32_t>(fields[1], most, "offset"));
  P2P_ASSIGN(const ByteView data, as_bin(fields[2], most_in_part, "data"));
  if (data.size() > part.total_bytes || part.offset > part.total_bytes - data.size())
    return malformed(name, "past the end");
  part.data.assign(data.begin(), data.end());
  return Message(std::move(part));
}

Result<Message> read_fields(Fields fields, const ManifestPart*) {
  return read_part<ManifestPart>(fields, kMaxManifestBytes, kMaxManifestPartBytes, "manifest part");
}

Result<Bitfield> read_set(Fields fields) {
  P2P_ASSIGN(const auto count, read_number<ChunkIndex>(fields[0], kMaxChunks, "chunk count"));
  P2P_ASSIGN(const std::uint64_t form, as_uint(fields[1], kBits, "form"));
  P2P_ASSIGN(const ByteView bits, as_bin(fields[2], Bitfield::wire_bytes(count), "bits"));
  if (form != kBits) {
    // An empty content has one spelling: none of it.
    if (!bits.empty() || (form == kAll && count == 0)) return malformed("bits", "unexpected");
    return Bitfield(count, form == kAll);
  }
  auto chunks = Bitfield::from_wire(bits, count);
  if (!chunks) return malformed("bits", "wrong length, or spare bits set");
  if (chunks->none() || chunks->all()) return malformed("bits", "has a shorter form");
  return *std::move(chunks);
}

Result<Message> read_fields(Fields fields, const Chunks*) {
  P2P_ASSIGN(Bitfield have, read_set(fields));
  return Message(Chunks{std::move(have)});
}

Result<Message> read_fields(Fields fields, const Wanted*) {
  P2P_ASSIGN(Bitfield chunks, read_set(fields));
  return Message(Wanted{std::move(chunks)});
}

Result<Message> read_fields(Fields fields, const Urgency*) {
  constexpr auto kLast = static_cast<std::uint64_t>(Priority::kBackground);
  P2P_ASSIGN(const std::uint64_t priority, as_uint(fields[0], kLast, "priority"));
  return Message(Urgency{static_cast<Priority>(priority)});
}

Result<Message> read_fields(Fields fields, const Have*) {
  Have have;
  P2P_ASSIGN(have.chunks, read_chunk_list(fields[0]));
  P2P_ASSIGN(have.load, read_number<std::uint32_t>(fields[1], UINT32_MAX, "load"));
  return Message(std::move(have));
}

Result<Message> read_fields(Fields fields, const Lost*) {
  Lost lost;
  P2P_ASSIGN(lost.chunks, read_chunk_list(fields[0]));
  return Message(std::move(lost));
}

Result<Message> read_fields(Fields fields, const Request*) {
  P2P_ASSIGN(const ChunkIndex chunk, read_chunk_or_any(fields[0]));
  return Message(Request{chunk});
}

Result<Message> read_fields(Fields fields, const Give*) {
  Give give;
  P2P_ASSIGN(give.chunk, read_chunk(fields[0]));
  P2P_ASSIGN(give.load, read_number<std::uint32_t>(fields[1], UINT32_MAX, "load"));
  return Message(give);
}

Result<Message> read_fields(Fields fields, const Cancel*) {
  P2P_ASSIGN(const ChunkIndex chunk, read_chunk_or_any(fields[0]));
  return Message(Cancel{chunk});
}

Result<Message> read_fields(Fields fields, const Reject*) {
  P2P_ASSIGN(const ChunkIndex chunk, read_chunk_or_any(fields[0]));
  P2P_ASSIGN(
      const std::uint64_t reason,
      as_uint(fields[1], static_cast<std::uint64_t>(RejectReason::kSourceChanged), "reason"));
  if (reason == 0) return malformed("reason", "unknown");
  return Message(Reject{chunk, static_cast<RejectReason>(reason)});
}

Result<Message> read_fields(Fields fields, const Peers*) {
  P2P_ASSIGN(const Fields elements, as_array(fields[0], kMaxPeersInMessage, "peers"));
  Peers peers;
  peers.endpoints.reserve(elements.size());
  for (const MsgpackValue& element : elements) {
    P2P_ASSIGN(const Endpoint endpoint, read_endpoint(element));
    peers.endpoints.push_back(endpoint);
  }
  return Message(std::move(peers));
}

Result<Message> read_fields(Fields fields, const Bye*) {
  P2P_ASSIGN(const std::uint64_t reason,
             as_uint(fields[0], static_cast<std::uint64_t>(ByeReason::kVersion), "reason"));
  if (reason == 0) return malformed("reason", "unknown");
  P2P_ASSIGN(const std::string_view text, as_str(fields[1], kMaxByeTextBytes, "text"));
  // It is shown to a person: no control characters.
  if (!std::all_of(text.begin(), text.end(), [](char c) { return c >= ' ' && c <= '~'; }))
    return malformed("text", "not printable ASCII");
  return Message(Bye{static_cast<ByeReason>(reason), std::string(text)});
}

Result<Message> read_fields(Fields fields, const OutlineRequest*) {
  OutlineRequest request;
  P2P_ASSIGN(request.offset, read_number<std::uint32_t>(fields[0], kMaxOutlineBytes, "offset"));
  return Message(request);
}

Result<Message> read_fields(Fields fields, const OutlinePart*) {
  return read_part<OutlinePart>(fields, kMaxOutlineBytes, kMaxOutlinePartBytes,
                                "segment index part");
}

// The groups of DetailRequest and DetailPart.
template <typename T>
Status read_groups(Fields fields, T& detail) {
  constexpr std::uint64_t kMostGroups = kMaxOutlineBytes / kGroupRecordBytes;
  P2P_ASSIGN(detail.first, read_number<std::uint32_t>(fields[0], kMostGroups, "first"));
  P2P_ASSIGN(detail.count, read_number<std::uint32_t>(fields[1], kMaxGroupsInDetail, "count"));
  if (detail.count == 0) return malformed("count", "no group");
  return {};
}

Result<Message> read_fields(Fields fields, const DetailRequest*) {
  DetailRequest request;
  P2P_TRY(read_groups(fields, request));
  return Message(request);
}

Result<Message> read_fields(Fields fields, const DetailPart*) {
  DetailPart part;
  P2P_TRY(read_groups(fields, part));
  P2P_ASSIGN(const ByteView data, as_bin(fields[2], kMaxDetailBytes, "data"));
  part.data.assign(data.begin(), data.end());
  return Message(std::move(part));
}

Result<PartialChunk> read_partial_chunk(const MsgpackValue& value) {
  P2P_ASSIGN(const Fields elements, as_array(value, 1 + 2 * kMaxRangesOfChunk, "ranges"));
  if (elements.size() % 2 == 0) return malformed("ranges", "not in pairs");
  PartialChunk partial;
  P2P_ASSIGN(partial.chunk, read_chunk(elements[0]));
  std::uint32_t end = 0;
  for (std::size_t i = 1; i < elements.size(); i += 2) {
    P2P_ASSIGN(const auto skipped,
               read_number<std::uint32_t>(elements[i], kMaxChunkBytes, "left out"));
    P2P_ASSIGN(const auto bytes,
               read_number<std::uint32_t>(elements[i + 1], kMaxChunkBytes, "bytes"));
    partial.missing.push_back({end + skipped, bytes});
    if (end + skipped + bytes > kMaxChunkBytes) return malformed("range", "past the end");
    end += skipped + bytes;
  }
  if (!partial.missing.empty() && !are_partial_ranges(partial.missing, kMaxChunkBytes))
    return malformed("ranges", "empty, touching, or all of a chunk");
  return partial;
}

Result<Message> read_fields(Fields fields, const Partial*) {
  P2P_ASSIGN(const Fields elements, as_array(fields[0], kMaxRangesInPartial, "chunks"));
  Partial partial;
  partial.chunks.reserve(elements.size());
  std::size_t ranges = 0;
  for (const MsgpackValue& element : elements) {
    P2P_ASSIGN(PartialChunk chunk, read_partial_chunk(element));
    ranges += chunk.missing.size();
    if (ranges > kMaxRangesInPartial) return malformed("ranges", "too many");
    partial.chunks.push_back(std::move(chunk));
  }
  return Message(std::move(partial));
}

Result<Message> read_fields(Fields fields, const Source*) {
  P2P_ASSIGN(const ByteView bytes, as_bin(fields[0], PeerId::kSize, "peer"));
  const auto peer = PeerId::from_bytes(bytes);
  if (!peer) return malformed("peer", "not 32 bytes");
  P2P_ASSIGN(const auto beat, read_number<std::uint32_t>(fields[1], UINT32_MAX, "beat"));
  P2P_ASSIGN(const auto age, read_number<std::uint32_t>(fields[2], UINT32_MAX, "age"));
  return Message(Source{*peer, beat, age});
}

Result<Message> read_fields(Fields fields, const Proof*) {
  P2P_ASSIGN(const ChunkIndex chunk, read_chunk(fields[0]));
  P2P_ASSIGN(const ByteView key, as_bin(fields[1], SignerId::kSize, "signer"));
  const auto signer = SignerId::from_bytes(key);
  if (!signer) return malformed("signer", "not 32 bytes");
  P2P_ASSIGN(const ByteView bytes, as_bin(fields[2], Signature::kSize, "signature"));
  const auto signature = Signature::from_bytes(bytes);
  if (!signature) return malformed("signature", "not 64 bytes");
  return Message(Proof{chunk, {*signer, *signature}});
}

Result<Message> read_fields(Fields, const RepeatsRequest*) { return Message(RepeatsRequest{}); }

Result<Message> read_fields(Fields fields, const Repeats*) {
  Repeats repeats;
  P2P_ASSIGN(repeats.is_known, as_bool(fields[0], "known"));
  P2P_ASSIGN(const Fields numbers,
             as_array(fields[1], repeats.is_known ? 3 * kMaxRepeatRuns : 0, "runs"));
  if (numbers.size() % 3 != 0) return malformed("runs", "not in triples");
  std::uint32_t end = 0;
  for (std::size_t i = 0; i < numbers.size(); i += 3) {
    RepeatRun& run = repeats.runs.emplace_back();
    P2P_ASSIGN(run.first, read_number<std::uint32_t>(numbers[i], kMaxEntries - end, "skipped"));
    run.first += end;
    P2P_ASSIGN(run.count,
               read_number<std::uint32_t>(numbers[i + 1], kMaxEntries - run.first, "count"));
    P2P_ASSIGN(run.distance, read_number<std::uint32_t>(numbers[i + 2], run.first, "distance"));
    if (run.count == 0 || run.distance == 0) return malformed("run", "empty, or its own source");
    end = run.first + run.count;
  }
  return Message(std::move(repeats));
}

Result<Message> read_fields(Fields fields, const Hold*) {
  Hold hold;
  P2P_ASSIGN(hold.held, read_chunk_list(fields[0]));
  P2P_ASSIGN(hold.released, read_chunk_list(fields[1]));
  return Message(std::move(hold));
}

Result<Message> read_fields(Fields, const LeaseRequest*) { return Message(LeaseRequest{}); }

Result<Message> read_fields(Fields fields, const Lease*) {
  Lease lease;
  P2P_ASSIGN(lease.first, read_number<ChunkIndex>(fields[0], UINT32_MAX, "first chunk"));
  P2P_ASSIGN(lease.end, read_number<ChunkIndex>(fields[1], UINT32_MAX, "end chunk"));
  return Message(lease);
}

template <typename T>
Result<Message> read_as(Fields elements, std::size_t fields) {
  if (elements.size() < fields + 1) return malformed("message", "too few elements");
  return read_fields(elements.subspan(1, fields), static_cast<const T*>(nullptr));
}

Result<Message> read_message(const MsgpackValue& value) {
  P2P_ASSIGN(const Fields elements, as_array(value, kMaxMessageElements, "message"));
  if (elements.empty()) return malformed("message", "empty");
  P2P_ASSIGN(const std::uint64_t number, as_uint(elements[0], kLastNumber, "message number"));
  switch (number) {
    case 1:
      return read_as<Join>(elements, std::clamp<std::size_t>(elements.size() - 1, 4, 7));
    case 2:
      return read_as<ManifestRequest>(elements, 1);
    case 3:
      return read_as<ManifestPart>(elements, 3);
    case 4:
      return read_as<Chunks>(elements, 3);
    case 5:
      return read_as<Have>(elements, 2);
    case 6:
      return read_as<Lost>(elements, 1);
    case 7:
      return read_as<Request>(elements, 1);
    case 8:
      return read_as<Give>(elements, 2);
    case 9:
      return read_as<Cancel>(elements, 1);
    case 10:
      return read_as<Reject>(elements, 2);
    case 11:
      return read_as<Peers>(elements, 1);
    case 12:
      return read_as<Bye>(elements, 2);
    case 13:
      return read_as<OutlineRequest>(elements, 1);
    case 14:
      return read_as<OutlinePart>(elements, 3);
    case 15:
      return read_as<DetailRequest>(elements, 2);
    case 16:
      return read_as<DetailPart>(elements, 3);
    case 17:
      return read_as<Partial>(elements, 1);
    case 18:
      return read_as<Source>(elements, 3);
    case 19:
      return read_as<Proof>(elements, 3);
    case 20:
      return read_as<Wanted>(elements, 3);
    case 21:
      return read_as<Urgency>(elements, 1);
    case 22:
      return read_as<RepeatsRequest>(elements, 0);
    case 23:
      return read_as<Repeats>(elements, 2);
    case 24:
      return read_as<Hold>(elements, 2);
    case 25:
      return read_as<LeaseRequest>(elements, 0);
    case 26:
      return read_as<Lease>(elements, 2);
    default:
      return malformed("message number", "unknown");
  }
}

// msgpack has several spellings of one value (5 as one byte or as nine); we have one. `known` is
// that of what was understood, which elements of a later version may follow.
Status check_spelling(ByteView bytes, ByteView known) {
  constexpr std::uint8_t kElements = 0x0f;  // in the head of an array of up to kMaxMessageElements
  const bool alike = bytes.size() >= known.size() &&
                     (bytes[0] & ~kElements) == (known[0] & ~kElements) &&
                     std::equal(known.begin() + 1, known.end(), bytes.begin() + 1);
  if (!alike) return malformed("peer message", "not in canonical form");
  CanonicalReader later(bytes.subspan(known.size()));
  later.skip((bytes[0] & kElements) - (known[0] & kElements), "peer message");
  return later.finish("peer message");
}

}  // namespace

Bytes encode(const Message& message, Bytes head) {
  MsgpackBuffer buffer(64);
  MsgpackWriter writer(buffer);
  const std::uint64_t number = message.index() + 1;
  std::visit([&](const auto& value) { write(writer, number, value); }, message);
  return to_bytes(buffer, std::move(head));
}

Result<Message> decode(ByteView bytes) {
  P2P_ASSIGN(const msgpack::object_handle handle,
             read_msgpack(bytes, kMaxMessageBytes, "peer message"));
  P2P_ASSIGN(Message message, read_message(handle.get()));
  P2P_TRY(check_spelling(bytes, encode(message)));
  return message;
}

}  // namespace p2p::peer
