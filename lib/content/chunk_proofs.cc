#include "content/chunk_proofs.h"

#include <utility>

#include "base/check.h"
#include "base/transformed.h"
#include "content/checked_record.h"
#include "crypto/digest.h"

namespace p2p {
namespace {

constexpr RecordKind kProofRecord{
    "chunk signature record", {'p', '2', 'p', 's'}, 1, "another file"};
// The same, if any proof is all zeros.
constexpr RecordKind kUnsignedProofRecord{kProofRecord.name, kProofRecord.magic, 2,
                                          kProofRecord.of_another};
constexpr std::size_t kProofBytes = SignerId::kSize + Signature::kSize;

}  // namespace

ChunkProofs::ChunkProofs(const ContentId& content, ChunkIndex chunks, RefusedSigners refused)
    : content_(content), refused_(std::move(refused)), known_(chunks) {}

Digest ChunkProofs::signed_text(ChunkIndex chunk, const Digest& digest) const {
  Hasher hasher = Hasher::derive("p2p 1 chunk of a blob");
  return hasher.update(content_.view()).update_number(chunk).update(digest.view()).finish();
}

ChunkProof ChunkProofs::sign(ChunkIndex chunk, const Digest& digest) const {
  return {own_.id(), own_.sign(signed_text(chunk, digest).view())};
}

bool ChunkProofs::vouch(ChunkIndex chunk, const Digest& digest) {
  std::lock_guard lock(mutex_);
  if (known_[chunk] && known_[chunk]->digest != digest) return false;
  known_[chunk] = ProvenChunk{digest, {}, true};
  return true;
}

bool ChunkProofs::accept(ChunkIndex chunk, const Digest& digest, const ChunkProof& proof) {
  return !refused_.contains(proof.signer) &&
         restore(chunk, {digest, proof, proof.signer == own_.id()});
}

bool ChunkProofs::restore(ChunkIndex chunk, const ProvenChunk& proven) {
  const ChunkProof& proof = proven.proof;
  return ((proven.is_own && proof == ChunkProof()) ||
          is_signed_by(proof.signer, signed_text(chunk, proven.digest).view(), proof.signature)) &&
         keep(chunk, proven);
}

bool ChunkProofs::keep(ChunkIndex chunk, const ProvenChunk& proven) {
  std::lock_guard lock(mutex_);
  if (!known_[chunk]) known_[chunk] = proven;
  return known_[chunk]->digest == proven.digest;
}

std::optional<ProvenChunk> ChunkProofs::find(ChunkIndex chunk) const {
  std::lock_guard lock(mutex_);
  return known_[chunk];
}

std::optional<ChunkProof> ChunkProofs::proof_of(ChunkIndex chunk) {
  const std::optional<ProvenChunk> proven = find(chunk);
  if (!proven) return std::nullopt;
  if (proven->proof.is_signed()) return proven->proof;
  const ChunkProof proof = sign(chunk, proven->digest);
  std::lock_guard lock(mutex_);
  return known_[chunk]->proof = proof;
}

std::vector<Digest> ChunkProofs::digests() const {
  std::lock_guard lock(mutex_);
  return transformed(known_, [](const auto& known) {
    P2P_CHECK(known);
    return known->digest;
  });
}

std::map<SignerId, ChunkIndex> ChunkProofs::signers() const {
  std::lock_guard lock(mutex_);
  std::map<SignerId, ChunkIndex> signers;
  for (const auto& known : known_)
    if (known && !known->is_own) ++signers[known->proof.signer];
  return signers;
}

Bytes ChunkProofs::encode() const {
  std::lock_guard lock(mutex_);
  Bytes body;
  bool is_signed = true;
  body.reserve(known_.size() * kProofBytes);
  for (const auto& known : known_) {
    P2P_CHECK(known);
    is_signed &= known->proof.is_signed();
    const ByteView signer = known->proof.signer.view(), signature = known->proof.signature.view();
    body.insert(body.end(), signer.begin(), signer.end());
    body.insert(body.end(), signature.begin(), signature.end());
  }
  return wrap_record(is_signed ? kProofRecord : kUnsignedProofRecord, content_.view(), body);
}

Result<std::shared_ptr<ChunkProofs>> ChunkProofs::decode(ByteView bytes, const ContentId& content,
                                                         const std::vector<Digest>& digests) {
  const Result<ByteView> later = unwrap_record(kUnsignedProofRecord, content.view(), bytes);
  P2P_ASSIGN(const ByteView body,
             later ? later : unwrap_record(kProofRecord, content.view(), bytes));
  if (body.size() != digests.size() * kProofBytes)
    return malformed_record(kProofRecord, "wrong number of chunks");
  auto proofs = std::make_shared<ChunkProofs>(content, static_cast<ChunkIndex>(digests.size()));
  for (std::size_t chunk = 0; chunk < digests.size(); ++chunk) {
    const ByteView proof = body.subspan(chunk * kProofBytes, kProofBytes);
    proofs->known_[chunk] = ProvenChunk{digests[chunk],
                                        {*SignerId::from_bytes(proof.first(SignerId::kSize)),
                                         *Signature::from_bytes(proof.subspan(SignerId::kSize))}};
  }
  return proofs;
}

}  // namespace p2p
