#include "agent/fetch_json.h"

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include "agent/requests.h"
#include "base/random.h"
#include "crypto/sha256.h"
#include "origin/caller.h"

using namespace p2p;
using namespace p2p::agent;
using engine::Request;
using nlohmann::json;

namespace {

Link some_link() {
  return {ContentId{{1, 2, 3}}, {}, {{"seeder.example", 7000}}, Secret::random(), {}};
}

std::string random_name(Random& random) {
  constexpr const char* kLetters[] = {"a", "*", "/", "\"", "\\", " ", "\n", "\u00e9"};
  std::string name;
  do name += kLetters[random.below(std::size(kLetters))];
  while (random.chance(0.7));
  return name;
}

Request random_request(Random& random) {
  engine::UrlSource url{"https://files.example/" + random_name(random)};
  if (random.chance(0.5)) url.sha256 = sha256_of(bytes_of(url.url));
  origin::Caller caller;
  while (random.chance(0.5)) caller.headers.emplace_back(random_name(random), random_name(random));
  if (random.chance(0.5)) caller.certificates = std::make_shared<std::string>(random_name(random));
  for (std::string* text :
       {&caller.login, &caller.endpoint, &caller.region, &caller.addressing_style})
    if (random.chance(0.3)) *text = random_name(random);
  url.caller = std::make_shared<origin::Caller>(caller);
  const engine::Source sources[] = {some_link(), url, engine::StoredSource{random_name(random)}};
  Request request{sources[random.below(std::size(sources))]};
  if (random.chance(0.5)) request.trackers = {{"tracker.example", 1}, {"::1", 65535}};
  while (random.chance(0.5)) request.part.only.push_back(random_name(random));
  while (random.chance(0.5)) request.part.except.push_back(random_name(random));
  request.demand = static_cast<engine::Demand>(random.below(4));
  if (random.chance(0.5) && request.link() != nullptr)
    request.link()->local_copy = {"/" + random_name(random), random_name(random)};
  request.timeout = std::chrono::milliseconds(250 * random.below(200));
  for (bool* flag : {&request.reads, &request.pin, &request.detach}) *flag = random.chance(0.5);
  return request;
}

void check_source(const Request& got, const Request& sent) {
  REQUIRE(got.source.index() == sent.source.index());
  if (const auto* const given = sent.link()) {
    Link link = *given;
    link.trackers = sent.trackers;  // where released agents look for them
    CHECK(std::get<engine::LinkSource>(got.source).to_string() == link.to_string());
    return;
  }
  CHECK(got.trackers == sent.trackers);
  if (const auto* const url = std::get_if<engine::UrlSource>(&sent.source)) {
    const auto& other = std::get<engine::UrlSource>(got.source);
    CHECK(other.url == url->url);
    CHECK(other.sha256 == url->sha256);
    const auto fields = [](const origin::Caller& caller) {
      return std::tuple(caller.headers, caller.login, caller.endpoint, caller.region,
                        caller.addressing_style, caller.certificates ? *caller.certificates : "");
    };
    CHECK(fields(*other.caller) == fields(*url->caller));
  } else {
    CHECK(std::get<engine::StoredSource>(got.source).text ==
          std::get<engine::StoredSource>(sent.source).text);
  }
}

void check_keys(const json& request, const Requests& known) {
  for (const auto& item : request.items()) {
    CAPTURE(item.key());
    CHECK((item.key() == "op" || known.at("fetch").contains(item.key())));
  }
}

}  // namespace

TEST_CASE("a request survives its JSON form, whose keys the agent declares") {
  Random random(1);
  for (int round = 0; round < 500; ++round) {
    const Request sent = random_request(random);
    const std::string line = json(FetchRequest::of(sent)).dump();
    CAPTURE(line);
    check_keys(json::parse(line), own_requests());
    const auto got = request_of(json::parse(line));
    REQUIRE(got.has_value());
    check_source(*got, sent);
    CHECK(got->part == sent.part);
    CHECK(got->demand == sent.demand);
    CHECK(got->timeout == sent.timeout);
    CHECK(got->reads == sent.reads);
    CHECK(got->pin == sent.pin);
    CHECK(got->detach == sent.detach);
    if (sent.link() == nullptr) continue;
    REQUIRE(got->link()->local_copy.has_value() == sent.link()->local_copy.has_value());
    if (!sent.link()->local_copy) continue;
    CHECK(got->link()->local_copy->path == sent.link()->local_copy->path);
    CHECK(got->link()->local_copy->name == sent.link()->local_copy->name);
  }
}

TEST_CASE("a request with a wrong value is refused") {
  for (const char* line :
       {R"({"link": "nonsense"})", R"({"url": "http://a.example", "sha256": "12"})",
        R"({"id": "a", "demand": "soon"})", R"({"id": "a", "trackers": ["no port"]})",
        R"({"id": "a", "local_copy": {"path": "b", "name": ""}})", "{}"}) {
    CAPTURE(line);
    CHECK_FALSE(request_of(json::parse(line)).has_value());
  }
  for (const char* line : {"[]", R"({"id": 1})", R"({"id": "a", "only": "b"})"}) {
    CAPTURE(line);
    CHECK_THROWS_AS(request_of(json::parse(line)), json::exception);
  }
}

TEST_CASE("a timeout out of range does not overflow") {
  CHECK(request_of({{"id", "a"}, {"patience", -1e300}})->timeout == Duration::zero());
  CHECK(request_of({{"id", "a"}, {"patience", 1e300}})->timeout > std::chrono::years(1));
}

TEST_CASE("the layouts of older versions are passed on and checked") {
  const Request request{.source = some_link(), .older = engine::older_at({"old"})};
  const json sent =
      FetchRequest::of(request, {}, {{0, kMinChunkBytes}, {kMaxContentBytes, kMaxChunkBytes}});
  check_keys(sent, own_requests());
  const std::vector<OlderSize> layouts = sent.get<FetchRequest>().older.value();
  REQUIRE(layouts.size() == 2);
  CHECK(layouts[1].bytes == kMaxContentBytes);
  CHECK(layouts[1].chunk_bytes == kMaxChunkBytes);
  for (const OlderSize& wrong :
       std::vector<OlderSize>{{1, 0},
                              {1, kMinChunkBytes + 1},
                              {kMaxContentBytes + 1, kMaxChunkBytes},
                              {1, kMinChunkBytes, std::uint64_t{kMaxManifestBytes} + 1}})
    CHECK(request_of(FetchRequest::of(request, {}, {wrong})).error().code == ErrorCode::kLimit);
}
