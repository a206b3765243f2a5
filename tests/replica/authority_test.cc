#include "replica/authority.h"

#include <catch2/catch.hpp>

#include "replica/holder.h"
#include "replica/imports.h"
#include "replica/planner.h"
#include "replica/requester.h"
#include "tests/replica/samples.h"

using namespace p2p;
using namespace p2p::replica;
using namespace p2p::replica::test;

namespace {

struct Keys {
  Signer boss = Signer::random(), maker = Signer::random(), worker = Signer::random();
  RequestId base = content_request(1, 1).id;

  Request version(std::uint64_t number, std::uint32_t copies, const Signer* signer,
                  bool purges = false) const {
    Request request = content_request(1, copies, 100, number);
    request.id = request_id(base, maker.id());
    request.purges = purges;
    return signer ? sign_request(request, base, *signer) : request;
  }
  // Forgeries that a worker can send in place of version 5 with two copies.
  std::vector<Request> forgeries() const {
    std::vector<Request> all = {
        version(9, 0, nullptr),      version(9, 1, &worker),     version(9, 0, &worker, true),
        version(9, 0, &maker, true), version(4, 0, &boss, true), version(4, 0, &boss, true),
        version(9, 3, nullptr),      version(9, 3, nullptr),     version(4, 3, nullptr)};
    all[5].version = 9;  // a replay under a later version
    all[6].expires = all[8].expires = 1;
    all[7].zone = "elsewhere";
    return all;
  }
};

// Returns the number of messages until both are quiet.
int exchange(Planner& planner, Holder& holder) {
  int count = 0;
  for (int before = -1; count != before && count < 1000;) {
    before = count;
    while (const auto action = holder.poll_action())
      if (std::holds_alternative<Save>(*action)) holder.on_saved({}, {});
    for (; const auto message = holder.poll(1); ++count)
      REQUIRE(planner.on_message(1, *message, {}));
    planner.on_timeout({});
    for (; const auto message = planner.poll(1); ++count) holder.on_message(1, *message, {});
  }
  return count;
}

}  // namespace

TEST_CASE("only an operator or the maker weakens a request") {
  const Keys keys;
  const Authority authority({keys.boss.id()});
  const Request known = keys.version(5, 2, &keys.maker);
  for (const Request& forged : keys.forgeries()) CHECK_FALSE(authority.replaces(forged, known, 0));
  for (const Request& next : {keys.version(6, 0, &keys.maker), keys.version(6, 0, &keys.boss, true),
                              keys.version(6, 3, nullptr)}) {
    CHECK(authority.replaces(*Request::decode(next.encode()), known, 0));
    CHECK_FALSE(authority.replaces(known, next, 0));
  }
  Request expiring = known;
  expiring.expires = 100;
  CHECK_FALSE(authority.replaces(expiring.withdrawn(), expiring, 99));
  CHECK(authority.replaces(expiring.withdrawn(), expiring, 100));
  CHECK(authority.completes(known, keys.version(5, 2, nullptr)));
  CHECK_FALSE(authority.completes(keys.version(5, 2, &keys.worker), known));
}

TEST_CASE("no version puts a request beyond an operator's reach") {
  const Keys keys;
  const Authority authority({keys.boss.id()});
  const std::uint64_t highest = std::uint64_t{1} << 62;
  const Signer* const signer = GENERATE(true, false) ? &keys.maker : nullptr;
  const Request usual = keys.version(5, 2, &keys.maker);
  for (const std::uint64_t number : {kMaxOpenRank + 1, Request::kMaxRank}) {
    CHECK_FALSE(authority.admits(keys.version(number, 3, signer), 0));
    CHECK_FALSE(authority.replaces(keys.version(number, 3, signer), usual, 0));
  }
  for (const std::uint64_t number :
       {highest / 2, kMaxOpenRank, Request::kMaxRank + 1, highest - 1, highest}) {
    const Request huge = keys.version(number, 3, signer);
    CHECK(authority.admits(huge, 0));
    Requester requester({.request = keys.version(0, 0, nullptr), .signer = keys.boss}, {});
    requester.on_connected(1, {});
    requester.on_message(1, Tally{shared(huge)}, {});
    requester.on_message(
        1, Overview{.unix_ms = 9, .is_settled = true, .operators = authority.operators()}, {});
    std::optional<Message> submit;
    while (auto message = requester.poll(1))
      if (std::holds_alternative<Submit>(*message)) submit = std::move(message);
    REQUIRE(submit);
    const auto withdrawal = Request::decode(std::get<Submit>(*submit).request->encode());
    REQUIRE(withdrawal);
    CHECK(authority.replaces(*withdrawal, huge, 0));
    CHECK_FALSE(authority.replaces(huge, *withdrawal, 0));
    CHECK(
        authority.replaces(keys.version(withdrawal->version + 1, 2, &keys.maker), *withdrawal, 1));
  }
}

