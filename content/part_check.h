// What of a part can be checked where it lies. A chunk that the part has whole is checked by its
// hash. One that also holds files that were not fetched cannot be: the record of a part
// (storage/part_record.h) has a hash of what each fetch has in such chunks, its ends.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "content/chunk_reader.h"
#include "content/part.h"
#include "crypto/digest.h"

namespace p2p {

// The chunks that hold anything else.
Bitfield chunks_of_others(const Manifest& manifest, const Part& part);
// The chunks that hold nothing but the part.
Bitfield whole_chunks(const Manifest& manifest, const Part& part);
// Of the bytes of the part that are in other chunks, one after another.
Result<Digest> hash_ends(const Manifest& manifest, const Part& part, const ChunkReader& reader);
// The files that have such bytes.
std::vector<std::string> files_with_ends(const Manifest& manifest, const Part& part);

}  // namespace p2p
