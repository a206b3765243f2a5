// ProofJournal: the digest and proof of each stored chunk of an unfinished blob, whose manifest has
// no chunk hashes to resume by.
//
// The file is an array of fixed-size checked records, indexed by chunk (docs/formats.md). A record
// does not promise that its chunk is on disk: the reader hashes the data. So records and data may
// reach the disk in any order, and a torn record costs only its own chunk.
#pragma once

#include <cstddef>
#include <filesystem>
#include <optional>

#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "content/chunk_proofs.h"
#include "os/rooted.h"

namespace p2p {

inline constexpr std::size_t kProofRecordBytes = 205;

Bytes encode_proof_record(const ContentId& content, ChunkIndex chunk, const ProvenChunk& proven);
// Errors: kMalformed for anything but an intact record of this content and chunk.
Result<ProvenChunk> decode_proof_record(ByteView bytes, const ContentId& content, ChunkIndex chunk);

// Thread-safe.
class ProofJournal {
 public:
  // `file` is open for reading and writing; `shown` is its name in errors.
  ProofJournal(Fd file, std::filesystem::path shown, const ContentId& content);

  // Empty if the record is missing, damaged or unreadable.
  std::optional<ProvenChunk> read(ChunkIndex chunk) const;
  Status write(ChunkIndex chunk, const ProvenChunk& proven) const;
  Status sync() const;

 private:
  Fd file_;
  std::filesystem::path shown_;
  ContentId content_;
};

}  // namespace p2p
