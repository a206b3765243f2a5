#include "os/memory_limit.h"

#include <catch2/catch.hpp>
#include <fstream>

#include "tests/support/temp_folder.h"

using namespace p2p;

TEST_CASE("the memory limit is the least of the process's cgroups and their ancestors") {
  const test::TempFolder root;
  const auto limit_with = [&](const std::filesystem::path& path, const char* text) {
    create_directories(root.path() / path.parent_path());
    std::ofstream(root.path() / path) << text;
    return memory_limit(root.path());
  };
  const std::uint64_t machine = memory_limit(root.path());
  CHECK(machine > 100'000'000);
  CHECK(limit_with("proc/self/cgroup", "5:cpu:/other\n4:memory:/pod\n0::/slice/a:b\n") == machine);
  CHECK(limit_with("sys/fs/cgroup/other/memory.max", "1\n") == machine);
  CHECK(limit_with("sys/fs/cgroup/slice/a:b/memory.max", "max\n") == machine);
  CHECK(limit_with("sys/fs/cgroup/slice/a:b/memory.max", "9000\n") == 9000);
  CHECK(limit_with("sys/fs/cgroup/slice/memory.max", "8000\n") == 8000);
  CHECK(limit_with("sys/fs/cgroup/memory/memory.limit_in_bytes", "7000\n") == 7000);
}
