#include "content/chunk_proofs.h"

#include <catch2/catch.hpp>

#include "content/blob.h"
#include "crypto/digest.h"
#include "crypto/sha256.h"

using namespace p2p;

namespace {

Digest digest_of(int value) { return chunk_digest(bytes_of(std::to_string(value))); }

ContentId content_of(int value) {
  return blob_id(sha256_of(bytes_of(std::to_string(value))), BlobKind::kOpen);
}

}  // namespace

TEST_CASE("who has read a chunk vouches for it, and for no other") {
  ChunkProofs reader(content_of(1), 3), other(content_of(1), 3);
  reader.vouch(1, digest_of(1));
  const auto proof = reader.proof_of(1);
  REQUIRE(proof.has_value());
  CHECK_FALSE(other.accept(1, digest_of(2), *proof));
  CHECK_FALSE(other.accept(2, digest_of(1), *proof));
  CHECK_FALSE(ChunkProofs(content_of(2), 3).accept(1, digest_of(1), *proof));
  CHECK_FALSE(other.proof_of(1).has_value());
  CHECK(other.accept(1, digest_of(1), *proof));
  CHECK(other.proof_of(1) == proof);  // it is passed on as it came
  CHECK(other.signers() == std::map<SignerId, ChunkIndex>{{proof->signer, 1}});
  CHECK(reader.signers().empty());
}

TEST_CASE("nothing is taken that a refused signer vouches for") {
  ChunkProofs liar(content_of(1), 1);
  liar.vouch(0, digest_of(1));
  const ChunkProof proof = *liar.proof_of(0);
  CHECK_FALSE(ChunkProofs(content_of(1), 1, {proof.signer}).accept(0, digest_of(1), proof));
}

TEST_CASE("proofs come back from the disk as they were, and of no other file") {
  ChunkProofs reader(content_of(1), 2);
  std::vector<Digest> digests = {digest_of(1), digest_of(2)};
  for (ChunkIndex chunk : {0u, 1u}) reader.vouch(chunk, digests[chunk]);
  CHECK(reader.digests() == digests);
  for (ChunkIndex chunk : {0u, 1u}) reader.proof_of(chunk);
  const Bytes bytes = reader.encode();
  const auto read = ChunkProofs::decode(bytes, content_of(1), digests);
  REQUIRE(read.has_value());
  for (ChunkIndex chunk : {0u, 1u}) CHECK((*read)->proof_of(chunk) == reader.proof_of(chunk));
  CHECK_FALSE(ChunkProofs::decode(bytes, content_of(2), digests).has_value());
  digests.pop_back();
  CHECK_FALSE(ChunkProofs::decode(bytes, content_of(1), digests).has_value());
  for (std::size_t at = 0; at < bytes.size(); at += 7) {
    Bytes harmed = bytes;
    harmed[at] ^= 1;
    CHECK_FALSE(ChunkProofs::decode(harmed, content_of(1), reader.digests()).has_value());
  }
}

TEST_CASE("a chunk is signed on demand, also after a resume or a restart") {
  const std::vector<Digest> digests = {digest_of(1), digest_of(2)};
  ChunkProofs reader(content_of(1), 2), resumed(content_of(1), 2);
  for (ChunkIndex chunk : {0u, 1u}) reader.vouch(chunk, digests[chunk]);
  CHECK_FALSE(reader.find(1)->proof.is_signed());
  CHECK_FALSE(resumed.accept(1, digests[1], reader.find(1)->proof));
  CHECK(resumed.restore(1, *reader.find(1)));
  const Bytes bytes = reader.encode();
  CHECK(get_u32(&bytes[4]) == 2);
  const auto restarted = ChunkProofs::decode(bytes, content_of(1), digests);
  REQUIRE(restarted.has_value());
  for (ChunkProofs* const host : {&reader, &resumed, restarted->get()})
    CHECK(ChunkProofs(content_of(1), 2).accept(1, digests[1], *host->proof_of(1)));
  reader.proof_of(0);
  CHECK(get_u32(&reader.encode()[4]) == 1);
}

TEST_CASE("SHA-256 as others have it") {
  // FIPS 180-2, appendix B.1.
  CHECK(sha256_of(bytes_of("abc")).hex() ==
        "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
  const Sha256 empty = sha256_of({});
  CHECK(parse_sha256("sha256:" + empty.hex()) == empty);
  CHECK(parse_sha256(empty.hex()) == empty);
  for (const char* text : {"", "sha256:", "abc", "sha512:00"}) CHECK_FALSE(parse_sha256(text));
  CHECK_FALSE(parse_sha256(empty.hex() + "0"));
  CHECK_FALSE(parse_sha256(std::string(64, 'g')));
}

TEST_CASE("the first hash of a blob's chunk is final") {
  ChunkProofs first(content_of(1), 1), second(content_of(1), 1);
  REQUIRE(first.vouch(0, digest_of(1)));
  REQUIRE(second.vouch(0, digest_of(2)));
  CHECK_FALSE(first.accept(0, digest_of(2), *second.proof_of(0)));
  CHECK_FALSE(first.vouch(0, digest_of(2)));
  CHECK(first.vouch(0, digest_of(1)));
  CHECK(first.digests() == std::vector{digest_of(1)});
}
