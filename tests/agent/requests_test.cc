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

const Requests kFirst = first_requests();

Requests later() {
  Requests requests = own_requests();
  requests["gc"].insert("dry_run");
  requests["dance"];
  return requests;
}

}  // namespace

TEST_CASE("this version understands all that the first did") {
  for (const auto& [op, keys] : first_requests()) {
    json request = {{"op", op}};
    for (const std::string& key : keys) request[key] = 1;
    CHECK(refusal_of(request, own_requests()).empty());
    CHECK(own_requests().at(op).size() >= keys.size());
  }
}

TEST_CASE("what an agent would skip is not asked of it, and the person hears why") {
  for (const auto& [request, unknown] :
       {std::pair{json{{"op", "gc"}, {"dry_run", true}}, "dry_run"},
        {json{{"op", "dance"}}, "dance"}}) {
    CHECK(refusal_of(request, kFirst).find(unknown) != std::string::npos);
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
