// Resuming a blob from its proof journal.
#include <catch2/catch.hpp>

#include "content/blob.h"
#include "storage/download/journal.h"
#include "tests/storage/disk_support.h"
#include "tests/support/failing_syncs.h"

using namespace p2p;
using namespace p2p::test;

namespace {

struct PartialBlob {
  static constexpr ChunkIndex kChunks = 6;
  const TempFolder temp;
  const std::string text = random_text(kChunks * kMinChunkBytes - 100, 1);
  const std::shared_ptr<const Manifest> manifest =
      std::make_shared<const Manifest>(blob_manifest(text.size()));
  const ContentId id = blob_id({}, BlobKind::kOpen);
  const fs::path journal = partial_of(temp / "out") / "journal";
  const fs::path data = partial_of(temp / "out") / "data";
  std::shared_ptr<ChunkProofs> proofs;
  std::unique_ptr<Store> store;

  PartialBlob() {
    init_crypto();
    reopen();
  }
  Bitfield reopen(RefusedSigners refused = {}) {
    store.reset();
    proofs = std::make_shared<ChunkProofs>(id, kChunks, std::move(refused));
    auto opened = Store::open(manifest, id, temp / "out", {.proofs = proofs});
    REQUIRE(opened.has_value());
    store = std::move(*opened);
    return store->resumed();
  }
  ByteView chunk(ChunkIndex i) const {
    const Layout layout = manifest->layout();
    return bytes_of(text).subspan(layout.offset_of(i), layout.length_of(i));
  }
  void read_from_origin(ChunkIndex i) const {
    proofs->vouch(i, chunk_digest(chunk(i)));
    succeed(store->write_chunk(i, chunk(i)));
  }
};

}  // namespace

TEST_CASE("a proof record round-trips, and is refused after any change") {
  Random random(1);
  for (std::size_t at = 0; at < kProofRecordBytes; ++at) {
    const auto fill = [&](auto& field) {
      for (std::uint8_t& byte : field.bytes) byte = static_cast<std::uint8_t>(random.next());
    };
    ContentId id;
    ProvenChunk proven;
    fill(id);
    fill(proven.digest);
    fill(proven.proof.signer);
    fill(proven.proof.signature);
    proven.is_own = random.chance(0.5);
    const auto chunk = static_cast<ChunkIndex>(random.below(kMaxChunks));
    Bytes record = encode_proof_record(id, chunk, proven);
    REQUIRE(record.size() == kProofRecordBytes);
    const auto decoded = decode_proof_record(record, id, chunk);
    CHECK((decoded && *decoded == proven));
    CHECK_FALSE(decode_proof_record(record, id, chunk + 1));
    CHECK_FALSE(decode_proof_record(record, {}, chunk));
    CHECK_FALSE(decode_proof_record(ByteView(record).first(at), id, chunk));
    record[at] ^= static_cast<std::uint8_t>(1 + random.below(255));
    CHECK_FALSE(decode_proof_record(record, id, chunk));
  }
}

TEST_CASE_METHOD(PartialBlob, "a blob resumes exactly the chunks with intact record and data") {
  Random random(2);
  for (int round = 0; round < 50; ++round) {
    for (ChunkIndex i = 0; i < kChunks; ++i)
      if (!store->resumed().test(i)) read_from_origin(i);
    if (random.chance(0.2)) succeed(store->checkpoint(Bitfield(kChunks, true)));
    Bitfield intact(kChunks, true);
    const auto damage = [&](const fs::path& path, std::size_t bytes_per_chunk) {
      std::string bytes = read_file(path);
      const std::size_t at = random.below(bytes.size());
      auto hit = static_cast<ChunkIndex>(at / bytes_per_chunk);
      bytes[at] ^= 1;
      intact.reset(hit);
      if (random.chance(0.3)) {
        bytes.resize(at);
        for (; hit < kChunks; ++hit) intact.reset(hit);
      }
      write_file(path, bytes);
    };
    if (random.chance(0.7)) damage(journal, kProofRecordBytes);
    if (random.chance(0.7)) damage(data, kMinChunkBytes);
    REQUIRE(reopen() == intact);
    for (ChunkIndex i = 0; i < kChunks; ++i) CHECK(proofs->find(i).has_value() == intact.test(i));
  }
}

TEST_CASE_METHOD(PartialBlob, "a resumed blob blames only peers, and skips forgotten chunks") {
  read_from_origin(0);
  ChunkProofs peer(id, kChunks);
  peer.vouch(1, chunk_digest(chunk(1)));
  const ChunkProof proof = *peer.proof_of(1);
  REQUIRE(proofs->accept(1, chunk_digest(chunk(1)), proof));
  succeed(store->write_chunk(1, chunk(1)));

  CHECK(reopen().count() == 2);
  CHECK(proofs->signers() == std::map<SignerId, ChunkIndex>{{proof.signer, 1}});
  CHECK(peer.accept(0, chunk_digest(chunk(0)), *proofs->proof_of(0)));

  CHECK(reopen({proof.signer}).count() == 2);
  Bitfield wrong(kChunks);
  wrong.set(1);
  succeed(store->forget(wrong));
  CHECK(reopen({proof.signer}).count() == 1);
  CHECK(proofs->signers().empty());
  CHECK_FALSE(proofs->accept(1, chunk_digest(chunk(1)), proof));
}

TEST_CASE_METHOD(PartialBlob, "a blob's journal and a bitfield journal are never confused") {
  read_from_origin(0);
  succeed(store->checkpoint(Bitfield(kChunks, true)));
  CHECK_FALSE(decode_journal(bytes_of(read_file(journal)), id, kChunks));
  write_file(journal, text_of(encode_journal(id, Bitfield(kChunks, true))));
  CHECK(reopen().none());
  read_from_origin(0);
  CHECK(reopen().count() == 1);
}

TEST_CASE_METHOD(PartialBlob, "a blob starts over once after a failed sync") {
  read_from_origin(0);
  {
    const FailingSyncs failing;
    CHECK_FALSE(store->checkpoint(Bitfield(kChunks)));
  }
  CHECK(reopen().none());
  read_from_origin(0);
  CHECK(reopen().count() == 1);
}

TEST_CASE_METHOD(PartialBlob, "a blob does not resume evicted chunks") {
  read_from_origin(0);
  const Bitfield first = reopen();
  read_from_origin(1);
  reopen();
  succeed(store->evict(first));
  CHECK(reopen().count() == 1);
  CHECK(store->resumed().test(1));
}
