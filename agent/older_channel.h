// A command's older versions as one run of bytes, so that the agent can read them over a read
// channel.
#pragma once

#include <memory>
#include <vector>

#include "content/byte_source.h"
#include "storage/old_contents.h"

namespace p2p::agent {

// No read may span two chunks.
std::shared_ptr<ByteSource> join_older(std::vector<OldSource> sources);
std::vector<OldSource> split_older(const std::shared_ptr<ByteSource>& joined,
                                   const std::vector<Layout>& layouts);

}  // namespace p2p::agent
