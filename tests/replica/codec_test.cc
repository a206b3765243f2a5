#include <catch2/catch.hpp>

#include "replica/holder.h"
#include "replica/stream.h"
#include "tests/replica/samples.h"

using namespace p2p;
using namespace p2p::replica;
using namespace p2p::replica::test;

namespace {

Request image_request(std::size_t layers) {
  Request request{.id = request_id("debian:12"),
                  .version = 7,
                  .copies = kAllHosts,
                  .is_image = true,
                  .resolved = 5};
  for (std::size_t i = 0; i < layers; ++i)
    request.items.push_back(layer(i, std::uint64_t{1} << 33));
  return request;
}

Message random_replica_message(Random& random) {
  const auto count = [&] { return static_cast<std::uint32_t>(random.next() >> random.below(64)); };
  const std::string text(random.below(kMaxProblemBytes), static_cast<char>(random.next()));
  const RequestPtr request = shared(
      random.chance(0.5) ? image_request(1 + random.below(kMaxItems))
                         : content_request(random.next(), count() % kMaxCopies, count(), count()));
  const std::vector<Message> all = {
      hello(random.next(), "rack-7", random.next()),
      Report{request, CopyState::kNoSource, text},
      Synced(),
      Ping(),
      Pong{count()},
      Order{request, Verdict::kRelease, true, count()},
      Submit{request, true},
      Query{Query::Kind::kByText, request->id, text},
      Tally{request, count(), count(), count(), count(), count(), Shortage::kNoSpace, text},
      Location{{text, text, "zone"}, CopyState::kComplete, true, text},
      Overview{count(), random.next(), random.next(), count(), true, true, text, count(), count()},
      Pong{count(), count(), Role::kStopping, {count(), count(), text}},
      Query{Query::Kind::kById, {}, text, Query::Extra::kRetire, text},
      Health{random.next(), random.next(), random.next(), text, random.next()},
      Health{.limits = RateLimits{random.next(), count(), count(), count()}},
      RateLimits{random.next(), count(), count(), count()},
      Tally{.request = request, .down_hosts = DownHosts{count(), {{text, text, "zone"}}}},
      HostRow{{text, text, "zone"},
              "0.3.0",
              HostRow::State::kRetired,
              count(),
              random.next(),
              count(),
              count(),
              count(),
              text,
              random.below(2) == 0,
              random.below(2) == 0 ? UINT64_MAX : count(),
              random.below(2) == 0 ? kLegacyMaxReplicas : count()}};
  return all[random.below(all.size())];
}

}  // namespace

TEST_CASE("any messages cross a stream whole and in order, within its window") {
  Random random(2026);
  std::vector<Message> sent, received;
  for (int i = 0; i < 300; ++i) sent.push_back(random_replica_message(random));
  Stream sender({}), receiver({});
  std::size_t next = 0;
  const auto pull = [&] { return next < sent.size() ? std::optional(sent[next++]) : std::nullopt; };
  do {
    unsigned frames = 0;
    while (const auto frame = sender.poll_frame(pull)) {
      REQUIRE(++frames <= kFramesInFlight);
      const auto carried = tracker::decode(tracker::encode(*frame));
      REQUIRE(carried);
      const auto messages = receiver.read(std::get<tracker::ReplicaFrame>(*carried));
      REQUIRE(messages);
      received.insert(received.end(), messages->begin(), messages->end());
    }
    if (const auto ack = receiver.poll_frame([] { return std::optional<Message>(); }))
      REQUIRE(sender.read(*ack));
  } while (received.size() < sent.size());
  CHECK_FALSE(sender.awaits_ack());
  for (std::size_t i = 0; i < sent.size(); ++i) REQUIRE(encode(received[i]) == encode(sent[i]));
}

TEST_CASE("a stream refuses frames beyond its window") {
  CHECK_FALSE(Stream({}).read({{}, 1}));
  Stream stream({});
  for (unsigned i = 0; i < kFramesInFlight; ++i) REQUIRE(stream.read({{}, 0, false, {0xff}}));
  CHECK_FALSE(stream.read({{}, 0, false, {0xff}}));
}

TEST_CASE("a truncated replica message is refused, and a changed one has one encoding") {
  Random random(5);
  for (int round = 0; round < 300; ++round) {
    Bytes bytes = encode(random_replica_message(random));
    REQUIRE_FALSE(decode(ByteView(bytes).first(random.below(bytes.size()))));
    bytes[random.below(bytes.size())] = static_cast<std::uint8_t>(random.next());
    if (const auto changed = decode(bytes); changed && *changed)
      REQUIRE(encode(**decode(encode(**changed))) == encode(**changed));
  }
}

TEST_CASE("messages and fields of a later version are skipped") {
  CHECK_FALSE(decode(Bytes{0x92, 99, 7}).value().has_value());
  CHECK(encode(Pong{12}) == Bytes{0x97, 5, 12, 0, 0, 0, 0, 0xa0});
  CHECK(std::get<Pong>(**decode(Bytes{0x98, 5, 12, 7, 0, 0, 0, 0xa0, 0xc3})).unix_ms == 7);
}

