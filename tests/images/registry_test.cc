// The mirror before the distribution project's own registry (Debian package docker-registry).
#include <arpa/inet.h>
#include <fcntl.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <catch2/catch.hpp>
#include <csignal>
#include <filesystem>
#include <fstream>

#include "net/sockets/address.h"
#include "tests/images/mirror_host.h"
#include "tests/images/scripted_registry.h"
#include "tests/support/skip.h"
#include "tests/support/temp_folder.h"

using namespace p2p;
using test::digest_of;

namespace {

constexpr char kProgram[] = "/usr/bin/docker-registry";
// "user" with the password "password", as `htpasswd -nbB user password` writes it.
constexpr char kPasswordFile[] =
    "user:$2y$05$1Np08q9su2L7E7f0hthilOHJosgO.T3NyvlEvNJtEDczTvLwnj7XK\n";
constexpr char kUser[] = "Authorization: Basic dXNlcjpwYXNzd29yZA==\r\n";

bool is_installed() {
  if (std::filesystem::exists(kProgram)) return true;
  p2p::test::skip("docker-registry is not installed");
  return false;
}

// A port that is free now.
Endpoint free_port() {
  const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  REQUIRE(bind(fd, reinterpret_cast<sockaddr*>(&address), size) == 0);
  REQUIRE(getsockname(fd, reinterpret_cast<sockaddr*>(&address), &size) == 0);
  close(fd);
  return net::endpoint_of(reinterpret_cast<sockaddr*>(&address));
}

class RealRegistry {
 public:
  explicit RealRegistry(bool wants_login) : at_(free_port()), login_(wants_login ? kUser : "") {
    std::ofstream(folder_ / "passwords") << kPasswordFile;
    std::ofstream(folder_ / "config.yml")
        << "version: 0.1\nlog: {level: error}\nstorage: {filesystem: {rootdirectory: "
        << (folder_ / "data") << "}}\nhttp: {addr: '" << at_.to_string() << "'}\n"
        << (wants_login ? "auth: {htpasswd: {realm: test, path: " +
                              (folder_ / "passwords").string() + "}}\n"
                        : "");
    const std::string config = folder_ / "config.yml";
    const char* const arguments[] = {kProgram, "serve", config.c_str(), nullptr};
    const char* const environment[] = {"OTEL_TRACES_EXPORTER=none", nullptr};
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    for (const int fd : {STDOUT_FILENO, STDERR_FILENO})
      posix_spawn_file_actions_addopen(&actions, fd, "/dev/null", O_WRONLY, 0);
    REQUIRE(posix_spawn(&pid_, kProgram, &actions, nullptr, const_cast<char**>(arguments),
                        const_cast<char**>(environment)) == 0);
    posix_spawn_file_actions_destroy(&actions);
    wait_until_it_answers();
  }
  ~RealRegistry() {
    kill(pid_, SIGKILL);
    waitpid(pid_, nullptr, 0);
  }

  std::string url() const { return "http://" + at_.to_string(); }

  void push(const std::string& repository, const std::string& tag, const test::TestImage& image) {
    put_blob(repository, image.config);
    for (const std::string& layer : image.layers) put_blob(repository, layer);
    put("/v2/" + repository + "/manifests/" + tag, "application/vnd.oci.image.manifest.v1+json",
        image.manifest());
  }

 private:
  void wait_until_it_answers() const {
    for (int tries = 0; tries < 200; ++tries) {
      sockaddr_storage address = net::sockaddr_of(at_);
      const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
      const int result = connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof(sockaddr_in));
      close(fd);
      if (result == 0) return;
      std::this_thread::sleep_for(std::chrono::milliseconds(50));
    }
    FAIL("docker-registry does not start");
  }
  void put(const std::string& target, const std::string& type, const std::string& body) const {
    const auto answer = test::ask(at_, target,
                                  login_ + "Content-Type: " + type + "\r\nContent-Length: " +
                                      std::to_string(body.size()) + "\r\n\r\n" + body,
                                  "PUT");
    INFO(answer.head << answer.body);
    REQUIRE(answer.status == 201);
  }
  void put_blob(const std::string& repository, const std::string& blob) const {
    const auto begun = test::ask(at_, "/v2/" + repository + "/blobs/uploads/",
                                 login_ + "Content-Length: 0\r\n", "POST");
    REQUIRE(begun.status == 202);
    const std::string location = begun.header("Location");
    const std::string place = location.substr(location.find("/v2/"));
    put(place + "&digest=" + digest_of(blob), "application/octet-stream", blob);
  }

  test::TempFolder folder_;
  const Endpoint at_;
  const std::string login_;
  pid_t pid_ = 0;
};

test::TestImage real_image() { return {.layers = {std::string(3'000'000, 'a'), "a small layer"}}; }

}  // namespace

TEST_CASE("images of a real registry come whole, and again without it") {
  if (!is_installed()) return;
  const auto image = real_image();
  const std::string path = "/v2/team/app/manifests/v1?ns=real.test";
  auto registry = std::make_unique<RealRegistry>(false);
  registry->push("team/app", "v1", image);
  test::MirrorHost host({{"real.test", registry->url()}});
  const auto pull = [&] {
    const auto head = host.ask(path, "", "HEAD");
    CHECK(head.header("Content-Type") == "application/vnd.oci.image.manifest.v1+json");
    CHECK(head.header("Docker-Content-Digest") == digest_of(image.manifest()));
    CHECK(host.ask(path).body == image.manifest());
    for (const std::string& layer : image.layers)
      CHECK(host.ask("/v2/team/app/blobs/" + digest_of(layer) + "?ns=real.test").body == layer);
    CHECK(host.ask("/v2/team/app/blobs/" + digest_of(image.config) + "?ns=real.test").body ==
          image.config);
  };
  pull();
  CHECK(host.ask("/v2/team/app/manifests/v2?ns=real.test").status == 404);
  registry.reset();
  pull();
}

TEST_CASE("a real registry with passwords gives images to those who have one") {
  if (!is_installed()) return;
  RealRegistry registry(true);
  const auto image = real_image();
  registry.push("team/app", "v1", image);
  test::MirrorHost host({{"real.test", registry.url()}});
  const std::string path = "/v2/real.test/team/app/manifests/v1";
  const auto refused = host.ask(path);
  CHECK(refused.status == 401);
  CHECK(refused.header("WWW-Authenticate") == "Basic realm=\"test\"");
  CHECK(host.ask(path, kUser).body == image.manifest());
  const std::string layer = "/v2/real.test/team/app/blobs/" + digest_of(image.layers[0]);
  CHECK(host.ask(layer, kUser).body == image.layers[0]);
  CHECK(host.ask(layer).status == 401);
  CHECK(host.ask(layer, "Authorization: Basic dXNlcjp3cm9uZw==\r\n").status == 401);
}
