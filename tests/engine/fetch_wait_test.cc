#include <catch2/catch.hpp>

#include "engine/download/peer_search.h"
#include "engine/fetch_progress.h"
#include "net/terminal_text.h"

using namespace p2p;
using namespace p2p::engine;
using namespace p2p::net;
using std::chrono::milliseconds;

TEST_CASE("who waits hears who was asked, and until when") {
  engine::PeerSearch search;
  search.asked = {"tracker.example:7000"};
  search.silent_seeders = {"10.0.0.7:4711", "10.0.0.8:4711"};
  const FetchWait wait{"looking for peers", search.text(), milliseconds(27'400)};
  CHECK(wait.text(200) ==
        "looking for peers: queried tracker.example:7000, 2 seeders are unreachable; timeout in 28 "
        "s");
  CHECK(wait.text(39) == "looking for peers; timeout in 28 s");
  for (std::size_t columns = 35; columns < 100; ++columns)
    CHECK(text_width(wait.text(columns)) <= columns);
}

TEST_CASE("who refuses the key is not said to be silent") {
  engine::PeerSearch search;
  search.refusing = {"10.0.0.7:4711"};
  CHECK(search.text() == "10.0.0.7:4711 rejected the key");
}

TEST_CASE("of each kind one is named and more are counted") {
  engine::PeerSearch search;
  search.silent = {"a:1"};
  search.called = {"b:2"};
  search.called_seeders = {"10.0.0.7:4711"};
  search.silent_peers = 1;
  CHECK(search.text() ==
        "tracker a:1 is unreachable, querying b:2, connecting to seeder 10.0.0.7:4711, 1 peer is "
        "unreachable");
  CHECK(engine::PeerSearch().text().empty());
  CHECK(FetchWait{"looking for peers", "", std::nullopt}.text(80) == "looking for peers");
}

TEST_CASE("a full peer is not called unreachable") {
  engine::PeerSearch search;
  search.full_peers = 3;
  CHECK(search.text() == "3 peers have no free slot");
}

TEST_CASE("an error names the seeder's answer, and not the crowd's") {
  engine::PeerSearch search;
  search.peer_failures = {"a", "b", "c", "d"};
  CHECK(search.outcome() == "a; b; c; and 1 more");
  search.seeder_failures = {"the seeder's answer"};
  CHECK(search.outcome() == "the seeder's answer");
  search.owner_failures = {"the tracker's"};
  CHECK(search.outcome() == "the seeder's answer; the tracker's");
}

TEST_CASE("the advice after a timeout follows the evidence") {
  engine::PeerSearch search;
  search.is_seeder_full = true;
  CHECK_THAT(search.advice(), Catch::Contains("other hosts have its slots"));
  search.overflow = {"the table has overflowed", "raise gc_thresh3"};
  CHECK(search.advice() == "Also, the table has overflowed: raise gc_thresh3.");
  search.mute = "10.0.0.7:4711";
  CHECK(search.outcome() == "the handshake with 10.0.0.7:4711 passed, but no data is arriving");
  CHECK_THAT(search.advice(), Catch::Contains("MTU"));
}
