#include "images/setup/runtime_files.h"

#include <sys/stat.h>

#include "tests/images/setup/runtime_host.h"

using namespace p2p;
using namespace p2p::images::setup;
using namespace p2p::images::setup::test;

namespace {

namespace fs = std::filesystem;

std::string read_now(RuntimeFiles& files, const std::string& path) {
  const auto text = files.read(path);
  REQUIRE(text.has_value());
  return text->value_or("(none)");
}

}  // namespace

TEST_CASE("a changed file keeps its permissions and its link, and a copy of it stays") {
  RuntimeHost host;
  host.write("/etc/real/a.toml", "old\n");
  chmod(host.place("/etc/real/a.toml").c_str(), 0640);
  fs::create_symlink("real/a.toml", host.place("/etc/a.toml"));
  std::vector<std::string> backups;
  for (const char* text : {"new\n", "newer\n", "old\n", "new\n"}) {
    RuntimeFiles files(host.root.path());
    read_now(files, "/etc/a.toml");
    files.replace("/etc/a.toml", text);
    CHECK(read_now(files, "/etc/a.toml") == text);
    REQUIRE(files.write(backups).has_value());
  }
  CHECK(fs::is_symlink(host.place("/etc/a.toml")));
  CHECK(host.read("/etc/real/a.toml") == "new\n");
  struct stat status {};
  REQUIRE(stat(host.place("/etc/real/a.toml").c_str(), &status) == 0);
  CHECK((status.st_mode & 0777) == 0640);
  // The oldest copy is never written over, and no text is kept twice.
  CHECK(host.read("/etc/real/a.toml.before-p2p") == "old\n");
  CHECK(host.read("/etc/real/a.toml.before-p2p.2") == "new\n");
  CHECK(host.read("/etc/real/a.toml.before-p2p.3") == "newer\n");
  CHECK(backups.size() == 3);
}

TEST_CASE("no file is changed when one of them cannot be") {
  RuntimeHost host;
  host.write("/etc/a", "a\n");
  host.write("/etc/b", "a file where a folder is needed\n");
  RuntimeFiles files(host.root.path());
  read_now(files, "/etc/a");
  files.replace("/etc/a", "changed\n");
  files.replace("/etc/new/c", "new\n");
  files.replace("/etc/z/d", "new\n");
  host.write("/etc/z", "it came meanwhile\n");
  std::vector<std::string> backups;
  const Status written = files.write(backups);
  REQUIRE_FALSE(written.has_value());
  CHECK(contains(written.error().message, "no configuration was changed"));
  CHECK(host.read("/etc/a") == "a\n");
  CHECK_FALSE(host.has("/etc/new"));
}

TEST_CASE("what somebody else has changed since is not written over") {
  RuntimeHost host;
  host.write("/etc/a", "a\n");
  RuntimeFiles files(host.root.path());
  read_now(files, "/etc/a");
  files.replace("/etc/a", "ours\n");
  host.write("/etc/a", "theirs\n");
  std::vector<std::string> backups;
  CHECK_FALSE(files.write(backups).has_value());
  CHECK(host.read("/etc/a") == "theirs\n");
}

TEST_CASE("a link that leads out of the host's files is not followed") {
  RuntimeHost host;
  fs::create_directories(host.place("/etc"));
  fs::create_symlink("/etc/passwd", host.place("/etc/a"));
  RuntimeFiles files(host.root.path());
  const auto text = files.read("/etc/a");
  REQUIRE_FALSE(text.has_value());
  CHECK(contains(text.error().message, "is a link to /etc/passwd"));
}

TEST_CASE("a file that is larger than any configuration is not read") {
  RuntimeHost host;
  host.write("/etc/a", std::string(kMaxRuntimeFileBytes + 1, 'x'));
  host.write("/etc/b", std::string(kMaxRuntimeFileBytes, 'x'));
  RuntimeFiles files(host.root.path());
  CHECK_FALSE(files.read("/etc/a").has_value());
  CHECK(files.read("/etc/b").has_value());
}

TEST_CASE("differences are shown as diff -u shows them") {
  std::string before, after;
  for (int i = 1; i <= 30; ++i) {
    before += std::to_string(i) + "\n";
    if (i == 5) after += "new\n";
    if (i != 25) after += std::to_string(i) + "\n";
  }
  CHECK(difference({"/a", before, after + "end"}) ==
        "--- /a\n+++ /a\n"
        "@@ -2,6 +2,7 @@\n 2\n 3\n 4\n+new\n 5\n 6\n 7\n"
        "@@ -22,9 +23,9 @@\n 22\n 23\n 24\n-25\n 26\n 27\n 28\n 29\n 30\n+end\n"
        "\\ No newline at end of file\n");
  CHECK(difference({"/a", std::nullopt, "x\n"}) == "--- /dev/null\n+++ /a\n@@ -0,0 +1,1 @@\n+x\n");
  CHECK(difference({"/a", "x\n", std::nullopt}) == "--- /a\n+++ /dev/null\n@@ -1,1 +0,0 @@\n-x\n");
}
