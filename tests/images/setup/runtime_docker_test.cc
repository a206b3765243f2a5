#include "absl/strings/str_replace.h"
#include "base/random.h"
#include "tests/images/setup/runtime_host.h"

using namespace p2p;
using namespace p2p::images::setup;
using namespace p2p::images::setup::test;

namespace {

constexpr const char* kConfig = "/etc/docker/daemon.json";
constexpr const char* kRecord = "/etc/docker/p2p-mirror";
using Paths = std::vector<std::string>;

}  // namespace

TEST_CASE("daemon.json is extended as it is written") {
  const std::pair<const char*, const char*> cases[] = {
      {"{}", "{\n  \"registry-mirrors\": [\"http://127.0.0.1:7949\"]\n}"},
      {"{\"debug\": true}", "{\"debug\": true,\"registry-mirrors\": [\"http://127.0.0.1:7949\"]}"},
      {"{\n\t\"debug\": true,\n\t\"log-opts\": {\"a\": \"}\\\"\"}\n}\n",
       "{\n\t\"debug\": true,\n\t\"log-opts\": {\"a\": \"}\\\"\"},\n"
       "\t\"registry-mirrors\": [\"http://127.0.0.1:7949\"]\n}\n"},
      {"{\"registry-mirrors\": [\"https://a.example\"], \"debug\": true}",
       "{\"registry-mirrors\": [\"http://127.0.0.1:7949\", \"https://a.example\"], \"debug\": "
       "true}"},
      {"{\"registry-mirrors\": [\r\n  \"https://a.example\"\r\n]}",
       "{\"registry-mirrors\": [\r\n  \"http://127.0.0.1:7949\",\r\n  \"https://a.example\"\r\n]}"},
      {"\xef\xbb\xbf{\"registry-mirrors\": []}",
       "\xef\xbb\xbf{\"registry-mirrors\": [\"http://127.0.0.1:7949\"]}"}};
  for (const auto& [before, after] : cases) {
    RuntimeHost host;
    host.write(kConfig, before);
    CHECK(host.change(Runtime::kDocker) == Paths{kConfig, kRecord});
    CHECK(host.read(kConfig) == after);
    CHECK(host.notes.command == "systemctl reload docker");
    CHECK(host.change(Runtime::kDocker).empty());
  }
}

TEST_CASE("Docker without a configuration gets one, with a hosts.toml for other registries") {
  RuntimeHost host;
  host.setup.registries = {"docker.io", "quay.io"};
  const Paths both = {"/etc/docker/certs.d/quay.io/hosts.toml", kConfig, kRecord};
  CHECK(host.change(Runtime::kDocker) == both);
  CHECK(host.read(kConfig) == "{\n  \"registry-mirrors\": [\"http://127.0.0.1:7949\"]\n}\n");
  CHECK(host.undo(Runtime::kDocker) == both);
  CHECK_FALSE(host.has(kConfig));
  CHECK_FALSE(host.has("/etc/docker/certs.d/quay.io"));
}

