// Prefixes on a connection, with a sender or a receiver that lies. Neither may learn anything of
// older files that it does not have.
#include <catch2/catch.hpp>

#include "net/connection/chunk_inbox.h"
#include "net/connection/prefix_offers.h"
#include "tests/content/programs.h"
#include "tests/net/chunk_sender.h"

using namespace p2p;
using namespace p2p::net;
using namespace p2p::test;

namespace {

constexpr ChunkIndex kUpdatedChunks = 80;
using Use = PrefixKey::Use;

// A transport that has the older version, and a scripted peer that is connected to it.
struct Update {
  const std::string text = program(kUpdatedChunks * kMinChunkBytes, 1), pin = "PIN=4711\n";
  const MemoryFolder old{{{"a", text}, {"b", pin}}}, next{{{"a", recompiled(text)}, {"b", pin}}};
  const std::shared_ptr<OlderFiles> older =
      std::make_shared<OlderFiles>(next.manifest, old.as_older());
  const std::shared_ptr<const PrefixPlan> plan = std::make_shared<PrefixPlan>(
      PrefixPlan::Job{older, Bitfield(kUpdatedChunks + 1), {}, [](const Bytes&) { return 0; }});
  RandomChunks content = with_plan();
  Receiver product{content};
  Sender other{product, content};
  const PrefixKey key = other.peer().prefix_key();

  // The product refuses offers until its thread has attached the content, which precedes this.
  Update() {
    product.command([this](Transport& transport) {
      transport.send(other.id(), peer::Message(peer::Cancel{0}));
    });
    other.peer().expect<peer::Cancel>();
  }

  RandomChunks with_plan() const {
    RandomChunks chunks(1, kMinChunkBytes);
    chunks.chunks.clear();
    for (ChunkIndex i = 0; i <= kUpdatedChunks; ++i)
      chunks.chunks.emplace_back(next.chunk(i).begin(), next.chunk(i).end());
    ContentIo io{next.manifest, next.data->layout(), next.data, std::make_shared<NoDisk>()};
    io.prefixes = plan;
    chunks.io = std::make_shared<const ContentIo>(std::move(io));
    return chunks;
  }

  // As a sender: the product requests the chunk, which comes encoded against `prefix`.
  void send_against(ChunkIndex chunk, ByteView prefix, std::optional<std::uint64_t> tag = {}) {
    other.ask(chunk);
    Bytes block = content.chunks[chunk];
    const std::uint64_t proof = tag.value_or(key.own_tag(Use::kFrame, chunk, chunk_digest(prefix)));
    block.resize(compress(block, Effort::kFast, {{prefix, proof, 0, kMinChunkBytes}})
                     .at(0)
                     .compressed_bytes);
    other.peer().say_data(chunk, kCompressedBit | kPrefixBit, block);
  }
  std::uint64_t true_tag(ChunkIndex chunk) const {
    return key.own_tag(Use::kFrame, chunk, plan->find(chunk)->digest);
  }
  void expect_misfit(ChunkIndex chunk) {
    product.wait_for<ChunkMisfit>(other.id(), [&](const auto& one) { return one.chunk == chunk; });
  }
  std::string closing() { return product.wait_for<Closed>(other.id()).why.message; }

