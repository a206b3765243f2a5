#include "images/hub.h"

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include "base/random.h"
#include "tests/images/mirror_host.h"
#include "tests/images/scripted_registry.h"

using namespace p2p;
using namespace p2p::images;

namespace {

const std::string kCommit(40, 'c');
const std::string kLarge(500'000, 'm');
constexpr char kSmall[] = R"({"model_type":"test"})";
constexpr char kToken[] = "Authorization: Bearer hf_secret\r\n";

// Answers as Hugging Face does: large files lie elsewhere, and are told of in headers.
class ScriptedHub {
 public:
  // `tells`: of large files, to those who ask for that; else it only leads to where they lie.
  explicit ScriptedHub(bool tells)
      : tells_(tells),
        store_([](const net::HttpRequest& request, net::HttpReply reply) {
          if (request.has("authorization")) return reply.text(400, "credentials are not for me");
          reply.send(200, "application/octet-stream", kLarge, {{"ETag", "\"md5\""}});
        }),
        server_([this](const net::HttpRequest& request, net::HttpReply reply) {
          answer(request, std::move(reply));
        }) {}
  std::string url() const { return "http://" + server_.at().to_string(); }

 private:
  void answer(const net::HttpRequest& request, net::HttpReply reply) {
    std::string path = request.path;
    if (path.starts_with("/org/closed/")) {
      if (request.header("authorization") != "Bearer hf_secret")
        return reply.text(401, "who are you?", {{"X-Error-Code", "RepoNotFound"}});
      path.replace(0, 11, "/org/model");
    }
    const std::string revision = "/org/model/resolve/main/";
    const net::HttpHeaders commit = {{"X-Repo-Commit", kCommit}};
    if (path == revision + "config.json")
      return reply.send(200, "application/json", kSmall,
                        {{"ETag", "\"git-oid\""}, {"X-Repo-Commit", kCommit}});
    if (path == revision + "empty")
      return reply.send(request.has("range") ? 416 : 200, "text/plain", "", commit);
    if (path.ends_with("/raw/main/limited.bin") || path.ends_with("/raw/main/unknown.bin"))
      return reply.text(429, "slow down");
    if (path == revision + "unknown.bin" || path == revision + "plain.bin")
      return reply.text(302, "there",
                        {{"Location", "http://" + store_.at().to_string() + "/large"}});
    if (path == revision + "model.bin" || path == revision + "limited.bin") {
      net::HttpHeaders headers = {
          {"X-Repo-Commit", kCommit},
          {"X-Linked-Size", std::to_string(kLarge.size())},
          {"X-Linked-ETag", "\"" + sha256_of(bytes_of(kLarge)).hex() + "\""},
          {"X-Xet-Hash", "123"},
          {"Link", "<" + url() + "/api/xet>; rel=\"xet-auth\""}};
      if (tells_ && request.header("accept").find("xet-fileinfo") != std::string_view::npos)
        return reply.send(200, "application/vnd.xet-fileinfo+json", "{}", std::move(headers));
      headers.emplace_back("Location", "http://" + store_.at().to_string() + "/large");
      return reply.text(302, "there", std::move(headers));
    }
    if (path == "/org/model/raw/main/plain.bin")
      return reply.text(200, "version https://git-lfs.github.com/spec/v1\noid " +
                                 test::digest_of(kLarge) + "\nsize " +
                                 std::to_string(kLarge.size()));
    if (path == "/api/models/org/model/revision/main")
      return reply.send(200, "application/json", R"({"sha":")" + kCommit + "\"}");
    if (path == "/api/models/org/model/tree/main")
      return reply.send(200, "application/json",
                        R"([{"path":"model.bin","xetHash":"123","lfs":{"oid":"a","size":1}}])",
                        {{"Link", "<" + url() +
                                      "/api/models/org/model/tree/main?cursor=x>; "
                                      "rel=\"next\""}});
    reply.text(404, "no such file", {{"X-Error-Code", "EntryNotFound"}});
  }

  const bool tells_;
  test::HttpFixture store_;
  test::HttpFixture server_;
};

void check_large_file(bool tells) {
  ScriptedHub hub(tells);
  test::MirrorHost host({}, hub.url());
  const std::string path = "/hf/org/model/resolve/main/model.bin";
  const std::string digest = sha256_of(bytes_of(kLarge)).hex();
  const auto head = host.ask(path, "", "HEAD");
  CHECK(head.status == 200);
  CHECK(head.header("X-Repo-Commit") == kCommit);
  CHECK(head.header("ETag") == "\"" + digest + "\"");
  CHECK(head.header("X-Linked-ETag") == "\"" + digest + "\"");
  CHECK(head.header("X-Linked-Size") == std::to_string(kLarge.size()));
  CHECK(head.header("Content-Length") == std::to_string(kLarge.size()));
  CHECK(head.header("X-Xet-Hash").empty());
  CHECK(head.header("Link").empty());
  CHECK(host.ask(path).body == kLarge);
  const auto part = host.ask(path, "Range: bytes=0-0\r\n");
  CHECK(part.status == 206);
  CHECK(part.header("Content-Range") == "bytes 0-0/" + std::to_string(kLarge.size()));
  CHECK(host.get([](auto& blobs) { return blobs.origin_reads(); }) == 1);
}

}  // namespace

TEST_CASE("large files of a hub are blobs") { check_large_file(true); }

