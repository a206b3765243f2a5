#include "images/setup/runtime_setup.h"

#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/random.h"
#include "tests/images/setup/runtime_host.h"

using namespace p2p;
using namespace p2p::images::setup;
using namespace p2p::images::setup::test;

namespace {

const RuntimeStatus* status_of(const std::vector<RuntimeStatus>& all, Runtime runtime) {
  for (const RuntimeStatus& status : all)
    if (status.runtime == runtime) return &status;
  return nullptr;
}

}  // namespace

TEST_CASE("runtimes are found by what is installed, running or configured") {
  RuntimeHost host;
  CHECK(find_runtimes(host.root.path()).empty());
  host.write("/etc/docker/key.json", "");
  host.write("/usr/local/bin/crio", "");
  host.write("/etc/containerd/config.toml", "");
  host.write("/run/containerd/containerd.sock", "");
  const auto found = find_runtimes(host.root.path());
  REQUIRE(found.size() == 3);
  CHECK(found[0].trace == host.place("/run/containerd/containerd.sock"));
  CHECK(found[1].trace == host.place("/usr/local/bin/crio"));
  CHECK(found[2].trace == host.place("/etc/docker"));
}

TEST_CASE("registries are named as the agent takes them, and nothing else is a folder's name") {
  const auto setup = parse_mirror_setup(
      "127.0.0.1:7949", {"docker.io", "a.example:5000=http://127.0.0.1:5000", "docker.io"});
  REQUIRE(setup.has_value());
  CHECK(setup->registries == std::vector<std::string>{"docker.io", "a.example:5000"});
  for (const char* name : {"", "..", "a/b", "_default", "https://a", "a b", "a\n"})
    CHECK_FALSE(parse_mirror_setup("127.0.0.1:7949", {name}).has_value());
  CHECK(parse_mirror_setup("127.0.0.1:7949", {std::string(260, 'a')}).has_value());
  CHECK_FALSE(parse_mirror_setup("127.0.0.1:7949", {std::string(261, 'a')}).has_value());
  for (const char* mirror : {"", "127.0.0.1", "http://127.0.0.1:1", "0.0.0.0:7949", "127.0.0.1:0"})
    CHECK_FALSE(parse_mirror_setup(mirror, {"docker.io"}).has_value());
}

TEST_CASE("a status says whether a runtime asks the mirror, and what is in the way") {
  RuntimeHost host;
  host.write("/usr/bin/containerd", "");
  const auto containerd = [&] {
    const auto all = runtime_status(host.root.path(), host.setup);
    REQUIRE(all.size() == 1);
    return all[0];
  };
  CHECK_FALSE(containerd().is_set_up);
  CHECK(contains(containerd().sentence, "not set up"));
  host.change(Runtime::kContainerd);
  CHECK(containerd().is_set_up);
  CHECK(containerd().sentence == "uses the mirror at 127.0.0.1:7949");

  // It started 100 s after the system, which was long before the files were written.
  const std::string start = std::to_string(100 * sysconf(_SC_CLK_TCK));
  host.write("/proc/stat", "cpu 1 2\nbtime 1000000000\n");
  host.write("/proc/17/stat",
             "17 (containerd) S"
             " 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1 1 " +
                 start + " 0\n");
  CHECK(contains(containerd().sentence, "was started before"));
  CHECK(containerd().needs_restart);
  host.write("/proc/stat", "btime 9000000000\n");
  CHECK_FALSE(contains(containerd().sentence, "was started before"));

  const std::string config = host.read("/etc/containerd/config.toml");
  host.write("/etc/containerd/config.toml",
             config +
                 "[plugins.\"io.containerd.grpc.v1.cri\".registry.configs.\"a.example\".auth]\n"
                 "username = \"u\"\n");
  CHECK(contains(containerd().sentence, "(a.example)"));
  host.write("/etc/containerd/config.toml", "x");
  CHECK(contains(containerd().sentence, "config.toml:1: "));
}

TEST_CASE("Podman and Docker have a status too") {
  RuntimeHost host;
  host.write("/usr/bin/podman", "");
  host.write("/usr/bin/dockerd", "");
  for (const Runtime runtime : {Runtime::kPodman, Runtime::kDocker}) {
    const auto before = runtime_status(host.root.path(), host.setup);
    REQUIRE(status_of(before, runtime));
    CHECK_FALSE(status_of(before, runtime)->is_set_up);
    host.change(runtime);
    const auto after = runtime_status(host.root.path(), host.setup);
    CHECK(status_of(after, runtime)->is_set_up);
  }
}

TEST_CASE("containerd awaits a restart until its socket is newer than the edited configuration") {
  RuntimeHost host;
  const auto socket = host.place("/run/containerd/containerd.sock");
  std::filesystem::create_directories(socket.parent_path());
  REQUIRE(mknod(socket.c_str(), S_IFSOCK | 0600, 0) == 0);
  const auto now = std::filesystem::last_write_time(socket);
  std::filesystem::last_write_time(socket, now - std::chrono::hours(1));
  host.write("/etc/containerd/config.toml", "version = 2\n");
  CHECK_FALSE(containerd_awaits_restart(host.root.path(), host.setup));
  host.change(Runtime::kContainerd);
  CHECK(containerd_awaits_restart(host.root.path(), host.setup));
  std::filesystem::last_write_time(socket, now + std::chrono::hours(1));
  CHECK_FALSE(containerd_awaits_restart(host.root.path(), host.setup));
  std::filesystem::last_write_time(host.place("/etc/containerd/config.toml"),
                                   now + std::chrono::hours(2));
  CHECK_FALSE(containerd_awaits_restart(host.root.path(), host.setup));
}

TEST_CASE("after any series of set-ups, pruning leaves the listed registries and undo the host") {
  const std::vector<std::string> all = {"docker.io", "quay.io", "a.example:5000", "b.example"};
  Random random(11);
  for (int round = 0; round < 30; ++round) {
    RuntimeHost host;
    constexpr Runtime kRuntimes[] = {Runtime::kContainerd, Runtime::kPodman, Runtime::kDocker};
    const Runtime runtime = kRuntimes[round % std::size(kRuntimes)];
    for (const auto& [path, text] :
         {std::pair("/etc/containerd/config.toml", "version = 3"),
          {"/etc/containers/registries.conf", "[[registry]]\nlocation = \"quay.io\"\n"},
          {"/etc/docker/daemon.json", "{\"debug\": true}\n"},
          {"/etc/docker/certs.d/quay.io/hosts.toml", "server = \"https://quay.io\"\n"}})
      if (random.below(2) == 0) host.write(path, text);
    auto before = host.snapshot();
    for (int upgrade = 0; upgrade < 3; ++upgrade) {
      host.setup.registries = {all[random.below(2)], all[2 + random.below(2)]};
      host.setup.prunes = random.below(2) == 0;
      host.change(runtime);
      REQUIRE(host.change(runtime).empty());
      const std::string dropped = host.setup.registries[1] == all[3] ? "a.example" : "b.example";
      for (const auto& [path, text] : host.snapshot())
        if (host.setup.prunes && !contains(path, ".before-p2p"))
          REQUIRE_FALSE(contains(path + text, dropped));
    }
    host.undo(runtime);
    auto after = host.snapshot();
    // Without extended attributes, empty folders stay.
    if (setxattr(host.root.path().c_str(), "user.test", "1", 1, 0) != 0)
      for (auto* files : {&before, &after})
        std::erase_if(*files,
                      [&](const auto& each) { return is_directory(host.place(each.first)); });
    CAPTURE(round);
    REQUIRE(after == before);
    REQUIRE(host.undo(runtime).empty());
  }
}