  // As a receiver: returns the data frame that the product sends after this offer.
  Bytes frame_after(const PrefixOffer& offer) {
    const std::size_t heard = product.heard(other.id()).size();
    other.peer().say(peer::Message(peer::Prefixes{{offer}}));
    product.wait_until([&](const std::vector<Event>& events) {
      return std::any_of(
          events.begin() + std::ptrdiff_t(heard), events.end(),
          [](const Event& one) { return std::holds_alternative<Received>(one.what); });
    });
    product.command([this, chunk = offer.chunk](Transport& transport) {
      transport.send_chunk(other.id(), chunk, older);
    });

    const Bytes first = other.peer().next_frame().value().body;
    for (Bytes body = first; plain_end(body) < content.length_of(offer.chunk);)
      body = other.peer().next_frame().value().body;
    return first;
  }
  static std::size_t plain_end(const Bytes& body) {
    const std::uint32_t offset = get_u32(&body[4]);
    return (offset & kCompressedBit) != 0 ? SIZE_MAX : offset + body.size() - kDataHeaderBytes;
  }
  bool is_encoded_after(const PrefixOffer& offer) {
    return (get_u32(&frame_after(offer)[4]) & kPrefixBit) != 0;
  }
  PrefixOffer guess(ChunkIndex chunk, std::vector<PrefixSpan> spans, std::string_view bytes) {
    return {chunk, key.own_tag(Use::kOffer, chunk, chunk_digest(bytes_of(bytes))),
            std::move(spans)};
  }
};

}  // namespace

TEST_CASE("a chunk that is encoded against the offered prefix is verified") {
  Update update;
  update.send_against(3, update.plan->load(3).value());
  update.other.check_verified(3);

  // The offer is used up.
  update.send_against(3, update.plan->load(3).value());
  CHECK_THAT(update.closing(), Catch::Contains("not offered"));
}