TEST_CASE("so they are where the hub only leads to another store") { check_large_file(false); }

TEST_CASE("a file at a CDN is never served without its SHA-256 because of a rate limit") {
  ScriptedHub hub(false);
  test::MirrorHost host({}, hub.url());
  const std::string folder = "/hf/org/model/resolve/main/",
                    etag = "\"" + sha256_of(bytes_of(kLarge)).hex() + "\"";
  CHECK(host.ask(folder + "limited.bin").header("ETag") == etag);
  CHECK(host.ask(folder + "plain.bin").header("ETag") == etag);
  CHECK(host.ask(folder + "unknown.bin").status == 502);
  CHECK(host.ask(folder + "empty").status == 200);
}

TEST_CASE("small files and lists pass through, without the way to the other store") {
  ScriptedHub hub(true);
  test::MirrorHost host({}, hub.url());
  const auto small = host.ask("/hf/org/model/resolve/main/config.json");
  CHECK(small.body == kSmall);
  CHECK(small.header("ETag") == "\"git-oid\"");
  CHECK(small.header("X-Repo-Commit") == kCommit);
  const auto head = host.ask("/hf/org/model/resolve/main/config.json", "", "HEAD");
  CHECK(head.header("Content-Length") == std::to_string(std::string(kSmall).size()));
  const auto list = host.ask("/hf/api/models/org/model/tree/main?recursive=true");
  CHECK(list.body == R"([{"path":"model.bin","lfs":{"oid":"a","size":1}}])");
  CHECK(list.header("Link") ==
        "<http://127.0.0.1/hf/api/models/org/model/tree/main?cursor=x>; rel=\"next\"");
  const auto absent = host.ask("/hf/org/model/resolve/main/other");
  CHECK(absent.status == 404);
  CHECK(absent.header("x-error-code") == "EntryNotFound");
  CHECK(host.ask("/hf/login").status == 404);
}

TEST_CASE("closed files of a hub need its token each time") {
  ScriptedHub hub(true);
  test::MirrorHost host({}, hub.url());
  const std::string path = "/hf/org/closed/resolve/main/model.bin";
  CHECK(host.ask(path).status == 401);
  CHECK(host.ask(path, kToken).body == kLarge);
  CHECK(host.get([](auto& blobs) { return blobs.orders(); }).at(0).is_closed);
  const auto refused = host.ask(path);
  CHECK(refused.status == 401);
  CHECK(refused.header("x-error-code") == "RepoNotFound");
}

TEST_CASE("a client is led to the hub where a file cannot be read here") {
  ScriptedHub hub(true);
  test::MirrorHost host({}, hub.url());
  host.on_loop([&] { host.blobs().put_as(sha256_of(bytes_of(kLarge)), "damaged"); });
  const auto answer = host.ask("/hf/org/model/resolve/main/model.bin");
  CHECK(answer.status == 302);
  CHECK(answer.header("Location") == hub.url() + "/org/model/resolve/main/model.bin");
}

TEST_CASE("a file's address has a repository, a revision and a path") {
  CHECK(parse_hub_path("org/model/resolve/main/a/b.bin") ==
        HubPath{"org/model", "main", "a/b.bin"});
  CHECK(parse_hub_path("datasets/o/d/resolve/refs/convert/parquet/x") ==
        HubPath{"datasets/o/d", "refs/convert/parquet", "x"});
  CHECK(parse_hub_path("gpt2/resolve/main/resolve/x") == HubPath{"gpt2", "main", "resolve/x"});
  for (const char* path : {"", "/resolve/", "a/resolve/main", "a/resolve/main/", "a/resolve//x",
                           "a/resolve/refs/pr/1", "a/raw/main/x"}) {
    INFO(path);
    CHECK(!parse_hub_path(path));
  }
}

TEST_CASE("a pointer of git LFS names a large file") {
  const std::string digits(64, 'a');
  const std::string pointer =
      "version https://git-lfs.github.com/spec/v1\noid sha256:" + digits + "\nsize 12\n";
  CHECK(parse_lfs_pointer(pointer) == LfsPointer{*parse_sha256(digits), 12});
  CHECK(!parse_lfs_pointer(pointer.substr(0, 60)));
  CHECK(!parse_lfs_pointer("oid sha256:" + digits + "\nsize 12\n"));
  CHECK(parse_lfs_pointer(pointer + std::string(kMaxPointerBytes - pointer.size(), '\n')));
  CHECK(!parse_lfs_pointer(pointer + std::string(kMaxPointerBytes - pointer.size() + 1, '\n')));
  Random random(10);
  for (int i = 0; i < 10'000; ++i) {
    std::string changed = pointer;
    changed[random.below(changed.size())] = static_cast<char>(random.below(256));
    if (const auto read = parse_lfs_pointer(changed)) CHECK(read->bytes <= 999);
  }
}

TEST_CASE("the fields of the other store go, and all else stays") {
  CHECK(without_other_store(R"({"b":1,"a":{"xetHash":"x"},"c":[{"xetHash":1,"d":2}]})") ==
        R"({"b":1,"a":{},"c":[{"d":2}]})");
  CHECK(without_other_store("xetHash is no JSON") == "xetHash is no JSON");
  CHECK(without_other_store("{ \"a\" : 1 }") == "{ \"a\" : 1 }");
}