TEST_CASE("a holder keeps its copy whatever its planner has merged") {
  const Keys keys;
  const Operators operators = {keys.boss.id()};
  const RequestPtr genuine = shared(keys.version(5, 2, &keys.maker));
  for (const bool enforces : {false, true})
    for (const Request& forged : keys.forgeries()) {
      Planner planner({}, {}, nullptr, enforces ? operators : Operators());
      REQUIRE(
          planner.on_message(2, Submit{shared(forged)}, {}));  // before it hears of the genuine one
      Hello host = hello(1);
      host.operators = operators;
      Holder holder(host, {{{genuine, true}}}, {});
      holder.on_complete(genuine->id);
      holder.on_connected(1, {});
      CHECK(exchange(planner, holder) < 20);
      CHECK(holder.count(CopyState::kComplete) == 1);
      CHECK(*holder.stored().requests.at(0).request == *genuine);
      if (enforces && forged.is_withdrawn()) CHECK(*planner.requests().at(0) == *genuine);
    }
}

TEST_CASE("an order to retire counts only for its host and its time") {
  const Keys keys;
  const Authority authority({keys.boss.id()});
  Query query{.text = "web-9", .extra = Query::Extra::kRetire};
  CHECK_FALSE(authority.may_retire(query, 0));
  sign_retire_order(query, keys.worker, 0);
  CHECK_FALSE(authority.may_retire(query, 0));
  sign_retire_order(query, keys.boss, 0);
  CHECK(authority.may_retire(std::get<Query>(**decode(encode(query))), kRetireOrderSeconds));
  CHECK_FALSE(authority.may_retire(query, kRetireOrderSeconds + 1));
  query.text = "web-8";
  CHECK_FALSE(authority.may_retire(query, 0));
  Hello many = hello(1);
  many.operators.resize(kMaxOperators + 1);
  CHECK_FALSE(decode(encode(many)));
}

TEST_CASE("a command without a signature leaves nothing that it cannot change") {
  const Keys keys;
  const Overview overview{.hosts = 3,
                          .unix_ms = 1'000'000,
                          .is_settled = true,
                          .operators = {keys.boss.id()},
                          .enforces = true};
  Requester requester({.request = content_request(1, 2),
                       .lifetime = std::chrono::seconds(60),
                       .waits = true,
                       .is_only_source = true},
                      {});
  requester.on_connected(1, {});
  // Returns what the requester submits after the planner has answered with this request.
  const auto answer = [&](const RequestPtr& known) {
    while (requester.poll(1)) continue;
    if (known) requester.on_message(1, Tally{known}, {});
    requester.on_message(1, overview, {});
    const auto next = requester.poll(1);
    return next && std::holds_alternative<Submit>(*next) ? std::get<Submit>(*next).request
                                                         : nullptr;
  };
  SECTION("an earlier expiry is refused at once") {
    CHECK(answer(std::make_shared<Request>(content_request(1, 2))) == nullptr);
    REQUIRE(requester.outcome());
    CHECK(requester.outcome()->error().cause == Cause::kPermissionDenied);
  }
  SECTION("a short request has no longer lease, and is not reported as withdrawn") {
    const RequestPtr submitted = answer(nullptr);
    REQUIRE(submitted);
    CHECK(submitted->expires == 1060);
    requester.give_up({ErrorCode::kInterrupted, "interrupted"}, {});
    answer(submitted);
    REQUIRE(requester.outcome());
    CHECK_THAT(requester.outcome()->error().message, Catch::Contains("may remain active"));
  }
}

TEST_CASE("only an operator's request sets the tag of an import, and no other replaces it") {
  const Keys keys;
  const Authority authority({keys.boss.id()});
  const std::string name = "p2p.invalid/app:1";
  Request tag{.id = request_id(name), .version = 5, .copies = 2, .name = name};
  tag.items = {{{}, 1, Item::Blob()}};
  const Request known = sign_request(tag, tag.id, keys.boss);
  CHECK(check_tag(&known, name, authority));
  CHECK(check_tag(&tag, name, Authority()));
  CHECK(check_tag(&known, "p2p.invalid/app:2", authority).error().cause == Cause::kNotFound);

  tag.version = tag.copies = 6;
  Request own = tag;
  own.id = request_id(tag.id, keys.worker.id());
  own = sign_request(own, tag.id, keys.worker);
  CHECK_FALSE(check_tag(&own, name, authority));
  for (const Request& forged : {tag, sign_request(tag, tag.id, keys.worker)}) {
    CHECK(check_tag(&forged, name, authority).error().code == ErrorCode::kRefused);
    CHECK_FALSE(authority.replaces(forged, known, 0));
  }
  CHECK(authority.replaces(sign_request(tag, tag.id, keys.boss), known, 0));
}
