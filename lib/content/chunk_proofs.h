// ChunkProofs: how the chunks of a blob are known to be right before anybody has all of it. The
// peer that reads a chunk from the origin signs its hash, and the signature goes with the chunk
// from host to host. So a host that changes a chunk is found out at the next one, and only who
// signs can lie: until the whole file is held against its SHA-256, which tells.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <vector>

#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "content/layout.h"
#include "crypto/signature.h"

namespace p2p {

struct ChunkProof {
  SignerId signer;
  Signature signature;
  bool operator==(const ChunkProof&) const = default;
  bool is_signed() const { return signer != SignerId(); }
};

struct ProvenChunk {
  Digest digest;
  ChunkProof proof;
  bool is_own = false;  // this host read it from the origin, in this run or an earlier one
  bool operator==(const ProvenChunk&) const = default;
};

// Those who signed what was not so.
using RefusedSigners = std::set<SignerId>;

class ChunkProofs {
 public:
  ChunkProofs(const ContentId& content, ChunkIndex chunks, RefusedSigners refused = {});

  // This host has read the chunk from the origin, and vouches for it. The signature costs as much
  // as the hash, so it is left to proof_of(). The first hash of a chunk is final, since its bytes
  // may have been handed out. So this and accept() return false for a different one, and the caller
  // must not store the chunk.
  bool vouch(ChunkIndex chunk, const Digest& digest);
  // A chunk with this hash has come in with this proof. False: the signer vouches for another, or
  // is refused.
  bool accept(ChunkIndex chunk, const Digest& digest, const ChunkProof& proof);
  // Like accept(), for a chunk that an earlier run stored. Its signer may be a refused one.
  bool restore(ChunkIndex chunk, const ProvenChunk& proven);
  // Like restore(), for a proof that was checked already.
  bool keep(ChunkIndex chunk, const ProvenChunk& proven);
  // Of a chunk that is here.
  std::optional<ProvenChunk> find(ChunkIndex chunk) const;
  // The same for a peer, so it is signed.
  std::optional<ChunkProof> proof_of(ChunkIndex chunk);

  // Of a blob that is whole: the hashes of its chunks.
  std::vector<Digest> digests() const;
  // How many chunks each has vouched for, but this host.
  std::map<SignerId, ChunkIndex> signers() const;

  // For the disk, of a blob that is whole. Errors: kMalformed.
  Bytes encode() const;
  static Result<std::shared_ptr<ChunkProofs>> decode(ByteView bytes, const ContentId& content,
                                                     const std::vector<Digest>& digests);

 private:
  Digest signed_text(ChunkIndex chunk, const Digest& digest) const;
  ChunkProof sign(ChunkIndex chunk, const Digest& digest) const;

  const ContentId content_;
  const RefusedSigners refused_;
  const Signer own_ = Signer::random();
  mutable std::mutex mutex_;
  std::vector<std::optional<ProvenChunk>> known_;  // guarded by mutex_
};

}  // namespace p2p
