#include "agent/grant.h"

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include "agent/fetch_json.h"
#include "agent/revocation_list.h"
#include "base/random.h"
#include "crypto/digest.h"

using namespace p2p;
using namespace p2p::agent;

namespace {

Link closed_link(std::string_view name) {
  return {content_id_of(bytes_of(name)), {{"a.example", 7000}}, {{"b.example", 7947}}, {}, {}};
}

}  // namespace

TEST_CASE("a grant opens one content, while its key is in the key file") {
  const Secret old_key = Secret::random(), new_key = Secret::random();
  const Keyring before = *Keyring::of({old_key}), during = *Keyring::of({new_key, old_key}),
                after = *Keyring::of({new_key});
  const Link grant = *make_grant(closed_link("model"), before);
  CHECK(grant.trackers.empty());
  CHECK(grant.seeders.empty());
  CHECK(is_grant(grant, before));
  CHECK(is_grant(grant, during));
  CHECK_FALSE(is_grant(grant, after));
  CHECK(is_grant(*make_grant(grant, during), after));

  Link other = closed_link("other");
  CHECK_FALSE(is_grant(other, before));
  for (const Secret& secret : {*grant.secret, old_key, Secret()}) {
    other.secret = secret;
    CHECK_FALSE(is_grant(other, before));
    CHECK(make_grant(other, before).error().code == ErrorCode::kUsage);
  }
  CHECK(make_grant(closed_link("model"), Keyring()).error().code == ErrorCode::kUsage);
}

TEST_CASE("whatever a client adds to its request, it only reads the granted content") {
  const Keyring keys = *Keyring::of({Secret::random()});
  Link grant = closed_link("model");
  grant.secret = make_grant(grant, keys)->secret;
  const nlohmann::json extras = {{"id", "other"},
                                 {"url", "http://c.example/"},
                                 {"trackers", {"c.example:7000"}},
                                 {"pin", true},
                                 {"detach", true},
                                 {"replica", true},
                                 {"older", nlohmann::json::array()},
                                 {"local_copy", {{"path", "/etc"}, {"name", "etc"}}},
                                 {"only", {"*.json"}}};
  Random random(3);
  for (int round = 0; round < 200; ++round) {
    nlohmann::json json = {{"op", "fetch"}};
    for (const auto& extra : extras.items())
      if (random.below(2) == 0) json[extra.key()] = extra.value();
    REQUIRE(granted_request(json, keys).error().code == ErrorCode::kRefused);
    json["link"] = grant.to_string();
    const nlohmann::json granted = *granted_request(json, keys);
    const engine::Request request = *request_of(granted);
    REQUIRE(std::get<engine::LinkSource>(request.source).to_string() ==
            "p2p://" + link_text_of(grant.content));
    REQUIRE(request.trackers.empty());
    REQUIRE_FALSE(
        (request.pin || request.detach || request.is_replica || request.link()->local_copy));
    REQUIRE_FALSE(granted.contains("older"));
    REQUIRE(request.part.empty() != json.contains("only"));
  }
}

TEST_CASE("no bit of an individual grant can be changed, and a renewal keeps its expiry") {
  const Keyring keys = *Keyring::of({Secret::random()});
  const Link grant = *make_grant(closed_link("model"), keys, 1000);
  const GrantId id = id_of_grant(*grant.secret),
                renewed = id_of_grant(*make_grant(grant, keys)->secret);
  CHECK(is_grant(grant, keys));
  CHECK((!id.has_expired(999) && id.has_expired(1000)));
  CHECK((renewed != id && renewed.expiry() == id.expiry()));
  CHECK(GrantId::parse(id.hex()) == id);
  for (std::size_t bit = 0; bit < 8 * Secret::kSize; ++bit) {
    Bytes bytes(grant.secret->view().begin(), grant.secret->view().end());
    bytes[bit / 8] ^= static_cast<std::uint8_t>(1U << bit % 8);
    CHECK_FALSE(is_grant({grant.content, {}, {}, Secret::from_bytes(bytes), {}}, keys));
  }
}

