#include "release/reference_rules.h"

#include <catch2/catch.hpp>

#include "engine/cache/entry_record.h"
#include "tests/release/rollout_fixtures.h"

namespace p2p::release {
namespace {

constexpr char kAppOwner[] = "name app (1234)";
using Pins = std::map<std::string, std::uint64_t>;

// "pin N", "unpin" or "none".
std::string pin_decision(const ReferenceRules& rules, const ReleaseList& after, std::uint8_t number,
                         const Pins& pins) {
  engine::ListedContent stored;
  stored.id = fixtures::content(number).hex();
  stored.state = "complete";
  stored.pins = pins;
  const auto change = rules.pin_change(stored, after);
  if (!change) return "none";
  CHECK(change->owner == kAppOwner);
  return change->pinned ? "pin " + std::to_string(change->release) : "unpin";
}

agent::ListedRequest listed_request(std::uint8_t number, const std::string& owner) {
  agent::ListedRequest request;
  request.content = fixtures::content(number).hex();
  request.owner = owner;
  return request;
}

OwnRequest own_request(std::uint8_t content, std::uint64_t number) {
  return {fixtures::content(content), number, {}, true};
}

}  // namespace

TEST_CASE("a publish pins its release, and unpins those that no rollback needs") {
  ReferenceRules rules{fixtures::list_of("ppp"), kAppOwner, fixtures::content(4)};
  const ReleaseList after = fixtures::list_of("pppp");
  CHECK(pin_decision(rules, after, 4, {}) == "pin 4");
  CHECK(pin_decision(rules, after, 3, {{kAppOwner, 3}}) == "none");
  CHECK(pin_decision(rules, after, 3, {{kAppOwner, 1}}) == "pin 3");
  CHECK(pin_decision(rules, after, 2, {{kAppOwner, 2}}) == "unpin");
  CHECK(pin_decision(rules, after, 2, {{"name other (5678)", 2}}) == "none");
  // The second may belong to a publish that is still running.
  CHECK(pin_decision(rules, after, 9, {{kAppOwner, 3}}) == "unpin");
  CHECK(pin_decision(rules, after, 9, {{kAppOwner, 4}}) == "none");
  rules.wants_copies = true;
  CHECK(pin_decision(rules, after, 4, {}) == "none");
}

TEST_CASE("a name adopts the pins of earlier versions only for releases that were needed") {
  const ReferenceRules rules{fixtures::list_of("ppp"), kAppOwner, fixtures::content(4)};
  const ReleaseList after = fixtures::list_of("pppp");
  const Pins legacy = {{engine::kLegacyOwner, 0}};
  CHECK(pin_decision(rules, after, 3, legacy) == "pin 3");
  CHECK(pin_decision(rules, after, 2, legacy) == "unpin");
  CHECK(pin_decision(rules, after, 1, legacy) == "none");
}

TEST_CASE("a rollback pins a restored release again, unless it has replicas") {
  const ReferenceRules rules{fixtures::list_of("ppp"), kAppOwner};
  ReleaseList after = fixtures::list_of("pppp");
  after.releases.back().content = fixtures::content(1);
  CHECK_FALSE(rules.was_needed(fixtures::content(1)));
  CHECK(pin_decision(rules, after, 1, {}) == "pin 4");
  after.releases.back().has_copies = true;
  CHECK(pin_decision(rules, after, 1, {}) == "none");
}

TEST_CASE("a name's requests are known by their owner, or by a release with replicas") {
  ReferenceRules rules{fixtures::list_of("ppp"), kAppOwner};
  rules.before.releases[0].has_copies = rules.before.releases[1].has_copies = true;
  const OwnRequests own =
      rules.own_requests({listed_request(1, "operator"), listed_request(2, rules.owner_of(7)),
                          listed_request(2, "operator"), listed_request(3, "operator"),
                          listed_request(4, "name app (5678), release 4")});
  REQUIRE(own.size() == 2);
  CHECK(own.at(fixtures::content(1)).release == 1);
  CHECK_FALSE(own.at(fixtures::content(1)).is_labeled);
  CHECK(own.at(fixtures::content(2)).release == 7);
  CHECK(own.at(fixtures::content(2)).is_labeled);
}

TEST_CASE("the requests of killed publishes give up their space first, then the oldest") {
  const ReferenceRules rules{fixtures::list_of("pppp"), kAppOwner};
  Published plan;
  plan.releases = fixtures::list_of("ppppp");
  plan.in_use = {fixtures::content(2)};
  OwnRequests own;
  for (const OwnRequest& one : {own_request(1, 1), own_request(2, 2), own_request(3, 3),
                                own_request(4, 4), own_request(8, 4), own_request(9, 5)})
    own[one.content] = one;
  std::vector<int> contents;
  for (const OwnRequest& one : rules.spare_requests(own, plan, fixtures::content(5)))
    contents.push_back(one.content.bytes.front());
  CHECK(contents == std::vector<int>{8, 1, 3});
}

TEST_CASE("replicas end with the last release of their content") {
  ReferenceRules rules{fixtures::list_of("ppp"), kAppOwner};
  rules.before.releases[0].has_copies = rules.before.releases[2].has_copies = true;
  ReleaseList after;
  after.releases = {rules.before.releases[2]};
  const auto dropped = rules.dropped_releases(after);
  REQUIRE(dropped.size() == 1);
  CHECK(dropped.begin()->second->number == 1);
}

TEST_CASE("an unlisted request is forgotten once its number has left the list") {
  ReferenceRules rules{fixtures::list_of(std::string(kMaxReleases - 1, 'p')), kAppOwner, {}, true};
  CHECK_FALSE(rules.may_have_forgotten());
  rules.before = fixtures::list_of(std::string(kMaxReleases, 'p'));
  REQUIRE(rules.may_have_forgotten());
  CHECK(rules.is_forgotten(own_request(99, 1), rules.before));
  CHECK_FALSE(rules.is_forgotten(own_request(99, 2), rules.before));
  CHECK_FALSE(rules.is_forgotten(own_request(kMaxReleases, 1), rules.before));
  rules.wants_copies = false;
  CHECK_FALSE(rules.may_have_forgotten());
}

}  // namespace p2p::release
