#include "replica/import_steps.h"

#include <catch2/catch.hpp>

#include "agent/replica_responses.h"

namespace p2p::replica {
namespace {

Result<nlohmann::json> replicated(bool was_requested) {
  agent::ReplicateResult result;
  result.was_requested = was_requested;
  return {nlohmann::json(result)};
}

TEST_CASE("an import withdraws only its own copies, and only if its tag is refused") {
  struct Row {
    std::vector<Result<nlohmann::json>> results;
    std::string orders, error;
  };
  const auto fresh = replicated(false), known = replicated(true);
  const Error full{ErrorCode::kLimit, "full"}, down{ErrorCode::kUnreachable, "down"};
  const std::vector<Row> rows = {
      {{fresh, known}, "digest=3 tag=3 ", ""},
      {{full}, "digest=3 ", "cannot import tag: full"},
      {{fresh, full, known}, "digest=3 tag=3 digest=0 ", "full"},
      {{fresh, full, down}, "digest=3 tag=3 digest=0 ", "full"},
      {{known, full}, "digest=3 tag=3 ", "full"},
      {{fresh, down},
       "digest=3 tag=3 ",
       "digest has its copies, but its tag is not confirmed: down"},
  };
  for (const Row& row : rows) {
    CAPTURE(row.orders, row.error);
    ImportSteps steps("digest", "tag");
    agent::ReplicateRequest order{.copies = 3, .key = "digest"};
    std::string orders;
    for (const auto& result : row.results) {
      orders += order.key + "=" + std::to_string(order.copies) + " ";
      CHECK(steps.next(order, result) == (&result != &row.results.back()));
    }

    CHECK(orders == row.orders);
    const auto outcome = steps.outcome(row.results.back());
    CHECK((outcome ? "" : outcome.error().message) == row.error);
    if (outcome) CHECK(outcome->dump() == fresh->dump());
  }
}

}  // namespace
}  // namespace p2p::replica
