// Against a server that others wrote. Skipped where nginx is not installed.
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <catch2/catch.hpp>
#include <chrono>
#include <fstream>
#include <thread>

#include "absl/strings/str_cat.h"
#include "origin/read_file.h"
#include "tests/origin/certificate.h"
#include "tests/origin/scripted_server.h"
#include "tests/origin/whole_response.h"
#include "tests/support/skip.h"

using namespace p2p;
using namespace p2p::origin;
using namespace std::chrono_literals;

namespace {

constexpr const char* kProgram = "/usr/sbin/nginx";

// One process in the foreground that serves a folder by TLS.
class Nginx {
 public:
  Nginx() {
    {  // A port that was free just now.
      const test::ScriptedServer probe([](const test::Asked&) { return test::Reply{}; });
      port_ = probe.port();
    }
    std::ofstream(folder_ / "nginx.conf")
        << "daemon off; master_process off; pid " << (folder_ / "pid").string() << ";\n"
        << "error_log " << (folder_ / "error.log").string()
        << ";\nevents {}\nhttp { access_log off;\n"
        << "server { listen 127.0.0.1:" << port_ << " ssl; root " << folder_.path().string()
        << ";\n"
        << "ssl_certificate " << certificate_.file().string() << ";\nssl_certificate_key "
        << certificate_.key_file().string() << ";\n}}\n";
    const std::string config = folder_ / "nginx.conf", log = folder_ / "error.log";
    const char* arguments[] = {kProgram, "-c", config.c_str(), "-e", log.c_str(), nullptr};
    REQUIRE(posix_spawn(&process_, kProgram, nullptr, nullptr, const_cast<char**>(arguments),
                        environ) == 0);
  }
  Nginx(const Nginx&) = delete;
  ~Nginx() {
    kill(process_, SIGTERM);
    waitpid(process_, nullptr, 0);
  }

  void write(const std::string& bytes) const {
    std::ofstream(folder_ / "new", std::ios::binary) << bytes;
    std::filesystem::rename(folder_ / "new", folder_ / "file");
  }
  std::string url() const { return absl::StrCat("https://127.0.0.1:", port_, "/file"); }
  std::string ca_file() const { return certificate_.file(); }

 private:
  test::TempFolder folder_;
  test::Certificate certificate_;
  int port_ = 0;
  pid_t process_ = 0;
};

}  // namespace

TEST_CASE("nginx: a file is read by TLS and ranges, and a change of it is seen") {
  if (access(kProgram, X_OK) != 0)
    return p2p::test::skip("nginx is not installed (Debian: nginx-light)");
  const Nginx nginx;
  std::string file(5'000'000, 'x');
  for (std::size_t i = 0; i < file.size(); i += 7) file[i] = static_cast<char>(i / 7);
  nginx.write(file);

  Client client({.ca_file = nginx.ca_file()});
  const Request request{.url = nginx.url()};
  const RetryLimits retries{.tries = 10, .first_pause = 20ms};  // until it listens
  std::string got;
  const auto keep = [&](ByteView bytes) -> Status {
    got += text_of(bytes);
    return {};
  };
  FileState state;
  const Status whole = read_file(client, request, state, 0, keep, {}, retries);
  INFO((whole ? "" : whole.error().message));
  REQUIRE(whole);
  CHECK(got == file);
  CHECK(state.bytes == file.size());
  CHECK_FALSE(state.etag.empty());

  got.clear();
  REQUIRE(read_file(client, request, state, 4'000'000, keep, {}, retries));
  CHECK(got == file.substr(4'000'000));
  const auto part = test::get_whole(client, {.url = nginx.url(), .first_byte = 4'999'999}, 1);
  REQUIRE(part);
  CHECK(part->answer.status == 206);
  CHECK(part->answer.first_byte == 4'999'999);
  CHECK(part->answer.file_bytes == file.size());

  nginx.write(file + "more");
  const Status changed = read_file(client, request, state, 4'000'000, keep, {}, retries);
  REQUIRE_FALSE(changed);
  CHECK(changed.error().code == ErrorCode::kCorrupt);
}
