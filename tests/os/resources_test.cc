#include "os/resources.h"

#include <sched.h>

#include <catch2/catch.hpp>
#include <fstream>
#include <thread>

#include "tests/support/temp_folder.h"

using namespace p2p;

TEST_CASE("the memory limit is the least of the process's cgroups and their ancestors") {
  const test::TempFolder root;
  const auto limit_with = [&](const std::filesystem::path& path, const char* text) {
    create_directories(root.path() / path.parent_path());
    std::ofstream(root.path() / path) << text;
    return read_resources(root.path()).memory_bytes;
  };
  const std::uint64_t machine = read_resources(root.path()).memory_bytes;
  CHECK(machine > 100'000'000);
  CHECK(limit_with("proc/self/cgroup", "5:cpu:/other\n4:memory:/pod\n0::/slice/a:b\n") == machine);
  CHECK(limit_with("sys/fs/cgroup/other/memory.max", "1\n") == machine);
  CHECK(limit_with("sys/fs/cgroup/slice/a:b/memory.max", "max\n") == machine);
  CHECK(limit_with("sys/fs/cgroup/slice/a:b/memory.max", "9000\n") == 9000);
  CHECK(limit_with("sys/fs/cgroup/slice/memory.max", "8000\n") == 8000);
  CHECK(limit_with("sys/fs/cgroup/memory/memory.limit_in_bytes", "7000\n") == 7000);
}

TEST_CASE("a cgroup's quota and the affinity limit the cores") {
  const test::TempFolder root;
  const auto cores_with = [&](const std::filesystem::path& path, const char* text) {
    create_directories(root.path() / path.parent_path());
    std::ofstream(root.path() / path) << text;
    return read_resources(root.path()).cores;
  };
  const unsigned all = cores_with("proc/self/cgroup", "5:cpuset:/a\n4:cpu,cpuacct:/pod\n0::/job\n");

  unsigned pinned = 0;
  std::thread([&] {
    cpu_set_t one{};
    CPU_SET(static_cast<unsigned>(sched_getcpu()), &one);
    if (sched_setaffinity(0, sizeof one, &one) == 0) pinned = read_resources(root.path()).cores;
  }).join();
  CHECK(pinned == 1);

  CHECK(cores_with("sys/fs/cgroup/job/cpu.max", "50000 100000\n") == 1);
  CHECK(cores_with("sys/fs/cgroup/job/cpu.max", "150000 100000\n") == std::min(all, 2U));
  CHECK(cores_with("sys/fs/cgroup/job/cpu.max", "max 100000\n") == all);
  CHECK(cores_with("sys/fs/cgroup/cpu/pod/cpu.cfs_period_us", "100000\n") == all);
  CHECK(cores_with("sys/fs/cgroup/cpu/pod/cpu.cfs_quota_us", "-1\n") == all);
  CHECK(cores_with("sys/fs/cgroup/cpu/pod/cpu.cfs_quota_us", "100000\n") == 1);
}

TEST_CASE("the idle time is that of the CPUs that this process may use") {
  const test::TempFolder root;
  CHECK_FALSE(read_idle_time(root.path()));
  create_directories(root.path() / "proc");
  std::ofstream(root.path() / "proc/stat")
      << "cpu  9 9 9 900000 900000 9\ncpu" << sched_getcpu() << " 1 2 3 " << sysconf(_SC_CLK_TCK)
      << " " << 2 * sysconf(_SC_CLK_TCK) << " 6 7\ncpu8191 1 2 3 400000 5 6 7\nintr 5\n";
  CHECK(read_idle_time(root.path()) == std::chrono::seconds(3));
  CHECK(read_idle_time("/") > Duration::zero());
}

TEST_CASE("pools grow with the cores, as far as the memory allows") {
  constexpr std::uint64_t kM = 1 << 20, kG = 1 << 30;
  CHECK(pool_sizes({1, 64 * kM}) == PoolSizes{1, 1, 3, 48 * kM, 64 * kM});
  CHECK(pool_sizes({2, 2 * kG}) == PoolSizes{1, 2, 3, 48 * kM, 256 * kM});
  CHECK(pool_sizes({16, 64 * kG}) == PoolSizes{8, 8, 16, 96 * kM, kG});
  CHECK(pool_sizes({128, 1024 * kG}) == PoolSizes{16, 8, 32, 192 * kM, kG});
  CHECK(pool_sizes({128, 512 * kM}) == PoolSizes{4, 8, 8, 48 * kM, 64 * kM});
}