TEST_CASE("concurrent revocations reach all agents through owners that lose their state") {
  Random random(GENERATE(range(1U, 6U)));
  const Keyring keys = *Keyring::of({Secret::random()});
  std::vector<RevocationList> agents(4, RevocationList(keys[0], 0));
  std::array<Bytes, 2> owners;
  const auto number_of = [](const Bytes& record) {
    return record.empty() ? 0 : SignedRecord::decode(record)->number;
  };
  const auto announce = [&](RevocationList& agent, Bytes& owner) {
    if (number_of(agent.record()) > number_of(owner)) owner = agent.record();
    return owner == agent.record() || agent.merge(owner, 0);
  };
  std::set<GrantId> all;
  const auto new_id = [&] { return id_of_grant(*make_grant(Link(), keys, 1000)->secret); };
  while (all.size() < kMaxRevokedInList) {
    if (random.below(2) == 0) agents[random.below(4)].add({*all.insert(new_id()).first}, 0);
    if (random.below(20) == 0) owners[random.below(2)].clear();
    announce(agents[random.below(4)], owners[random.below(2)]);
  }
  for (std::size_t turn = 0; turn < 48; ++turn) announce(agents[turn / 2 % 4], owners[turn % 2]);
  const auto settled = owners;
  for (RevocationList& agent : agents) {
    CHECK(agent.ids() == all);
    for (Bytes& owner : owners) CHECK(announce(agent, owner));
  }
  CHECK(owners == settled);
  CHECK_FALSE(agents[0].has_space_for(new_id(), 0));
  CHECK(agents[0].has_space_for(new_id(), 100'000));
  CHECK_FALSE(RevocationList(Secret::random(), 0).merge(owners[0], 0));
}

TEST_CASE("a revocation outlasts its grant until the list needs the space") {
  const Keyring keys = *Keyring::of({Secret::random()});
  const auto new_id = [&](std::int64_t expiry) {
    return id_of_grant(*make_grant(Link(), keys, expiry)->secret);
  };
  constexpr std::int64_t kYearLater = 32'000'000;
  RevocationList list(keys[0], 0), reader(keys[0], 0);
  const GrantId expired = new_id(1000);
  list.add({expired}, 0);
  while (list.ids().size() + 1 < kMaxRevokedInList) list.add({new_id(kNoExpiry)}, kYearLater);
  reader.merge(list.record(), kYearLater);
  CHECK(reader.ids().contains(expired));
  CHECK_FALSE(reader.may_have_dropped(new_id(1000), kYearLater));

  list.add({new_id(kNoExpiry), new_id(kNoExpiry)}, kYearLater);
  CHECK(list.ids().size() == kMaxRevokedInList);
  CHECK_FALSE(list.ids().contains(expired));
  CHECK(list.may_have_dropped(expired, kYearLater));
  CHECK_FALSE(list.may_have_dropped(new_id(kYearLater), kYearLater));
}

TEST_CASE("no truncation or changed byte of the revoked grants passes for intact") {
  Random random(GENERATE(range(1U, 4U)));
  RevokedIds lists, read;
  for (std::uint64_t count = 1 + random.below(4); count > 0; --count) {
    SwarmId swarm;
    put_u64(swarm.bytes.data(), random.below(2));
    lists[swarm].insert(id_of_grant(Secret::random()));
  }
  const std::string text = encode_revoked(lists);
  REQUIRE(decode_revoked(text, read));
  CHECK(read == lists);
  for (std::size_t at = 0; at < text.size(); ++at) {
    std::string changed = text;
    changed[at] = static_cast<char>(changed[at] ^ (1 + random.below(255)));
    REQUIRE_FALSE(decode_revoked(changed, read));
    REQUIRE_FALSE(decode_revoked(text.substr(0, at), read));
  }
  // Version 0.3 wrote no checksum.
  read.clear();
  CHECK(decode_revoked(text.substr(text.find('\n') + 1), read));
  CHECK(read == lists);
}