TEST_CASE("a sender that knows all of a prefix but one byte cannot test a guess of it") {
  Update update;
  Bytes known = update.plan->load(3).value();
  const Bytes real = known;
  known[70'000] ^= 1;
  // The frame itself would verify with the right guess, and not with the wrong one.
  update.send_against(3, GENERATE(true, false) ? real : known,
                      update.key.own_tag(Use::kFrame, 3, chunk_digest(known)));
  CHECK_THAT(update.closing(), Catch::Contains("without proving"));
  for (const Event& event : update.product.heard(update.other.id()))
    CHECK_FALSE((std::holds_alternative<ChunkVerified>(event.what) ||
                 std::holds_alternative<ChunkMisfit>(event.what)));
}

TEST_CASE("a sender cannot prove a prefix by a tag that it has seen") {
  Update update;
  const Digest digest = update.plan->find(3)->digest;
  const PrefixKey elsewhere(Secret::random(), true);
  update.send_against(3, update.plan->load(3).value(),
                      std::array{elsewhere.own_tag(Use::kFrame, 3, digest),
                                 update.key.peer_tag(Use::kOffer, 3, digest),
                                 update.key.peer_tag(Use::kFrame, 3, digest),
                                 update.true_tag(4)}[GENERATE(0U, 1U, 2U, 3U)]);
  CHECK_THAT(update.closing(), Catch::Contains("without proving"));
}

TEST_CASE("a chunk without an offer takes no prefix") {
  Update update;
  update.plan->set_stored(3);
  update.send_against(3, update.plan->load(3).value());
  CHECK_THAT(update.closing(), Catch::Contains("not offered"));
}

TEST_CASE("older bytes that change after their offer are never a prefix") {
  Update update;
  Bytes prefix = update.plan->load(3).value();
  const std::size_t at = text_of(update.old.data->bytes()).find(text_of(prefix)) + 70'000;
  update.old.data->text()[at] = '!';
  prefix[70'000] = '!';

  update.send_against(3, prefix, update.true_tag(3));
  update.expect_misfit(3);
}

TEST_CASE("after three misfits a sender may send only plain frames") {
  Update update;
  for (ChunkIndex chunk = 0; chunk < SentOffers::kMaxMisfits; ++chunk) {
    update.send_against(chunk, update.next.chunk(chunk), update.true_tag(chunk));
    update.expect_misfit(chunk);
  }
  CHECK(update.other.peer().expect<peer::Prefixes>().offers.empty());
  update.other.check_transfer(0);

  update.send_against(9, update.plan->load(9).value());
  CHECK_THAT(update.closing(), Catch::Contains("not offered"));
}

TEST_CASE("a receiver that proves a prefix gets the chunk in a fraction of its bytes") {
  Update update;
  const Bytes body = update.frame_after(PrefixPlan::offer(*update.plan->find(3), update.key));
  REQUIRE(get_u32(&body[4]) == (kCompressedBit | kPrefixBit));
  CHECK(body.size() < kMinChunkBytes / 20);

  PrefixedFrame frame = PrefixedFrame::parse(ByteView(body).subspan(kDataHeaderBytes)).value();
  CHECK(frame.tag == update.key.peer_tag(Use::kFrame, 3, update.plan->find(3)->digest));
  frame.ranges = {{0, kMinChunkBytes}};
  Bytes chunk(kMinChunkBytes);
  CHECK(frame.decode(update.plan->load(3).value(), chunk));
  CHECK(chunk == update.content.chunks[3]);
}

TEST_CASE("a receiver can confirm no less than a whole block of the older version") {
  Update update;
  const std::string block = update.text.substr(0, kPrefixBlockBytes);
  CHECK(update.is_encoded_after(update.guess(0, {{0, 0, 1}}, block)));

  // Right guesses of one more byte, of a short file, and of both.
  CHECK_FALSE(update.is_encoded_after(
      update.guess(0, {{0, 0, 1}}, update.text.substr(0, kPrefixBlockBytes + 1))));
  CHECK_FALSE(update.is_encoded_after(update.guess(0, {{1, 0, 1}}, update.pin)));
  CHECK_FALSE(update.is_encoded_after(update.guess(0, {{0, 0, 1}, {1, 0, 1}}, block + update.pin)));
  // Blocks and entries that do not exist, more than a prefix may have, and the product's own tag.
  CHECK_FALSE(update.is_encoded_after(update.guess(0, {{0, UINT32_MAX, UINT32_MAX}}, "")));
  CHECK_FALSE(update.is_encoded_after(update.guess(0, {{2, 0, 1}}, "")));
  CHECK_FALSE(update.is_encoded_after(update.guess(0, {{0, 0, 4 * kUpdatedChunks}}, update.text)));
  CHECK_FALSE(update.is_encoded_after(
      {0, update.key.peer_tag(Use::kOffer, 0, chunk_digest(bytes_of(block))), {{0, 0, 1}}}));
}

TEST_CASE("after many wrong guesses, a receiver's offers are ignored") {
  Update update;
  for (ChunkIndex i = 0; i < ReceivedOffers::kMaxMismatches; ++i)
    REQUIRE_FALSE(update.is_encoded_after(update.guess(i, {{0, 0, 1}}, "wrong")));
  CHECK_FALSE(update.is_encoded_after(PrefixPlan::offer(*update.plan->find(70), update.key)));
}

TEST_CASE("the offers of a connection have a limit") {
  ReceivedOffers offers;
  const peer::Prefixes message{{{0, 0, std::vector<PrefixSpan>(peer::kMaxSpansInMessage)}}};
  for (std::size_t i = 0; i < kMaxPrefixSpans / peer::kMaxSpansInMessage; ++i)
    REQUIRE(offers.on_prefixes(message));
  CHECK(offers.on_prefixes({{{0, 0, {{}}}}}).error().code == ErrorCode::kLimit);
}

TEST_CASE("a compressed message is no longer than a plain one may be") {
  Update update;
  const auto send = [&](std::size_t chunks) {
    Bytes body = {kCompressedMessage};
    REQUIRE(append_compressed(
        encode_wire(peer::Message(peer::Have{std::vector<ChunkIndex>(chunks)})), body));
    update.other.send(update.other.peer().seal(FrameKind::kMessage, body));
  };
  send(kSmallBudget.message_bytes / 2);
  update.product.wait_for<Received>(update.other.id());
  send(kSmallBudget.message_bytes);
  CHECK_THAT(update.closing(), Catch::Contains("without a valid size"));
}
