#include "node/note_exchange.h"

#include <catch2/catch.hpp>
#include <list>

#include "crypto/digest.h"

using namespace p2p;
using namespace p2p::node;

namespace {

// A tracker, and hosts that all have the same note.
class NoteHosts {
 public:
  NoteHosts(std::size_t peers, std::vector<Bytes> pages)
      : note_(std::make_shared<const std::vector<Bytes>>(std::move(pages))) {
    add_node().answer_announces({});
    for (std::size_t i = 0; i <= peers; ++i) add_host();
  }

  // Repeats the survey until it has this many pages, since the hosts may not be listed yet.
  void survey_for(std::size_t pages) {
    const Time deadline = net::Loop::now() + std::chrono::seconds(60);
    while (heard.size() != pages && net::Loop::now() < deadline) {
      heard.clear();
      exchanges_.back().survey();
      loop_.run();
    }
    REQUIRE(heard.size() == pages);
  }

  std::vector<Bytes> heard;
  std::size_t asked = 0;

 private:
  Node& add_node() {
    Node& node =
        nodes_.emplace_back(loop_, net::TransportConfig{.accepted_psks = {key_}, .lanes = 0});
    REQUIRE(node.transport().listen({*IpAddress::parse("127.0.0.1"), 0}));
    return node;
  }

  void add_host() {
    Node& node = add_node();
    const SessionConfig config{
        {.content = {}, .listen_port = node.transport().local().port}, swarm_id_of({}, key_), key_};
    const LinkOwners owners{.trackers = {{"127.0.0.1", nodes_.front().transport().local().port}},
                            .tracker_psk = key_};
    const NoteExchange::Handlers handlers{
        [this](const auto& done) { done(note_); },
        [this](const Bytes& page, const Endpoint&) { heard.push_back(page); },
        [this](std::size_t peers) {
          asked = peers;
          loop_.stop();
        }};
    exchanges_.emplace_back(node, config, owners, handlers, false);
  }

  const NoteExchange::Note note_;
  const Secret key_ = Secret::random();
  net::Loop loop_;
  std::list<Node> nodes_;
  std::list<NoteExchange> exchanges_;
};

}  // namespace

TEST_CASE("a survey asks a limited number of peers") {
  NoteHosts hosts(kMaxSurveyedPeers + 5, {Bytes(10)});
  hosts.survey_for(kMaxSurveyedPeers);
  CHECK(hosts.asked == kMaxSurveyedPeers);
}

TEST_CASE("a survey reads a limited number of pages, of any length") {
  const std::size_t part = peer::kMaxManifestPartBytes;
  for (const std::size_t bytes : {std::size_t{1}, part, part + 1, 2 * part}) {
    NoteHosts hosts(1, {Bytes(bytes, 1), Bytes(bytes, 2), Bytes(1)});
    hosts.survey_for(kMaxNotePages);
    CHECK((hosts.heard == std::vector{Bytes(bytes, 1), Bytes(bytes, 2)}));
  }
}

TEST_CASE("a survey skips a page beyond its limit of bytes") {
  NoteHosts hosts(1, {Bytes(kMaxSurveyBytes + 1), Bytes(5)});
  hosts.survey_for(1);
  CHECK(hosts.heard.front().size() == 5);
}
