// An archive has the bytes of a file once for each of its names. These find the repetitions, so
// that the file is read, written and counted only once.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <vector>

#include "content/bitfield.h"
#include "content/manifest.h"

namespace p2p {

// By the entry of a further name: the entry whose file stands for it, which is not itself a key.
using HardLinks = std::map<std::size_t, std::size_t>;

// `first_name` returns the entry itself for a file that has no other name that counts.
HardLinks hard_links_of(const Manifest& manifest,
                        const std::function<std::size_t(std::size_t entry)>& first_name);
// All those of an archive. Empty for another content.
HardLinks hard_links_of(const Manifest& manifest);

// For each chunk that lies in further names: the chunk with the same bytes, if it is cut the same
// way. That one is not itself a key.
using TwinChunks = std::map<ChunkIndex, ChunkIndex>;
TwinChunks twin_chunks(const Manifest& manifest, const HardLinks& links);

// Removes the twins from `unhashed`. Their hashes are to be copied, once the others are hashed.
TwinChunks take_twins(Bitfield& unhashed, TwinChunks twins);

// The bytes of these chunks that lie in further names.
std::uint64_t linked_bytes(const Manifest& manifest, const HardLinks& links,
                           const Bitfield& chunks);

}  // namespace p2p
