#include "agent/requests.h"

#include <catch2/catch.hpp>

using namespace p2p;
using namespace p2p::agent;
using nlohmann::json;

namespace {

// What a command hears that asks this of an agent with this status. `asked`: for its status.
std::string refusal_of(const json& request, const json& status, bool* asked = nullptr) {
  const Status understood = check_understood(request, [&]() -> Result<json> {
    if (asked) *asked = true;
    return status;
  });
  return understood ? "" : understood.error().message;
}

const json kFirst = {{"event", "done"}, {"pid", 1}};

json later() {
  Requests requests = own_requests();
  requests["gc"].insert("dry_run");
  requests["dance"];
  return {{"event", "done"}, {"understands", requests}};
}

}  // namespace

TEST_CASE("what every agent understands is asked at once") {
  bool asked = false;
  for (const auto& [op, keys] : first_requests()) {
    json request = {{"op", op}};
    for (const std::string& key : keys) request[key] = 1;
    CHECK(refusal_of(request, kFirst, &asked).empty());
    CHECK(own_requests().at(op).size() >= keys.size());
  }
  CHECK_FALSE(asked);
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

TEST_CASE("an agent that does not answer is not asked for more") {
  const Status understood = check_understood({{"op", "dance"}}, []() -> Result<json> {
    return Error{ErrorCode::kUnreachable, "gone"};
  });
  CHECK(understood.error().code == ErrorCode::kUnreachable);
}
