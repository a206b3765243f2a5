// Copies a content out of the agent's store chunk by chunk, and verifies each chunk.
#pragma once

#include <stop_token>

#include "agent/copy_out.h"
#include "base/result.h"
#include "content/bitfield.h"
#include "content/chunk_reader.h"

namespace p2p::agent {

// Reads the files at `job.data`, unless that is empty. A chunk that is missing or damaged there is
// read through the agent, which repairs its entry first. Blocks.
Status copy_chunks(const CopyOut& job, const Bitfield& chunks, ChunkWriter& target,
                   const std::stop_token& stop);

}  // namespace p2p::agent
