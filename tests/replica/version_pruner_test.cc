#include "replica/version_pruner.h"

#include <catch2/catch.hpp>

#include "replica/imports.h"
#include "replica/planner.h"
#include "tests/replica/samples.h"

namespace p2p::replica {
namespace {

using StampKind = VersionStamp::Kind;
constexpr char kPrunedRepository[] = "p2p.invalid/app";

Request built_digest(std::uint64_t number, VersionStamp stamp) {
  Request request{.version = 7,
                  .copies = 1,
                  .name = kPrunedRepository,
                  .items = {test::layer(number, 1)},
                  .owner = "tag 1"};
  request.name = digest_name_of(request);
  request.id = request_id(request.name);
  set_stamp(request, stamp);
  return request;
}

Request untagged_at(std::uint64_t time) { return built_digest(time, {StampKind::kEnded, time}); }

Request tag_for(Request digest) {
  digest.name = std::string(kPrunedRepository) + ":1";
  digest.id = request_id(digest.name);
  return digest;
}

ListedVersions listing_with(const std::vector<Request>& requests) {
  ListedVersions listing;
  for (const Request& request : requests) listing[request.id] = test::shared(request);
  return listing;
}

// Responds to the client's queries as a planner with these requests. Returns what it submits.
std::vector<Request> play_planner(Client& client, SessionId id,
                                  const std::vector<Request>& requests, bool is_settled = true) {
  std::vector<Request> submitted;
  while (const auto message = client.poll(id)) {
    if (const auto* submit = std::get_if<Submit>(&*message)) {
      submitted.push_back(*submit->request);
      if (submitted.size() > 1) break;
      continue;
    }
    const auto& query = std::get<Query>(*message);
    for (const Request& request : requests)
      if (query.kind == Query::Kind::kPage || query.id == request.id)
        client.on_message(id, Tally{test::shared(request), 1, 1, 0, 0, 1}, Time());
    client.on_message(id, Overview{.hosts = 1, .unix_ms = 1, .is_settled = is_settled}, Time());
  }
  return submitted;
}

TEST_CASE("an import's stamp is valid only for its version, and only whole") {
  Random random(1);
  for (int round = 0; round < 500; ++round) {
    Request request{.version = random.next(), .owner = std::string(random.below(500), 'x')};
    const VersionStamp stamp{random.chance(0.5) ? StampKind::kEnded : StampKind::kExpected,
                             random.next(),
                             random.chance(0.5) ? "" : seed_series(0, {std::to_string(round)}, {})};
    set_stamp(request, {});
    set_stamp(request, stamp);
    REQUIRE(stamp_of(request) == stamp);
    REQUIRE(request.owner.size() <= kMaxOwnerBytes);

    Request cut = request;
    cut.owner.resize(random.below(cut.owner.size()));
    ++request.version;
    REQUIRE_FALSE(stamp_of(cut));
    REQUIRE_FALSE(stamp_of(request));
  }
}

TEST_CASE("pruning neither withdraws nor counts a digest that is in doubt") {
  Request changed = untagged_at(2);
  ++changed.version;
  const Request running = built_digest(3, {StampKind::kExpected, 101});
  const Request killed = built_digest(4, {StampKind::kExpected, 4});
  auto first =
      listing_with({untagged_at(1), changed, running, killed, untagged_at(5), untagged_at(500)});
  auto second = first;
  first.merge(listing_with({untagged_at(600)}));
  second.merge(listing_with({tag_for(untagged_at(1))}));

  const PrunePlan plan = plan_pruning({first, second}, 1, 100, Authority());
  REQUIRE(plan.surplus.size() == 2);
  CHECK(*plan.surplus[0] == killed);
  CHECK(*plan.surplus[1] == untagged_at(5));
  CHECK(plan.exempt == 1);
}

TEST_CASE("an unsigned digest displaces none of an operator") {
  const Signer key = Signer::from_seed(Secret::random());
  const auto listing = listing_with(
      {untagged_at(1), sign_request(untagged_at(2), untagged_at(2).id, key), untagged_at(3)});
  const PrunePlan plan = plan_pruning({listing}, 1, 100, Authority({key.id()}));
  REQUIRE(plan.surplus.size() == 1);
  CHECK(*plan.surplus[0] == untagged_at(1));
}

TEST_CASE("pruning needs every planner, and loses against a concurrent change") {
  VersionPruner pruner({{.name = kPrunedRepository}}, 0, Time());
  Request digest = untagged_at(1);
  pruner.on_connected(1, Time());

  SECTION("a planner is down or not settled") {
    const bool is_settled = GENERATE(true, false);
    play_planner(pruner, 1, {digest}, is_settled);
    pruner.advance(is_settled ? 2 : 1);
    CHECK_FALSE(pruner.poll(1));
    pruner.on_timeout(Time() + kPruneStallTime);
    CHECK(pruner.outcome().value().error().cause == Cause::kTimeout);
  }
  SECTION("a rollback follows the listing") {
    play_planner(pruner, 1, {digest});
    pruner.advance(1);
    ++digest.version;
    CHECK(digest.supersedes(play_planner(pruner, 1, {digest}).at(0)));
    pruner.advance(1);
    CHECK(static_cast<bool>(pruner.outcome().value()));
  }
  CHECK(pruner.take_withdrawn().empty());
}

std::string nightly_series(const char* key = "key") {
  return seed_series(1000, {"/srv/build"}, bytes_of(std::string_view(key)));
}

Request seeded_at(std::uint64_t time, const std::string& series = nightly_series()) {
  Request request = test::content_request(time, 1);
  request.owner = "operator";
  set_stamp(request, {StampKind::kEnded, time, series});
  return request;
}

TEST_CASE("a series is that of one user, its paths and one key") {
  const std::set<std::string> all = {seed_series(1, {"/a", "/b"}, {}),
                                     seed_series(2, {"/a", "/b"}, {}), seed_series(1, {"/a/b"}, {}),
                                     seed_series(1, {"/a"}, {}), seed_series(1, {"/a"}, Bytes{1})};
  CHECK(all.size() == 5);
  CHECK(all.contains(seed_series(1, {"/b", "/a"}, {})));
}

TEST_CASE("a seed withdraws only its own earlier versions, and counts those with a copy") {
  SeedVersions seed{nightly_series(), *seeded_at(6).content(), 6};
  for (const std::uint64_t time : {1u, 2u, 3u, 4u, 6u, 7u})
    seed.with_copies.insert(seeded_at(time).id);
  const auto listing =
      listing_with({seeded_at(1, nightly_series("other")), seeded_at(2), seeded_at(3), seeded_at(4),
                    seeded_at(5), seeded_at(6), seeded_at(7)});
  auto without_oldest = listing;
  without_oldest.erase(seeded_at(2).id);

  const PrunePlan plan = plan_seed_pruning({listing, without_oldest}, 1, seed, Authority());
  REQUIRE(plan.surplus.size() == 1);
  CHECK(*plan.surplus[0] == seeded_at(3));
  CHECK(plan.exempt == 1);
}

TEST_CASE("with operators, a stamp counts only on a request that the seed's key has signed") {
  const Signer own = Signer::from_seed(Secret::random()),
               other = Signer::from_seed(Secret::random());
  const auto listing =
      listing_with({seeded_at(1), sign_request(seeded_at(2), seeded_at(2).id, other),
                    sign_request(seeded_at(3), seeded_at(3).id, own)});
  Operators operators = {own.id(), other.id()};
  std::ranges::sort(operators);

  const SeedVersions seed{nightly_series(), {}, 9, {}, own.id()};
  const PrunePlan plan = plan_seed_pruning({listing}, 0, seed, Authority(operators));
  REQUIRE(plan.surplus.size() == 1);
  CHECK(*plan.surplus[0] == seeded_at(3));
}

TEST_CASE("a seed whose own request is gone withdraws nothing") {
  VersionPruner pruner({.request = seeded_at(2), .series = nightly_series()}, 0, Time());
  pruner.on_connected(1, Time());
  play_planner(pruner, 1, {seeded_at(1)});
  pruner.advance(1);
  CHECK_FALSE(pruner.outcome().value());
  CHECK_FALSE(pruner.poll(1));
}

TEST_CASE("a request for all hosts names a limited number of those that are down") {
  const Request request = test::content_request(1, kAllHosts);
  Planner planner(Clock(), {test::shared(request)});
  for (SessionId id = 1; id <= kMaxNamedDownHosts + 1; ++id) {
    REQUIRE(static_cast<bool>(planner.on_message(id, test::hello(id), Clock())));
    planner.on_closed(id, Clock());
  }

  REQUIRE(static_cast<bool>(planner.on_message(0, Query{Query::Kind::kById, request.id}, Clock())));
  const auto down = std::get<Tally>(**decode(encode(*planner.poll(0)))).down_hosts.value();
  CHECK(down.count == kMaxNamedDownHosts + 1);
  CHECK(down.named.size() == kMaxNamedDownHosts);
}

TEST_CASE("pruning reads all pages of 3,000 builds") {
  std::vector<RequestPtr> saved = {test::shared(tag_for(untagged_at(1)))};
  for (std::uint64_t time = 1; time <= 3000; ++time)
    saved.push_back(test::shared(untagged_at(time)));
  Planner planner(Clock(), saved);
  for (const Message& message : {Message(test::hello(1)), Message(Synced())})
    REQUIRE(static_cast<bool>(planner.on_message(2, message, Clock())));

  VersionPruner pruner({{.name = kPrunedRepository}}, 10, Time());
  pruner.on_connected(1, Time());
  while (const auto sent = pruner.poll(1)) {
    REQUIRE(static_cast<bool>(planner.on_message(1, *sent, Clock())));
    while (const auto reply = planner.poll(1)) pruner.on_message(1, *reply, Time());
    pruner.advance(1);
  }

  const auto withdrawn = pruner.take_withdrawn();
  REQUIRE(withdrawn.size() == 2989);
  CHECK(withdrawn.front()->name == untagged_at(2).name);
  CHECK(withdrawn.back()->name == untagged_at(2990).name);
}

TEST_CASE("a tag's digest is stamped before the tag moves, also with a clock that is behind") {
  Requester requester({.request = tag_for(untagged_at(2)), .is_import = true}, Time());
  requester.on_connected(1, Time());
  const auto submitted = play_planner(requester, 1, {untagged_at(1), tag_for(untagged_at(1))});
  REQUIRE(submitted.size() == 2);
  CHECK(submitted[0].name == untagged_at(1).name);
  CHECK(stamp_of(submitted[0]) == VersionStamp{StampKind::kEnded, 8});
}

TEST_CASE("an import restores its expiry if a concurrent one has shortened it") {
  Request other = tag_for(untagged_at(1));
  Requester requester({.request = other, .is_import = true}, Time());
  requester.on_connected(1, Time());
  REQUIRE(requester.poll(1));
  requester.on_message(1, Overview{.hosts = 1, .unix_ms = 1, .is_settled = true}, Time());

  other.expires = 60;
  const Request last = play_planner(requester, 1, {other}).at(1);
  CHECK(last.expires == 0);
  CHECK(last.supersedes(other));
}

}  // namespace
}  // namespace p2p::replica
