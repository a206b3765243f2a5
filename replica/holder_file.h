// The file in an agent's store that keeps its replica requests across restarts.
#pragma once

#include <vector>

#include "replica/holder.h"

namespace p2p::replica {

inline constexpr char kHolderFileName[] = "replicas";
inline constexpr std::uint64_t kMaxHolderFileBytes = std::uint64_t{2} << 30;

Bytes encode_holder_file(const std::vector<StoredRequest>& stored);
Result<std::vector<StoredRequest>> decode_holder_file(ByteView bytes);  // errors: kMalformed

}  // namespace p2p::replica
