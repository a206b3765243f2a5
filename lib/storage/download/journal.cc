#include "storage/download/journal.h"

#include <array>
#include <cstdint>
#include <utility>

#include "absl/strings/str_cat.h"
#include "content/checked_record.h"

namespace p2p {
namespace {

constexpr RecordKind kJournal{"journal", {'p', '2', 'p', 'j'}, 1, "another content"};
constexpr std::size_t kCountBytes = 4;

constexpr RecordKind kRecord{"proof journal record", {'p', '2', 'p', 'b'}, 1, "another file"};

// Offsets in the body, which starts with the chunk index.
constexpr std::size_t kOwnAt = 4;
constexpr std::size_t kDigestAt = kOwnAt + 1;
constexpr std::size_t kSignerAt = kDigestAt + Digest::kSize;
constexpr std::size_t kSignatureAt = kSignerAt + SignerId::kSize;
constexpr std::size_t kBodyBytes = kSignatureAt + Signature::kSize;

off_t offset_of(ChunkIndex chunk) { return static_cast<off_t>(chunk * kProofRecordBytes); }

}  // namespace

Bytes encode_journal(const ContentId& content, const Bitfield& verified) {
  Bytes body(kCountBytes);
  put_u32(body.data(), verified.size());
  const Bytes bits = verified.to_wire();
  body.insert(body.end(), bits.begin(), bits.end());
  return wrap_record(kJournal, content.view(), body);
}

Result<Bitfield> decode_journal(ByteView bytes, const ContentId& content, ChunkIndex chunk_count) {
  P2P_ASSIGN(const ByteView body, unwrap_record(kJournal, content.view(), bytes));
  const std::size_t expected_bytes = kCountBytes + Bitfield::wire_bytes(chunk_count);
  if (body.size() != expected_bytes)
    return malformed_record(
        kJournal, absl::StrCat("its body has ", body.size(), " bytes instead of ", expected_bytes));
  const std::uint32_t count = get_u32(body.data());
  if (count != chunk_count)
    return malformed_record(kJournal,
                            absl::StrCat("it has ", count, " chunks instead of ", chunk_count));
  std::optional<Bitfield> verified = Bitfield::from_wire(body.subspan(kCountBytes), chunk_count);
  if (!verified) return malformed_record(kJournal, "it lists chunks that do not exist");
  return *std::move(verified);
}

Bytes encode_proof_record(const ContentId& content, ChunkIndex chunk, const ProvenChunk& proven) {
  Bytes body(kDigestAt);
  put_u32(body.data(), chunk);
  body[kOwnAt] = proven.is_own ? 1 : 0;
  for (const ByteView field :
       {proven.digest.view(), proven.proof.signer.view(), proven.proof.signature.view()})
    body.insert(body.end(), field.begin(), field.end());
  return wrap_record(kRecord, content.view(), body);
}

Result<ProvenChunk> decode_proof_record(ByteView bytes, const ContentId& content,
                                        ChunkIndex chunk) {
  P2P_ASSIGN(const ByteView body, unwrap_record(kRecord, content.view(), bytes));
  if (body.size() != kBodyBytes) return malformed_record(kRecord, "it has the wrong length");
  if (get_u32(body.data()) != chunk) return malformed_record(kRecord, "it is for another chunk");
  if (body[kOwnAt] > 1) return malformed_record(kRecord, "it has an unknown flag");
  return ProvenChunk{*Digest::from_bytes(body.subspan(kDigestAt, Digest::kSize)),
                     {*SignerId::from_bytes(body.subspan(kSignerAt, SignerId::kSize)),
                      *Signature::from_bytes(body.subspan(kSignatureAt))},
                     body[kOwnAt] == 1};
}

ProofJournal::ProofJournal(Fd file, std::filesystem::path shown, const ContentId& content)
    : file_(std::move(file)), shown_(std::move(shown)), content_(content) {}

std::optional<ProvenChunk> ProofJournal::read(ChunkIndex chunk) const {
  std::array<std::uint8_t, kProofRecordBytes> bytes{};
  if (try_read_all(file_.get(), bytes.data(), bytes.size(), offset_of(chunk)) != 0)
    return std::nullopt;
  const auto proven = decode_proof_record(bytes, content_, chunk);
  return proven ? std::optional(*proven) : std::nullopt;
}

Status ProofJournal::write(ChunkIndex chunk, const ProvenChunk& proven) const {
  const Bytes bytes = encode_proof_record(content_, chunk, proven);
  return write_all(file_.get(), bytes.data(), bytes.size(), offset_of(chunk), shown_);
}

Status ProofJournal::erase(const Bitfield& chunks) const {
  const std::array<std::uint8_t, kProofRecordBytes> zeros{};
  for (ChunkIndex i = chunks.next_set(0); i < chunks.size(); i = chunks.next_set(i + 1))
    P2P_TRY(write_all(file_.get(), zeros.data(), zeros.size(), offset_of(i), shown_));
  return {};
}

Status ProofJournal::sync() const { return sync_fd(file_.get(), shown_); }

}  // namespace p2p
