#include "os/resources.h"

#include <absl/strings/match.h>
#include <sched.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <sstream>
#include <string>
#include <thread>
#include <vector>

#include "base/units.h"

namespace p2p {
namespace {

// Includes the ancestors: their limits apply too, and a container may see its own group at the top.
std::vector<std::filesystem::path> cgroup_folders(const std::filesystem::path& root,
                                                  const std::string& controller) {
  std::vector<std::filesystem::path> folders;
  const std::string wanted = "," + controller + ",";
  std::ifstream groups(root / "proc/self/cgroup");
  for (std::string id, listed, path;
       getline(groups, id, ':') && getline(groups, listed, ':') && getline(groups, path);) {
    if (!listed.empty() && !absl::StrContains("," + listed + ",", wanted)) continue;
    const auto top = root / "sys/fs/cgroup" / (listed.empty() ? "" : controller);
    for (auto group = std::filesystem::path(path).relative_path();; group = group.parent_path()) {
      folders.push_back(top / group);
      if (group.empty()) break;
    }
  }
  return folders;
}

// libuv reads cgroup v2 only from version 1.45 on.
std::uint64_t usable_memory(const std::filesystem::path& root) {
  auto least = static_cast<std::uint64_t>(sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
  for (const auto& group : cgroup_folders(root, "memory"))
    for (const char* name : {"memory.max", "memory.limit_in_bytes"})
      if (std::uint64_t bytes = 0; std::ifstream(group / name) >> bytes)
        least = std::min(least, bytes);
  return least;
}

// The folder /proc/PID/task has two links, and one more for each thread.
std::uint64_t tasks_of_user(const std::filesystem::path& root) {
  std::uint64_t tasks = 0;
  std::error_code failure;
  for (std::filesystem::directory_iterator each(root / "proc", failure), end;
       !failure && each != end; each.increment(failure)) {
    struct stat threads {};
    if (!each->is_symlink(failure) && stat((each->path() / "task").c_str(), &threads) == 0 &&
        threads.st_uid == getuid() && threads.st_nlink > 2)
      tasks += threads.st_nlink - 2;
  }
  return tasks;
}

using CpuSet = std::array<cpu_set_t, 8>;  // for the 8,192 CPUs that a kernel can have

unsigned usable_cores(const std::filesystem::path& root) {
  CpuSet allowed{};
  std::int64_t least = std::max(1U, std::thread::hardware_concurrency());
  if (sched_getaffinity(0, sizeof allowed, allowed.data()) == 0)
    least = CPU_COUNT_S(sizeof allowed, allowed.data());

  for (const auto& group : cgroup_folders(root, "cpu")) {
    std::int64_t quota = 0, period = 0;  // no limit is "max" in v2, and -1 in v1
    if (!(std::ifstream(group / "cpu.max") >> quota >> period)) {
      std::ifstream(group / "cpu.cfs_quota_us") >> quota;
      std::ifstream(group / "cpu.cfs_period_us") >> period;
    }
    if (quota > 0 && period > 0) least = std::min(least, (quota + period - 1) / period);
  }
  return static_cast<unsigned>(least);
}

}  // namespace

Resources read_resources(const std::filesystem::path& root) {
  return {usable_cores(root), usable_memory(root)};
}

const Resources& own_resources() {
  static const Resources resources = read_resources("/");
  return resources;
}

std::optional<Duration> read_idle_time(const std::filesystem::path& root) {
  CpuSet allowed{};
  if (sched_getaffinity(0, sizeof allowed, allowed.data()) != 0) return std::nullopt;

  // proc_stat(5): the sums, and then a line "cpuN user nice system idle iowait ..." for each CPU.
  std::ifstream file(root / "proc/stat");
  std::optional<std::int64_t> ticks;
  for (std::string line; getline(file, line) && line.starts_with("cpu");) {
    if (line.starts_with("cpu ")) continue;
    std::istringstream fields(line.substr(3));
    std::size_t cpu = 0;
    std::int64_t busy = 0, idle = 0, waiting = 0;
    if (fields >> cpu >> busy >> busy >> busy >> idle >> waiting &&
        CPU_ISSET_S(cpu, sizeof allowed, allowed.data()))
      ticks = ticks.value_or(0) + idle + waiting;
  }
  if (!ticks) return std::nullopt;
  return Duration(std::chrono::seconds(1)) / sysconf(_SC_CLK_TCK) * *ticks;
}

SpareTasks read_spare_tasks(const std::filesystem::path& root) {
  SpareTasks spare;
  // The kernel exempts root from this limit.
  if (rlimit limit{};
      getuid() != 0 && getrlimit(RLIMIT_NPROC, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY)
    spare.of_user = limit.rlim_cur - std::min<std::uint64_t>(tasks_of_user(root), limit.rlim_cur);

  for (const auto& group : cgroup_folders(root, "pids")) {
    std::uint64_t most = 0, used = 0;  // no limit is "max"
    if (!(std::ifstream(group / "pids.max") >> most)) continue;
    std::ifstream(group / "pids.current") >> used;
    spare.of_cgroup = std::min(spare.of_cgroup.value_or(most), most - std::min(used, most));
  }
  return spare;
}

PoolSizes pool_sizes(const Resources& resources) {
  // A worker and its disk thread take two cores, and move about 1 GB/s. So these fill 100 Gbit/s.
  constexpr std::uint64_t kMaxWorkers = 16;
  constexpr std::uint64_t kMemoryPerWorker = 128 * kMiB;
  constexpr std::uint64_t kWindowPerWorker = 12 * kMiB, kMinWindow = 48 * kMiB;
  // MD5 runs at about half the speed of a worker.
  constexpr unsigned kChecksumJobsPerWorker = 2, kMinChecksumJobs = 3;
  // Further threads mostly wait for the locks of the file system.
  constexpr unsigned kFileWriters = 8;
  constexpr std::uint64_t kOriginMemoryShare = 8;

  const auto [cores, memory] = resources;
  const auto workers = static_cast<unsigned>(std::clamp<std::uint64_t>(
      std::min<std::uint64_t>(cores / 2, memory / kMemoryPerWorker), 1, kMaxWorkers));
  return {
      .workers = workers,
      .file_writers = std::min(cores, kFileWriters),
      .checksum_jobs = std::max(workers * kChecksumJobsPerWorker, kMinChecksumJobs),
      .window_bytes = std::max(workers * kWindowPerWorker, kMinWindow),
      .origin_buffer_bytes =
          std::clamp<std::uint64_t>(memory / kOriginMemoryShare, 64 * kMiB, 1024 * kMiB),
  };
}

}  // namespace p2p
