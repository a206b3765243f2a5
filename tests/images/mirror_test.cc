#include "images/mirror.h"

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include "tests/images/mirror_host.h"
#include "tests/images/scripted_registry.h"

using namespace p2p;
using namespace p2p::images;
using test::digest_of;
using Access = test::ScriptedRegistry::Access;

namespace {

constexpr char kRegistry[] = "registry.test";
const std::string kNs = std::string("?ns=") + kRegistry;

struct World {
  test::ScriptedRegistry registry;
  test::MirrorHost host{{{kRegistry, registry.url()}}};
};

test::TestImage image_of(const std::string& text) {
  return {.layers = {"first layer of " + text, std::string(300'000, 'x') + text}};
}

std::string blob_path(const std::string& blob) { return "/v2/app/blobs/" + digest_of(blob) + kNs; }

// Every byte differs from its neighbours, so that a wrong offset shows.
std::string long_layer() {
  std::string layer;
  while (layer.size() < 500'000) layer += std::to_string(layer.size()) + " ";
  return layer;
}

}  // namespace

TEST_CASE("an image comes by its tag, then by digests, as runtimes ask for it") {
  World world;
  const auto image = image_of("one");
  world.registry.push("team/app", "v1", image);
  const std::string digest = digest_of(image.manifest());

  CHECK(world.host.ask("/v2/").status == 200);
  const auto head = world.host.ask("/v2/team/app/manifests/v1" + kNs, "", "HEAD");
  CHECK(head.status == 200);
  CHECK(head.body.empty());
  CHECK(head.header("Docker-Content-Digest") == digest);
  CHECK(head.header("Content-Length") == std::to_string(image.manifest().size()));
  CHECK(head.header("Content-Type") == "application/vnd.oci.image.manifest.v1+json");
  CHECK(head.header("Docker-Distribution-Api-Version") == "registry/2.0");
  const auto manifest = world.host.ask("/v2/team/app/manifests/" + digest + kNs);
  CHECK(manifest.body == image.manifest());

  // By the ways of Podman too, which names the registry in the path.
  for (const std::string& blob : {image.config, image.layers[0], image.layers[1]}) {
    const std::string path = "/v2/registry.test/team/app/blobs/" + digest_of(blob);
    const auto whole = world.host.ask(path);
    CHECK(whole.status == 200);
    CHECK(whole.body == blob);
    CHECK(whole.header("Docker-Content-Digest") == digest_of(blob));
    CHECK(whole.header("Content-Encoding").empty());
    const auto part = world.host.ask(path, "Range: bytes=3-\r\n");
    CHECK(part.status == 206);
    CHECK(part.body == blob.substr(3));
    CHECK(world.host.ask(path, "Range: bytes=9999999-\r\n").status == 416);
    CHECK(world.host.ask(path, "If-None-Match: \"" + digest_of(blob) + "\"\r\n").status == 304);
    const auto size = world.host.ask(path, "", "HEAD");
    CHECK(size.header("Content-Length") == std::to_string(blob.size()));
  }
  CHECK(world.host.get([](auto& blobs) { return blobs.origin_reads(); }) == 4);
  // The manifest says how long its blobs are: nobody asks the registry for that.
  CHECK(world.registry.count("HEAD /v2/team/app/blobs/") == 0);

  // A response is counted after it was sent.
  MirrorCounts counts = world.host.counts();
  for (int tries = 0; tries < 1000 && counts.images.at(0).answers < 17; ++tries) {
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
    counts = world.host.counts();
  }
  CHECK(counts.requests == 17);
  CHECK(counts.hits >= 7);
  CHECK(counts.bytes > 600'000);
  REQUIRE(counts.images.size() == 1);
  CHECK(counts.images[0].image == "registry.test/team/app:v1");
  CHECK(counts.images[0].answers == 17);
  CHECK(counts.images[0].refused == 0);
}

TEST_CASE("a tag is asked for each time, so a new image is seen at once") {
  World world;
  world.registry.push("app", "latest", image_of("old"));
  const std::string path = "/v2/app/manifests/latest" + kNs;
  CHECK(world.host.ask(path).body == image_of("old").manifest());
  world.registry.push("app", "latest", image_of("new"));
  CHECK(world.host.ask(path).body == image_of("new").manifest());
}

TEST_CASE("registries that are not listed are never asked") {
  test::ScriptedRegistry other;
  World world;
  const std::string name = other.at().to_string();
  for (const std::string& path :
       {"/v2/a/manifests/v1?ns=" + name, "/v2/" + name + "/a/manifests/v1",
        "/v2/a/blobs/" + digest_of("x") + "?ns=" + name, std::string("/v2/a/manifests/v1")}) {
    INFO(path);
    const auto answer = world.host.ask(path, "User-Agent: docker/27.1.1\r\n");
    CHECK(answer.status == 404);
    CHECK(nlohmann::json::parse(answer.body)["errors"][0]["code"] == "NAME_UNKNOWN");
  }
  CHECK(world.host.ask("/v2/" + name + "/a/manifests/v1").status == 403);
  CHECK(other.requests().empty());
  CHECK(world.host.refusals(Refusal::kNotListed) == 5);
  CHECK(world.host.counts().images.empty());
}

TEST_CASE("other paths are no images, and other methods are not answered") {
  World world;
  CHECK(world.host.ask("/v2/app/other/list" + kNs).status == 404);
  CHECK(world.host.ask("/").status == 404);
  CHECK(world.host.ask("/hf/api/models").status == 404);  // there is no hub
  CHECK(world.host.ask("/v2/app/blobs/uploads/", "Content-Length: 0\r\n", "POST").status == 405);
  CHECK(world.registry.requests().empty());
}

TEST_CASE("long tokens are taken, up to a limit") {
  World world;
  const std::string start = "Authorization: Bearer ";
  const auto status = [&](std::size_t bytes) {
    return world.host.ask("/v2/", start + std::string(bytes, 'x') + "\r\n").status;
  };
  constexpr std::size_t kOtherHeaders = 200;
  CHECK(status(kMaxMirrorHeaderBytes - kOtherHeaders) == 200);
  CHECK(status(kMaxMirrorHeaderBytes) == 431);
}

TEST_CASE("what a registry does not have is not there") {
  World world;
  world.registry.push("app", "v1", image_of("one"));
  CHECK(world.host.ask("/v2/app/manifests/v2" + kNs).status == 404);
  CHECK(world.host.ask("/v2/app/manifests/" + digest_of("x") + kNs).status == 404);
  CHECK(world.host.ask("/v2/app/blobs/" + digest_of("x") + kNs).status == 404);
  CHECK(world.host.refusals(Refusal::kAbsent) == 3);
}

TEST_CASE("a registry that does not say a digest by HEAD is asked for the manifest") {
  World world;
  world.registry.hide_digests();
  const auto image = image_of("one");
  world.registry.push("app", "v1", image);
  const auto answer = world.host.ask("/v2/app/manifests/v1" + kNs, "", "HEAD");
  CHECK(answer.header("Docker-Content-Digest") == digest_of(image.manifest()));
}

TEST_CASE("a token for everybody is enough for public images") {
  World world;
  world.registry.set("app", Access::kToken);
  const auto image = image_of("one");
  world.registry.push("app", "v1", image);
  CHECK(world.host.ask("/v2/app/manifests/v1" + kNs).status == 200);
  CHECK(world.host.ask("/v2/app/blobs/" + digest_of(image.layers[0]) + kNs).status == 200);
  CHECK(world.host.ask("/v2/app/manifests/v1" + kNs).status == 200);
  CHECK(world.registry.count("GET /token") == 1);  // it is kept
  for (const auto& order : world.host.get([](auto& blobs) { return blobs.orders(); }))
    CHECK(!order.is_closed);
}

TEST_CASE("a slow manifest is requested once, and stored") {
  World world;
  const auto image = image_of("slow");
  world.registry.push("app", "v1", image);
  world.registry.set_quirk([](const http::HttpRequest& request, http::HttpReply&) {
    if (!request.head) std::this_thread::sleep_for(kSwarmManifestTime * 5 / 4);
    return false;
  });
  CHECK(world.host.ask("/v2/app/manifests/v1" + kNs).body == image.manifest());
  const auto is_stored = [&] {
    std::promise<bool> found;
    world.host.on_loop([&] {
      world.host.blobs().find(sha256_of(bytes_of(image.manifest())), BlobKind::kOpen,
                              [&](const auto& bytes) { found.set_value(bytes.has_value()); });
    });
    return found.get_future().get();
  };
  while (!is_stored()) std::this_thread::sleep_for(std::chrono::milliseconds(10));
  CHECK(world.registry.count("GET /v2/app/manifests/") == 1);
}

TEST_CASE("closed images need a login at each request") {
  World world;
  world.registry.set("app", Access::kLogin);
  const auto image = image_of("secret");
  world.registry.push("app", "v1", image);
  const std::string manifest = "/v2/app/manifests/v1" + kNs;
  const std::string layer = "/v2/app/blobs/" + digest_of(image.layers[0]) + kNs;
  const std::string user =
      std::string("Authorization: ") + test::ScriptedRegistry::kUsersToken + "\r\n";
  const auto refused = world.host.ask(manifest);
  CHECK(refused.status == 401);
  CHECK(refused.header("WWW-Authenticate").starts_with("Bearer realm=\"" + world.registry.url()));
  CHECK(world.host.ask(manifest, user).body == image.manifest());
  CHECK(world.host.ask(layer, user).body == image.layers[0]);
  for (const auto& order : world.host.get([](auto& blobs) { return blobs.orders(); }))
    CHECK(order.is_closed);
  CHECK(world.registry.count("GET /token [") == 0);  // it is the caller who logs in there
  for (const auto& [name, record] : world.host.get([](auto& blobs) { return blobs.names(); }))
    CHECK(record.is_withdrawal());

  // It is here now, and still for nobody else.
  CHECK(world.host.ask(manifest).status == 401);
  CHECK(world.host.ask(layer).status == 401);
  CHECK(world.host.ask(layer, "Authorization: Bearer wrong\r\n").status == 401);
  CHECK(world.host.ask("/v2/app/manifests/" + digest_of(image.manifest()) + kNs).status == 401);
  world.registry.fail_with(503);
  CHECK(world.host.ask(manifest, user).status == 503);
  CHECK(world.host.ask(layer, user).status == 503);
}

namespace {

const std::string kLogin =
    std::string("Authorization: ") + test::ScriptedRegistry::kUsersToken + "\r\n";

// A private image has been pulled from a registry with --serve-private.
struct PrivateWorld {
  PrivateWorld() {
    registry.set("app", Access::kLogin);
    registry.push("app", "v1", image);
    record_layers("app");  // or the mirror would, in a race with the test
    pull();
  }
  void pull() const {
    REQUIRE(host.ask(tag, kLogin, "HEAD").status == 200);
    REQUIRE(host.ask(layer, kLogin).body == image.layers[0]);
  }
  std::vector<int> statuses(const std::string& headers = "") const {
    return {host.ask(tag, headers).status, host.ask(manifest, headers).status,
            host.ask(layer, headers).status};
  }
  void record_layers(const std::string& repository) {
    Source& source = *host.mirror().source();
    const ImageName name{kRegistry, repository, "v1", {}};
    const Caller caller{test::ScriptedRegistry::kUsersToken};
    source.record_layers(name, std::get<FoundManifest>(source.manifest(name, caller, Wait::kFull)),
                         caller);
  }

  test::ScriptedRegistry registry;
  test::MirrorHost host{{{kRegistry, registry.url(), true},
                         {"other.test", registry.url(), true},
                         {"strict.test", registry.url()}}};
  const test::TestImage image = image_of("secret");
  const std::string tag = "/v2/app/manifests/v1" + kNs;
  const std::string manifest = "/v2/app/manifests/" + digest_of(image.manifest()) + kNs;
  const std::string layer = blob_path(image.layers[0]);
};

}  // namespace

TEST_CASE_METHOD(PrivateWorld, "serve-private overrides no response of the registry") {
  for (const int status : {401, 403, 429}) {
    registry.fail_with(503);
    CHECK(statuses() == std::vector{200, 200, 200});
    registry.fail_with(status);
    CHECK(statuses() == std::vector{status, status, status});
    CHECK(statuses(kLogin) == std::vector{status, status, status});
  }
}

TEST_CASE_METHOD(PrivateWorld, "serve-private takes no caller's failure for an outage") {
  registry.set_quirk([](const http::HttpRequest& request, http::HttpReply& reply) {
    if (request.header("authorization") != "Bearer malformed") return false;
    reply.text(500, "");
    return true;
  });
  CHECK(statuses("Authorization: Bearer malformed\r\n") == std::vector{500, 500, 500});
}

TEST_CASE_METHOD(PrivateWorld, "a rate limit's 503 opens no private image, and gives no old one") {
  const auto refuse = [&](int count) {
    registry.set_quirk([count](const http::HttpRequest&, http::HttpReply& reply) mutable {
      if (count > 0) reply.text(503, "");
      return count-- > 0;
    });
  };
  for (const std::string& path : {tag, manifest, layer}) {
    refuse(4);
    CHECK(host.ask(path).status >= 400);
  }
  registry.push("app", "v1", image_of("new"));
  refuse(4);
  CHECK(host.ask(tag, kLogin).body == image_of("new").manifest());
}

TEST_CASE("a repository that has turned private is not served by digest in an outage") {
  World world;
  const auto image = image_of("one");
  world.registry.push("app", "v1", image);
  const std::string manifest = "/v2/app/manifests/" + digest_of(image.manifest()) + kNs;
  for (const Access access : {Access::kFree, Access::kLogin, Access::kFree}) {
    const bool is_public = access == Access::kFree;
    world.registry.fail_with(0);
    world.registry.set("app", access);
    for (const std::string& path : {"/v2/app/manifests/v1" + kNs, blob_path(image.layers[0])})
      CHECK(world.host.ask(path).status == (is_public ? 200 : 401));
    world.registry.fail_with(502);
    for (const std::string& path : {manifest, blob_path(image.layers[0])})
      CHECK(world.host.ask(path).status == (is_public ? 200 : 502));
  }
}

TEST_CASE("a page of any type in place of a layer makes no repository public again") {
  World world;
  const auto image = image_of("one");
  world.registry.push("app", "v1", image);
  const std::string tag = "/v2/app/manifests/v1" + kNs, layer = blob_path(image.layers[0]);
  const std::string unknown = blob_path("in no manifest");
  for (const std::string& path : {tag, layer}) REQUIRE(world.host.ask(path).status == 200);
  world.registry.set("app", Access::kLogin);
  for (const auto& [refused, replaced] : {std::pair(unknown, layer), std::pair(tag, unknown)}) {
    CHECK(world.host.ask(refused).status == 401);
    world.registry.fail_with(200);
    world.host.ask(replaced, "", "HEAD");
    world.registry.fail_with(0);
    CHECK(world.host.ask(layer).status == 401);
  }
}

TEST_CASE_METHOD(PrivateWorld, "serve-private takes no failing token server for an outage") {
  registry.expire_tokens();
  registry.set_quirk([](const http::HttpRequest& request, http::HttpReply& reply) {
    if (request.path != "/token") return false;
    reply.text(503, "");
    return true;
  });
  for (const int status : statuses()) CHECK(status >= 400);
}

TEST_CASE_METHOD(PrivateWorld, "serve-private covers only the recorded registry and repository") {
  const std::string blob = "/blobs/" + digest_of(image.layers[0]);
  const std::string foreign = "/blobs/" + digest_of("of another image");
  registry.put_blob("app", "of another image");
  REQUIRE(host.ask("/v2/strict.test/app" + foreign, kLogin).status == 200);
  registry.fail_with(503);
  CHECK(host.ask("/v2/registry.test/app" + blob).body == image.layers[0]);
  for (const char* place : {"/v2/registry.test/else", "/v2/other.test/app", "/v2/strict.test/app"})
    for (const std::string& path : {blob, foreign, "/manifests/" + digest_of(image.manifest())})
      CHECK(host.ask(place + path).status == 503);
  CHECK(host.ask("/v2/registry.test/app" + foreign).status == 503);
}

TEST_CASE_METHOD(PrivateWorld, "serve-private ends for whatever was found deleted") {
  const auto after_404 = [&](const std::string& path, const std::string& headers) {
    registry.fail_with(0);
    pull();
    registry.fail_with(404);
    CHECK(host.ask(path, headers).status == 404);
    registry.fail_with(503);
    return statuses();
  };
  CHECK(after_404(tag, kLogin) == std::vector{503, 200, 200});
  CHECK(after_404(manifest, kLogin) == std::vector{503, 503, 200});
  CHECK(after_404(layer, kLogin) == std::vector{200, 200, 503});
  CHECK(after_404(tag, "Accept: text/plain\r\n") == std::vector{200, 200, 200});
  CHECK(after_404(blob_path(image.manifest()), kLogin) == std::vector{200, 200, 200});
}

TEST_CASE_METHOD(PrivateWorld, "serve-private records a manifest's layers only if confirmed") {
  registry.push("has", "v1", image);
  registry.push("lacks", "v1", image.manifest(), "application/vnd.oci.image.manifest.v1+json");
  registry.put_blob("lacks", image.config);
  registry.push("long", "v1", {.layers = std::vector<std::string>(kMaxRecordedLayers + 1, "x")});
  for (const char* repository : {"has", "lacks", "long"}) {
    registry.set(repository, Access::kLogin);
    record_layers(repository);
  }
  CHECK(registry.count("HEAD /v2/long/blobs/") == kMaxRecordedLayers);
  registry.fail_with(503);
  CHECK(host.ask("/v2/has/blobs/" + digest_of(image.layers[0]) + kNs).status == 200);
  CHECK(host.ask("/v2/lacks/manifests/v1" + kNs).status == 200);
  CHECK(host.ask("/v2/lacks/blobs/" + digest_of(image.layers[0]) + kNs).status == 503);
}

TEST_CASE("a password is exchanged for a token, but only at the registry's own host") {
  test::ScriptedRegistry elsewhere;
  World world;
  world.registry.set("app", Access::kLogin);
  const auto image = image_of("secret");
  world.registry.push("app", "v1", image);
  const std::string login =
      std::string("Authorization: ") + test::ScriptedRegistry::kPassword + "\r\n";
  CHECK(world.host.ask(blob_path(image.layers[0]), login).body == image.layers[0]);
  CHECK(world.host.ask("/v2/app/tags/list" + kNs, login).status == 200);
  CHECK(world.host.ask(blob_path(image.layers[0])).status == 401);
  world.registry.set_quirk([&](const http::HttpRequest&, http::HttpReply& reply) {
    reply.text(401, "log in",
               {{"WWW-Authenticate", "Bearer realm=\"" + elsewhere.url() + "/token\""}});
    return true;
  });
  CHECK(world.host.ask("/v2/app/tags/list" + kNs, login).status == 401);
  CHECK(elsewhere.count("GET /token [") == 0);
}

TEST_CASE("credentials are not used for what everybody may have") {
  World world;
  world.registry.set("app", Access::kToken);
  world.registry.push("app", "v1", image_of("one"));
  CHECK(world.host.ask("/v2/app/manifests/v1" + kNs, "Authorization: Basic c2VjcmV0\r\n").status ==
        200);
  for (const std::string& request : world.registry.requests())
    CHECK(request.find("c2VjcmV0") == std::string::npos);
}

TEST_CASE("while a registry fails, a tag gives its last image, and missing layers fail") {
  World world;
  const auto image = image_of("one");
  world.registry.push("app", "v1", image);
  const std::string path = "/v2/app/manifests/v1" + kNs;
  CHECK(world.host.ask(path).status == 200);
  CHECK(world.host.ask(blob_path(image.layers[1])).status == 200);
  world.registry.fail_with(503);
  CHECK(world.host.ask(path).body == image.manifest());
  CHECK(world.host.ask(blob_path(image.layers[1])).body == image.layers[1]);
  CHECK(world.host.ask(blob_path(image.layers[0])).status == 503);
  CHECK(world.host.ask("/v2/app/manifests/other" + kNs).status == 503);
  CHECK(world.host.refusals(Refusal::kOutage) == 2);
  CHECK(world.host.counts().remembered == 1);
}

TEST_CASE("neither a rate limit nor a single error gives an old image") {
  World world;
  world.registry.set("app", Access::kToken);
  world.registry.push("app", "v1", image_of("old"));
  const std::string path = "/v2/app/manifests/v1" + kNs;
  CHECK(world.host.ask(path).status == 200);
  world.registry.push("app", "v1", image_of("new"));
  world.registry.set_quirk([](const http::HttpRequest& request, http::HttpReply& reply) {
    if (request.header("authorization") != "Bearer anybodys-token") return false;
    reply.text(429, "slow down");
    return true;
  });
  CHECK(world.host.ask(path).status == 401);
  CHECK(world.host.ask(path, "Authorization: Bearer users-token\r\n").body ==
        image_of("new").manifest());
  world.registry.set_quirk([count = 0](const http::HttpRequest&, http::HttpReply& reply) mutable {
    if (count == 0) reply.text(503, "once");
    return count++ == 0;
  });
  CHECK(world.host.ask(path).body == image_of("new").manifest());
  CHECK(world.host.counts().remembered == 0);
}

TEST_CASE("without a way to the registry, Podman gets only an image that is complete") {
  auto registry = std::make_unique<test::ScriptedRegistry>();
  test::MirrorHost mirror({{kRegistry, registry->url()}});
  const auto own = image_of("own"), other = image_of("other");
  const Platform host = Platform::of_this_host();
  const auto entry = [](const test::TestImage& image, const std::string& architecture) {
    return nlohmann::json{{"digest", digest_of(image.manifest())},
                          {"size", image.manifest().size()},
                          {"platform", {{"os", "linux"}, {"architecture", architecture}}}};
  };
  const std::string index =
      nlohmann::json{{"schemaVersion", 2},
                     {"manifests", {entry(other, "mips64le"), entry(own, host.architecture)}}}
          .dump();
  const std::string type = "application/vnd.oci.image.index.v1+json";
  registry->push("app", "own", own);
  registry->push("app", "other", other);
  registry->push("app", "v1", index, type);
  const std::string path = "/v2/registry.test/app/manifests/v1";
  const auto answer = mirror.ask(path);
  CHECK(answer.body == index);
  CHECK(answer.header("Content-Type") == type);
  registry.reset();
  CHECK(mirror.ask(path, "User-Agent: cri-o/1.31.0\r\n").status == 404);
  CHECK(mirror.refusals(Refusal::kIncomplete) == 1);
  CHECK(mirror.ask(path, "User-Agent: crane/0.21\r\n").status == 502);
  mirror.on_loop([&] {
    for (const std::string& blob : {own.manifest(), own.config, own.layers[0], own.layers[1]})
      mirror.blobs().put(blob);
  });
  CHECK(mirror.ask(path).body == index);
}

TEST_CASE("during an outage, no client gets a response that it reports as not found") {
  auto registry = std::make_unique<test::ScriptedRegistry>();
  test::MirrorHost mirror({{"registry.test", registry->url()}});
  registry.reset();
  const auto status = [&](const std::string& rest, const std::string& agent, bool has_ns,
                          const std::string& method = "GET") {
    const auto answer =
        mirror.ask(has_ns ? "/v2/app/" + rest + kNs : "/v2/registry.test/app/" + rest,
                   "User-Agent: " + agent + "\r\n", method);
    if (method == "GET")
      CHECK(nlohmann::json::parse(answer.body)["errors"][0]["code"] == "UNAVAILABLE");
    return answer.status;
  };

  struct Case {
    std::string agent;
    bool has_ns;
    int head, manifest, blob;
  };
  const std::string newer_docker = "docker/28.5.2 containerd-client/2.1.4 storage-driver/overlayfs";
  for (const Case& each : {
           Case{"containerd/v2.1.0", true, 502, 502, 502},
           Case{"containerd/v1.7.27", true, 404, 502, 502},
           Case{"containerd/1.6.20~ds1", true, 404, 502, 502},
           Case{"containerd/1.6.20~ds1", false, 502, 502, 502},
           Case{"buildkit/v0.20", false, 502, 502, 502},
           Case{newer_docker, true, 502, 502, 502},
           Case{newer_docker, false, 502, 502, 502},
           Case{"docker/27.1.1 go/go1.22", false, 404, 404, 404},
           Case{"containers/5.34.2", false, 404, 404, 502},
           Case{"cri-o/1.31.0", false, 404, 404, 502},
           Case{"cosign/v3.0.4 (linux; amd64)", false, 502, 502, 502},
           Case{"curl/8", false, 502, 502, 502},
       }) {
    INFO(each.agent << (each.has_ns ? " with ns" : ""));
    CHECK(status("manifests/v1", each.agent, each.has_ns, "HEAD") == each.head);
    CHECK(status("manifests/v1", each.agent, each.has_ns) == each.manifest);
    CHECK(status("blobs/" + digest_of("x"), each.agent, each.has_ns) == each.blob);
  }

  const std::string fallback_tag = "manifests/sha256-" + std::string(64, 'a');
  CHECK(status(fallback_tag + ".sig", "cosign/v3.0.4", false) == 502);
  CHECK(status(fallback_tag + ".sig", "containers/5.34.2", false) == 502);
  CHECK(status(fallback_tag, newer_docker, true) == 404);
  CHECK(status("referrers/" + digest_of("x"), newer_docker, true) == 404);
}

TEST_CASE("a silent registry sends the runtime on, and its moved tag counts once it responds") {
  World world;
  world.registry.push("app", "v1", image_of("one"));
  const std::string path = "/v2/app/manifests/v1" + kNs;
  CHECK(world.host.ask(path).status == 200);
  world.registry.hang();
  for (int i = 0; i < 3; ++i) CHECK(world.host.ask("/v2/app/manifests/v2" + kNs).status == 502);
  CHECK(world.host.refusals(Refusal::kLate) == 3);
  world.registry.push("app", "v1", image_of("two"));
  world.registry.go();
  CHECK(world.host.ask(path).body == image_of("two").manifest());
}

TEST_CASE("a registry that responds to a ping is waited for") {
  World world;
  std::future<void> late;
  world.registry.set_quirk([&](const http::HttpRequest& request, http::HttpReply& reply) {
    if (request.path == "/v2/" || late.valid()) return false;
    late = std::async(std::launch::async, [reply = std::move(reply)]() mutable {
      std::this_thread::sleep_for(kSilenceTime + std::chrono::milliseconds(500));
      reply.text(429, "slow down", {{"Retry-After", "7"}});
    });
    return true;
  });
  const auto answer = world.host.ask("/v2/app/manifests/v1" + kNs, "", "HEAD");
  CHECK(answer.status == 429);
  CHECK(answer.header("retry-after") == "7");
  world.registry.set_quirk(nullptr);
}

TEST_CASE("lists are forwarded with a token, and their links lead back to the mirror") {
  World world;
  world.registry.set("app", Access::kToken);
  const auto by_query = world.host.ask("/v2/app/tags/list" + kNs + "&n=1");
  CHECK(by_query.body == "n=1");
  CHECK(by_query.header("link") == "</v2/app/tags/list?last=v1&ns=registry.test>; rel=\"next\"");
  CHECK(world.host.ask("/v2/registry.test/app/tags/list").header("link") ==
        "</v2/registry.test/app/tags/list?last=v1>; rel=\"next\"");
  CHECK(world.host.ask("/v2/app/tags/list" + kNs, "Authorization: Bearer wrong\r\n").status == 401);
}

TEST_CASE("a manifest of an unknown format is forwarded") {
  World world;
  world.registry.push("app", "v1", "not JSON", "application/x-unknown");
  for (const std::string& reference : {std::string("v1"), digest_of("not JSON")}) {
    const auto answer = world.host.ask(("/v2/app/manifests/" + reference).append(kNs));
    CHECK(answer.body == "not JSON");
    CHECK(answer.header("content-type") == "application/x-unknown");
  }
}

TEST_CASE("a registry may refuse HEAD, and its token may expire between requests") {
  World world;
  world.registry.set("app", Access::kToken);
  const auto image = image_of("one");
  world.registry.push("app", "v1", image);
  world.registry.set_quirk([](const http::HttpRequest& request, http::HttpReply& reply) {
    if (request.head) reply.text(401, "GET only");
    return request.head;
  });
  CHECK(world.host.ask(blob_path(image.layers[1])).body == image.layers[1]);
  CHECK(world.host.ask("/v2/app/manifests/v1" + kNs).body == image.manifest());
  world.registry.expire_tokens();
  CHECK(world.host.ask(blob_path(image.layers[0])).body == image.layers[0]);
  CHECK(world.host.counts().forwarded == 0);
}

TEST_CASE("an image comes from the registry if the store hangs or has wrong data") {
  World world;
  const auto image = image_of("one");
  world.registry.push("app", "v1", image);
  world.host.on_loop([&] {
    world.host.blobs().put_as(sha256_of(bytes_of(image.manifest())), "{}");
    world.host.blobs().hang();
  });
  CHECK(world.host.ask("/v2/app/manifests/v1" + kNs).body == image.manifest());
  for (const std::string& layer : image.layers)
    CHECK(world.host.ask(blob_path(layer)).body == layer);
  CHECK(world.host.ask(blob_path(image.layers[1]), "Range: bytes=299990-\r\n").body ==
        image.layers[1].substr(299'990));
}

TEST_CASE("a layer gets a status line only when its bytes come") {
  World world;
  const auto image = image_of("one");
  world.registry.push("app", "v1", image);
  CHECK(world.host.ask("/v2/app/manifests/v1" + kNs).status == 200);
  const auto respond = [&](int status, const http::HttpHeaders& headers) {
    world.registry.set_quirk([=](const http::HttpRequest&, http::HttpReply& reply) {
      reply.text(status, "no", headers);
      return true;
    });
    return world.host.ask(blob_path(image.layers[1]));
  };
  CHECK(respond(403, {}).status == 403);
  // The runtime may be able to reach a storage that the agent cannot.
  const std::string storage = "http://127.0.0.1:1/layer?signature=1";
  const auto redirect = respond(307, {{"Location", storage}});
  CHECK(redirect.status == 307);
  CHECK(redirect.header("Location") == storage);
}

TEST_CASE("a response that the swarm began completes from the registry only with the right bytes") {
  const bool peer_lies = GENERATE(false, true), is_range = GENERATE(false, true);
  CAPTURE(peer_lies, is_range);
  World world;
  const std::string layer = long_layer(), wanted = is_range ? layer.substr(10, 400'000) : layer;
  world.registry.put_blob("app", layer);
  std::string of_peer = layer;
  if (peer_lies) of_peer[20] = 'x';
  const auto reader = world.host.get(
      [&](auto& blobs) { return blobs.put_first_chunk(sha256_of(bytes_of(layer)), of_peer); });
  test::HttpClient client(world.host.at());
  client.send("GET " + blob_path(layer) + " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n" +
              (is_range ? "Range: bytes=10-400009\r\n\r\n" : "\r\n"));
  CHECK(client.read_head().starts_with(is_range ? "HTTP/1.1 206" : "HTTP/1.1 200"));
  std::string body = client.read_body(100);
  reader->close({ErrorCode::kDiskFull, "the disk is full"});
  body += client.read_all();
  CHECK((peer_lies ? body.size() < wanted.size() : body == wanted));
}

TEST_CASE("a forwarded layer of unknown length is checked too") {
  World world;
  const std::string layer = long_layer();
  const bool is_wrong = GENERATE(false, true);
  struct Body : http::HttpBody {
    std::string left;
    http::HttpPull read(MutableBytes out, const std::function<void()>&) override {
      const std::size_t count = left.copy(reinterpret_cast<char*>(out.data()), out.size());
      left.erase(0, count);
      return count > 0 ? http::HttpPull::of(count) : http::HttpPull{http::HttpPull::What::kEnd};
    }
  };
  world.registry.set_quirk([=](const http::HttpRequest&, http::HttpReply& reply) {
    const auto body = std::make_shared<Body>();
    body->left = is_wrong ? "x" + layer.substr(1) : layer;
    reply.stream(200, {{"Content-Type", "application/octet-stream"}}, std::nullopt, body);
    return true;
  });
  const auto answer = world.host.ask(blob_path(layer));
  CHECK(answer.header("Transfer-Encoding") == "chunked");
  CHECK(answer.body.ends_with("\r\n0\r\n\r\n") == !is_wrong);
}

TEST_CASE("buffers share one limit") {
  const Bytes block(kMaxBufferedBytes / 4);
  Buffer small(1), other(kMaxBufferedBytes);
  CHECK(!small.append(block));
  {
    Buffer large(kMaxBufferedBytes);
    for (int i = 0; i < 4; ++i) CHECK(large.append(block));
    CHECK(!other.append(block));
  }
  CHECK(other.append(block));
}

TEST_CASE("an image is brought into the store before a runtime asks") {
  World world;
  const auto image = image_of("one");
  world.registry.push("app", "v1", image);
  const auto fetched = [&](const std::string& name) {
    std::promise<Result<FetchedImage>> done;
    std::unique_ptr<Fetching> fetching;
    ImageProgress last;
    world.host.on_loop([&] {
      fetching = std::make_unique<Fetching>(
          world.host.mirror().source(), FetchOrder{*parse_image_name(name)},
          FetchHandlers{[&](const ImageProgress& progress) { last = progress; },
                        [&](Result<FetchedImage> outcome) { done.set_value(std::move(outcome)); }});
    });
    auto outcome = done.get_future().get();
    world.host.on_loop([&] { fetching.reset(); });
    if (outcome) CHECK(last.bytes == outcome->bytes);
    return outcome;
  };
  const auto whole = fetched("registry.test/app:v1");
  INFO((whole ? "" : whole.error().message));
  REQUIRE(whole.has_value());
  CHECK(whole->blobs == 3);
  CHECK(whole->bytes == image.config.size() + image.layers[0].size() + image.layers[1].size());
  world.registry.fail_with(503);
  CHECK(world.host.ask("/v2/app/manifests/v1" + kNs).status == 200);
  CHECK(fetched("registry.test/app:v2").error().code == ErrorCode::kUnreachable);
  CHECK(fetched("quay.io/app:v2").error().code == ErrorCode::kUsage);
}
