// The journals from which an unfinished download resumes.
#pragma once

#include <cstddef>
#include <filesystem>
#include <optional>

#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "content/bitfield.h"
#include "content/chunk_proofs.h"
#include "os/rooted.h"

namespace p2p {

// The journal of a content says which chunks of an unfinished download are verified and synced. One
// checksummed record, replaced whole (temporary file, sync, rename, sync of the folder), and only
// after the data it speaks of is on disk.
//
// A checked record (content/checked_record.h) "p2pj" of a content id. Its body: u32 chunk count,
// bitfield.
Bytes encode_journal(const ContentId& content, const Bitfield& verified);
// Errors: kMalformed for anything that is not a whole, unharmed journal of this content and size.
Result<Bitfield> decode_journal(ByteView bytes, const ContentId& content, ChunkIndex chunk_count);

// The journal of a blob has the digest and proof of each stored chunk, since its manifest has
// no chunk hashes to resume by.
//
// The file is an array of fixed-size checked records, indexed by chunk (docs/formats.md). A record
// does not promise that its chunk is on disk: the reader hashes the data. So records and data may
// reach the disk in any order, and a torn record costs only its own chunk.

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
  Status erase(const Bitfield& chunks) const;
  Status sync() const;

 private:
  Fd file_;
  std::filesystem::path shown_;
  ContentId content_;
};

}  // namespace p2p
