#include "agent/requests.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::agent;
using nlohmann::json;

#include "base/json.h"
#include "base/random.h"

namespace {

std::string refusal_of(const json& request, const Requests& known) {
  const Status understood = check_understood(request, known);
  return understood ? "" : understood.error().message;
}

Requests later() {
  Requests requests = own_requests();
  requests["gc"].insert("dry_run");
  requests["dance"];
  return requests;
}

}  // namespace

TEST_CASE("the agent lists the keys without effect that a command of 0.9.0 asks for") {
  const json seed = {{"op", "seed"}, {"tell_refused", 1}, {"tell_uploads", 1}};
  CHECK(refusal_of(seed, own_requests()).empty());
}

TEST_CASE("a command before 0.9.0 is refused") {
  const std::string tag_of_0_8 = "409fd438c0a80ecb1516c595d7c35958d50b1183d7f06389a30df8e1d421d8ab";
  CHECK(check_command_version(StatusRequest{"another", "0.9.0"}).has_value());
  CHECK(check_command_version(SeedPathsRequest{}).has_value());
  CHECK(check_command_version(PinRequest{"id"}).has_value());
  for (const json& old : {json(StatusRequest{}), json(StatusRequest{tag_of_0_8}),
                          json{{"op", "fetch"}}, json{{"op", "pin"}}})
    CHECK(check_command_version(old).error().cause == Cause::kUnsupported);
}

TEST_CASE("what an agent would skip is not asked of it, and the person hears why") {
  for (const auto& [request, unknown] :
       {std::pair{json{{"op", "gc"}, {"dry_run", true}}, "dry_run"},
        {json{{"op", "dance"}}, "dance"}}) {
    CHECK(refusal_of(request, own_requests()).find(unknown) != std::string::npos);
    CHECK(refusal_of(request, later()).empty());
  }
  CHECK_FALSE(refusal_of({{"op", "dance"}, {"slowly", true}}, later()).empty());
}

TEST_CASE("strings and keys keep any bytes, and valid text stays as it is") {
  Random random(1);
  const std::vector<std::string> parts = {
      "a",        "\"",           "\xe9", "\xc3\xa9",          "\xf4\x8f\xb8\x80",
      "\xf4\x8f", "\xed\xa0\x80", "\xff", std::string(1, '\0')};
  for (int round = 0; round < 2000; ++round) {
    std::string text;
    for (auto count = random.below(6); count > 0; --count)
      text += parts[random.below(parts.size())];
    const json value = {{"list", {text, 1}}, {text, {{"path", text}}}};
    REQUIRE(parse_exact(dump_exact(value)) == value);
  }
  const json valid = {{"path", "/caf\xc3\xa9"}};
  CHECK(dump_exact(valid) == valid.dump());
}
