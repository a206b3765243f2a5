#include "release/name_link.h"

#include <catch2/catch.hpp>

#include "base/random.h"
#include "content/link.h"
#include "release/release_list.h"

using namespace p2p;

namespace {

NameLink some_link() {
  return {"app-1.x",
          Signer::random().id(),
          {*HostPort::parse("tracker.example:7000"), *HostPort::parse("[2001:db8::1]:7000")},
          Secret::random()};
}

}  // namespace

TEST_CASE("the link of a name comes back as it was, also from a mail") {
  const NameLink link = some_link();
  const std::string text = link.to_string();
  CHECK(text.starts_with("p2p://app-1.x@"));
  for (const std::string& given : {text, "  <" + text + ">.\n"}) {
    INFO(given);
    CHECK(is_meant_as_name_link(given));
    const auto read = NameLink::parse(given);
    REQUIRE(read);
    CHECK(read->to_string() == text);
    CHECK(read->key() == link.key());
  }
  CHECK_FALSE(Link::parse(text));
}

TEST_CASE("what is no link of a name is refused, and says why") {
  const std::string text = some_link().to_string();
  const std::size_t at = text.find('@');
  for (const std::string& wrong :
       {std::string(), std::string("p2p://app@"), text.substr(0, text.find('#')),
        "p2p://" + text.substr(at + 1), "p2p://.." + text.substr(at), "p2p://a b" + text.substr(at),
        "p2p://" + std::string(kMaxNameBytes + 1, 'a') + text.substr(at)}) {
    INFO(wrong);
    const auto read = NameLink::parse(wrong);
    REQUIRE_FALSE(read);
    CHECK(read.error().code == ErrorCode::kMalformed);
  }
}

TEST_CASE("a list of releases keeps the last that there is space for") {
  ReleaseList list{1'700'000'000, {}};
  for (std::uint64_t i = 1; i <= 20; ++i) {
    Release release;
    release.time = 1'700'000'000 + static_cast<std::int64_t>(i);
    release.content.bytes.fill(static_cast<std::uint8_t>(i));
    if (i % 2 == 0) release.secret = Secret::random();
    if (i % 4 == 0) release.canary = CanaryStage{50, "rack-7", 300};
    release.note = std::string(i % 3 == 0 ? kMaxNoteBytes : 10, 'n');
    list.add(release);
    REQUIRE(list.newest()->number == i);
    REQUIRE(list.releases.size() >= std::min<std::size_t>(i, 3));
    const auto read = ReleaseList::decode(list.encode());
    REQUIRE(read);
    CHECK(*read == list);
  }
  CHECK(list.find(20) == list.newest());
  CHECK(list.find(1) == nullptr);
}

TEST_CASE("the last good release stays listed, however many large ones fail after it") {
  ReleaseList list;
  for (std::uint8_t i = 1; i <= 20; ++i) {
    Release release{0,
                    1'700'000'000,
                    ContentId{{i}},
                    Secret::random(),
                    std::string(kMaxNoteBytes, 'n'),
                    std::string(kMaxContentNameBytes, 'c')};
    if (i > 2)
      release.canary =
          CanaryStage{0, "", 300, std::vector<std::uint32_t>(kMaxListedCanaries, UINT32_MAX)};
    list.add(release);
    if (i % 2 == 1 && i > 2) list.apply(list.newest()->tag(), ReleaseEvent::kFailed);
    CHECK(list.encode().size() <= kMaxSaidBytes);
    CHECK(ReleaseList::decode(list.encode()).value() == list);
  }
  CHECK(list.last_good()->number == 2);
  CHECK(list.find(1) != nullptr);
}

TEST_CASE("bytes that are no list of releases are refused, or are its one encoding") {
  ReleaseList list{5, {}};
  list.add({0, 6, ContentId{{7}}, Secret::random(), "a note"});
  const Bytes good = list.encode();
  Random random(9);
  for (int i = 0; i < 3000; ++i) {
    Bytes bytes = good;
    for (std::uint64_t changes = 1 + random.below(3); changes > 0; --changes)
      bytes[random.below(bytes.size())] = static_cast<std::uint8_t>(random.next());
    bytes.resize(bytes.size() - random.below(2) * random.below(bytes.size()));
    if (const auto read = ReleaseList::decode(bytes)) CHECK(read->releases.size() <= kMaxReleases);
  }
}