TEST_CASE("a request is the same without its owner") {
  Request plain = content_request(1, 2);
  plain.id = request_id(*plain.content(), "key");
  Request owned = plain;
  owned.owner = "name prod, release 3";
  CHECK(Request::decode(owned.encode())->owner == owned.owner);
  CHECK((owned == plain && !owned.supersedes(plain) && !plain.supersedes(owned)));
  CHECK(plain.owner_text() == "a name");
  CHECK(content_request(1, 2).owner_text() == "operator");
  owned.owner.assign(kMaxOwnerBytes + 1, 'x');
  CHECK_FALSE(Request::decode(owned.encode()));
}

TEST_CASE("the planner's file and the holder's extras come back, and any damage is noticed") {
  Request request = content_request(1, 3);
  request.expires = 99;
  const Bytes planner = encode_planner_file({{1, 2, 3, 4}, {shared(request)}});
  CHECK(*decode_planner_file(planner)->requests.at(0) == request);
  const Bytes extras = encode_holder_extras({{{shared(request), true, 7}}, true});
  HolderState state{{{shared(request)}}};
  REQUIRE(decode_holder_extras(extras, state));
  CHECK((state.is_draining && state.requests[0].expires_at_uptime == 7));
  for (const Bytes& file : {planner, extras})
    for (std::size_t i = 0; i < file.size(); ++i) {
      Bytes damaged = file;
      damaged[i] ^= 1;
      REQUIRE_FALSE((decode_planner_file(damaged) || decode_holder_extras(damaged, state)));
    }
}

TEST_CASE("a request outside its limits, or without a way to its data, is refused") {
  const auto is_read = [](const Request& request) {
    const auto decoded = Request::decode(request.encode());
    return decoded && *decoded == request;
  };
  CHECK(is_read(image_request(kMaxItems)));
  CHECK_FALSE(is_read(image_request(kMaxItems + 1)));
  CHECK_FALSE(is_read(image_request(0)));
  CHECK(is_read(content_request(1, kMaxCopies)));
  CHECK_FALSE(is_read(content_request(1, kMaxCopies + 1)));
  Request request = content_request(1, 3);
  CHECK(is_read(request.withdrawn()));
  request.name.assign(kMaxRequestNameBytes + 1, 'x');
  CHECK_FALSE(is_read(request));
  for (const std::string& link :
       {content_request(2, 3).link, std::string("https://example.org/a"), std::string()}) {
    request = content_request(1, 3);
    request.link = link;
    CHECK_FALSE(is_read(request));
  }
  request = image_request(kMaxItems);
  for (Item& item : request.items) item.blob->file_name.assign(kMaxFileNameBytes, 'x');
  CHECK(Request::decode(request.encode()).error().code == ErrorCode::kLimit);
}

TEST_CASE("of two requests with one version, everybody prefers the same") {
  const Request two = content_request(1, 2), three = content_request(1, 3);
  CHECK(two.supersedes(three) != three.supersedes(two));
  CHECK_FALSE(two.supersedes(two));
  CHECK(two.withdrawn().supersedes(three));
}

TEST_CASE("the replica file comes back, and any damage is noticed") {
  const Bytes file = encode_holder_file(
      {{shared(content_request(1, 3)), true}, {shared(image_request(2)), false}});
  const auto stored = decode_holder_file(file);
  REQUIRE(stored);
  CHECK((stored->at(0).is_held && *stored->at(1).request == image_request(2)));
  for (std::size_t i = 0; i < file.size(); ++i) {
    Bytes damaged = file;
    damaged[i] ^= 1;
    REQUIRE_FALSE(decode_holder_file(damaged));
    REQUIRE_FALSE(decode_holder_file(ByteView(file).first(i)));
  }
}

TEST_CASE("a stored request keeps the mark that 0.8.0 has signed for a content with cuts") {
  Request marked = content_request(1, 2);
  marked.resolved = 1;
  CHECK(Request::decode(marked.encode())->resolved == 1);
}

TEST_CASE("a host's limit of replicas is sent also without the optional elements before it") {
  for (const std::uint32_t limit : {kLegacyMaxReplicas, kMaxReplicasOfHost}) {
    CHECK(std::get<Hello>(**decode(encode(Hello{.max_replicas = limit}))).max_replicas == limit);
    CHECK(std::get<HostRow>(**decode(encode(HostRow{.max_replicas = limit}))).max_replicas ==
          limit);
  }
}

TEST_CASE("remembered encodings change no file, and end with their requests") {
  Random random(7);
  EncodedRequests last;
  std::vector<StoredRequest> stored;
  for (std::uint64_t version = 1; version <= 50; ++version) {
    stored.resize(random.below(stored.size() + 1));
    while (random.chance(0.8))
      stored.push_back({shared(content_request(stored.size(), 1, 100, version))});
    for (StoredRequest& each : stored) each.is_held = random.chance(0.5);
    if (version % 4 != 0)
      std::ranges::sort(stored, {}, [](const StoredRequest& each) { return each.request->id; });

    REQUIRE(encode_holder_file(stored, &last) == encode_holder_file(stored));
    REQUIRE(last.size() == stored.size());
  }
}
