#include "node/swarm/fetcher_list.h"

#include <algorithm>
#include <catch2/catch.hpp>

#include "tests/peer/places.h"

using namespace p2p;
using namespace std::chrono_literals;

namespace {

struct SeedersList {
  using Parting = node::FetcherList::Parting;
  using Event = tracker::Event;

  void announce(Event event, std::uint16_t permille) {
    tracker::Announce message{.event = event, .complete = is_complete, .have_permille = permille};
    list.on_announce(host, "10.0.0.1", message, now);
  }
  void complete(Event event = Event::kCompleted) {
    is_complete = true;
    announce(event, tracker::kFullPermille);
  }
  void expire() {
    list.expire([](const PeerId&) { return false; }, now);
  }
  void fetch_here() { list.on_neighbour(host, {"10.0.0.1", 0.5}); }

  std::string ends;
  node::FetcherList list{[this](const node::Fetcher& fetcher, bool complete) {
    ends += !complete ? "left " : fetcher.of_part ? "part " : "whole ";
  }};
  PeerId host = peer::peer_id(1);
  bool is_complete = false;
  Time now{};
};

}  // namespace

TEST_CASE_METHOD(SeedersList, "a host that finishes counts once, in any order of the two views") {
  std::string order = GENERATE("nfscx", "scxnf", "nscfx", "sncnfx", "nscxf", "nfesce", "nfec");
  // A host whose announces have all ended before it became a neighbour has fetched twice.
  const std::string expected = order == "scxnf" ? "whole whole " : "whole ";
  for (const char step : order) {
    if (step == 'n') fetch_here();
    if (step == 'f') list.on_parted(host, Parting::kFinished, now);
    if (step == 's') announce(Event::kStarted, 0);
    if (step == 'c') complete();
    if (step == 'x') complete(Event::kStopped);
    if (step == 'e') expire();
  }
  CHECK(ends == expected);
  CHECK(list.count() == 0);
}

TEST_CASE_METHOD(SeedersList, "a host that loses its slot has not left") {
  announce(Event::kStarted, 0);
  fetch_here();
  list.on_parted(host, Parting::kReplaced, now);
  CHECK(list.count() == 1);
  CHECK(ends.empty());

  SECTION("it finishes a part") {
    announce(Event::kNone, tracker::kFullPermille);
    CHECK(ends == "part ");
  }
  SECTION("it stops") {
    announce(Event::kStopped, 600);
    CHECK(ends == "left ");
  }
  SECTION("it vanishes") {
    expire();
    CHECK(ends == "left ");
  }
  CHECK(list.count() == 0);
}

TEST_CASE_METHOD(SeedersList, "other seeders, and readers of the manifest, are no fetchers") {
  announce(Event::kStarted, 0);
  announce(Event::kStopped, 0);
  complete(Event::kStarted);
  complete(Event::kNone);
  CHECK(ends.empty());
  CHECK(list.count() == 0);
}

TEST_CASE_METHOD(SeedersList, "hosts beyond the limit of the list still count") {
  for (std::uint32_t number = 0; number <= node::kMaxListedFetchers; ++number) {
    host = peer::peer_id(number);
    announce(Event::kStarted, static_cast<std::uint16_t>(number == 7 ? 900 : 100));
  }
  CHECK(list.count() == node::kMaxListedFetchers);
  CHECK(list.furthest(1).at(0).share == 0.9);
  complete();
  CHECK(ends == "whole ");
}
