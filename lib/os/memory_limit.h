// The memory that this process may use.
#pragma once

#include <cstdint>
#include <filesystem>

namespace p2p {

// The least of the machine's memory and the limits of the process's cgroups, v1 or v2. `root` has
// /proc and /sys. A limit that cannot be read does not count.
std::uint64_t memory_limit(const std::filesystem::path& root = "/");

}  // namespace p2p