TEST_CASE("a changed mirror replaces only our entry, and undo needs no address") {
  const std::string before = R"({"registry-mirrors": ["http://127.0.0.1:5000"]})";
  const bool has_record = GENERATE(true, false);
  RuntimeHost host;
  host.write(kConfig, before);
  if (!has_record) host.setup.registries.emplace_back("quay.io");
  host.change(Runtime::kDocker);
  if (!has_record) std::filesystem::remove(host.place(kRecord));  // as earlier versions left it
  host.setup.mirror = "127.0.0.1:8000";
  host.change(Runtime::kDocker);
  CHECK(host.read(kConfig) ==
        R"({"registry-mirrors": ["http://127.0.0.1:8000", "http://127.0.0.1:5000"]})");
  host.setup.mirror = "127.0.0.1:7949";
  host.undo(Runtime::kDocker);
  CHECK(host.notes.command == "systemctl reload docker");  // the key stays
  CHECK(host.read(kConfig) == before);
  CHECK_FALSE(host.has(kRecord));
}

TEST_CASE("a flag of dockerd that says the same is refused, with its line") {
  const char* unit = "/usr/lib/systemd/system/docker.service";
  const char* drop_in = "/etc/systemd/system/docker.service.d/mirror.conf";
  RuntimeHost host;
  host.write(unit,
             "[Service]\nExecStart=/usr/bin/dockerd -H fd:// \\\n  --registry-mirror=http://a\n");
  CHECK(contains(host.refusal(Runtime::kDocker), "docker.service:3: "));
  // A drop-in that starts the list of commands anew.
  host.write(drop_in, "[Service]\nExecStart=\nExecStart=/usr/bin/dockerd\n# --registry-mirror\n");
  CHECK(host.change(Runtime::kDocker) == Paths{kConfig, kRecord});
  host.write("/etc/default/docker", "DOCKER_OPTS=\"--registry-mirror http://a\"\n");
  CHECK(contains(host.refusal(Runtime::kDocker), "default/docker:1: "));
}

TEST_CASE("the file that dockerd gets by its flag is the one that counts") {
  RuntimeHost host;
  host.write("/etc/systemd/system/docker.service",
             "[Service]\nExecStart=/usr/bin/dockerd --config-file \"/srv/docker.json\" -D\n");
  CHECK(host.change(Runtime::kDocker) == Paths{kRecord, "/srv/docker.json"});
}

TEST_CASE("a daemon.json that is none is an error with its line") {
  const std::pair<const char*, const char*> cases[] = {
      {"{\n  \"debug\": true,\n}\n", "daemon.json:3: invalid JSON"},
      {"[]", "daemon.json:1: expected a JSON object"},
      {"{\n\"registry-mirrors\": \"http://a\"}", "daemon.json:2: registry-mirrors must be a list"}};
  for (const auto& [text, expected] : cases) {
    RuntimeHost host;
    host.write(kConfig, text);
    const std::string refusal = host.refusal(Runtime::kDocker);
    CAPTURE(refusal);
    CHECK(contains(refusal, expected));
  }
}

namespace {

std::string blanks(Random& random) {
  const char* all[] = {"", "", " ", "\n", "\n  ", "\r\n\t"};
  return all[random.below(std::size(all))];
}

std::string random_value(Random& random, int depth) {
  const char* plain[] = {"1", "-2.5e3", "true", "null", "\"\"", "\"a\\\\\"", "\"]}\\\",{\""};
  const std::uint64_t kind = random.below(depth > 2 ? 7 : 9);
  if (kind < 7) return plain[kind];
  std::string text(1, kind == 7 ? '[' : '{');
  for (std::uint64_t i = 0, count = random.below(4); i < count; ++i) {
    text += (i ? "," : "") + blanks(random);
    if (kind == 8) text += "\"k" + std::to_string(i) + "\"" + blanks(random) + ":";
    text += random_value(random, depth + 1) + blanks(random);
  }
  return text + (kind == 7 ? "]" : "}");
}

}  // namespace

TEST_CASE("any JSON is extended and given back") {
  Random random(13);
  for (int round = 0; round < 300; ++round) {
    std::string before = "{" + blanks(random);
    const std::uint64_t count = 1 + random.below(4), mirrors = random.below(5);
    for (std::uint64_t i = 0; i < count; ++i) {
      before += (i ? "," : "") + blanks(random);
      before += i == mirrors
                    ? "\"registry-mirrors\"" + blanks(random) + ":" + blanks(random) + "[" +
                          blanks(random) + "\"https://a.example\"" + blanks(random) + "]"
                    : "\"key" + std::to_string(i) + "\":" + random_value(random, 0);
      before += blanks(random);
    }
    before += "}";
    CAPTURE(before);
    RuntimeHost host;
    host.write(kConfig, before);
    REQUIRE(host.change(Runtime::kDocker) == Paths{kConfig, kRecord});
    REQUIRE(host.change(Runtime::kDocker).empty());
    host.undo(Runtime::kDocker);
    REQUIRE(host.read(kConfig) == before);
  }
}
