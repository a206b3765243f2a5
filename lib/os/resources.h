// The cores and memory that this process may use, and the sizes of pools that follow from them.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>

#include "base/time.h"

namespace p2p {

struct Resources {
  unsigned cores = 1;
  std::uint64_t memory_bytes = 0;
};

// Respects the CPU affinity, which Slurm and cpusets restrict, and the limits of the process's
// cgroups, v1 or v2. `root` has /proc and /sys. A limit that cannot be read does not count.
Resources read_resources(const std::filesystem::path& root);
// As of the first call.
const Resources& own_resources();

// The total time for which the CPUs that this process may use have been idle, or have waited for
// I/O. Nothing if the kernel does not tell.
std::optional<Duration> read_idle_time(const std::filesystem::path& root);

// How many more processes and threads this one may start. Nothing: no such limit is known.
struct SpareTasks {
  std::optional<std::uint64_t> of_user, of_cgroup;
};
SpareTasks read_spare_tasks(const std::filesystem::path& root);

struct PoolSizes {
  unsigned workers = 0;                   // threads for connections; the default of --threads
  unsigned file_writers = 0;              // threads of each worker that create small files
  unsigned checksum_jobs = 0;             // objects of one download that are checked at once
  std::uint64_t window_bytes = 0;         // the most that one fetch has requested from peers
  std::uint64_t origin_buffer_bytes = 0;  // for incomplete chunks from all origins

  // Jobs of one kind on one file system. The checksums leave one to other contents.
  unsigned disk_jobs() const { return checksum_jobs + 1; }

  bool operator==(const PoolSizes&) const = default;
};

PoolSizes pool_sizes(const Resources& resources = own_resources());

}  // namespace p2p
