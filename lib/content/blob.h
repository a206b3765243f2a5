// Blob: a file that is known by its SHA-256 before any peer has it: a layer of an image, a model's
// file, a download. One peer reads it from its origin (an HTTP server), and all others get it from
// each other meanwhile. Its swarm is like that of a content, but for the names below, and for the
// hashes of its chunks: nobody knows them beforehand (content/chunk_proofs.h).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/id.h"
#include "content/manifest.h"
#include "crypto/keys.h"

namespace p2p {

// What its digest is, and whom the origin gives it to. Each kind has swarms of its own: who asks
// for an open blob never learns of a closed one.
enum class BlobKind : std::uint8_t {
  kOpen = 0,    // the SHA-256 of a file that everybody may have
  kClosed = 1,  // the same, for those who show credentials
  // Nobody has told what the file is to be: the digest is url_digest() of where it lies. What the
  // origin gives is right.
  kUrl = 2,
  // The digest is that of a list of objects, each with a digest of its own.
  kListing = 3,
};

// Stands for the content id wherever one is wanted. It is no hash of a manifest.
ContentId blob_id(const Sha256& digest, BlobKind kind);

// Of a file as its origin has it now: when it changes there it has another.
Sha256 url_digest(std::string_view url, std::string_view strong_etag, std::uint64_t bytes);

// Where no cluster key closes it: who knows the digest may join, and no more is needed.
Secret open_blob_key();

// The smallest power of two, within the limits, that makes at most 8,192 chunks. That are more than
// of a content: what has just been read is all that peers have to give each other, and the smaller
// it is the sooner it is passed on. (1,000 peers and an origin on links of 1 Gbit/s, 5 GB, in the
// simulator: 1.27 times the bound with 4 MiB, 1.06 with 1 MiB.)
std::uint32_t blob_chunk_bytes(std::uint64_t total_bytes);
// What all peers make of its length alone: one file, with no
// hashes yet (all zero). Its name is this host's alone.
Manifest blob_manifest(std::uint64_t bytes, const std::string& name = "blob");

}  // namespace p2p
