// A PeerBook with its clock and its actions at hand.
#pragma once

#include <algorithm>
#include <vector>

#include "peer/peer_book.h"
#include "tests/peer/places.h"

namespace p2p::peer {

struct Keeper {
  explicit Keeper(PeerBookConfig config = {}, std::uint64_t seed = 1)
      : book(with_self(config), Random(seed), now) {}
  static PeerBookConfig with_self(PeerBookConfig config) {
    config.self = peer_id(1000);
    return config;
  }

  void drain() {
    while (auto action = book.poll_action()) {
      if (const auto* dial = std::get_if<Dial>(&*action)) {
        dials.push_back(dial->endpoint);
      } else if (const auto* close = std::get_if<Close>(&*action)) {
        closes.push_back(*close);
      } else if (const auto* beat = std::get_if<SendHeartbeat>(&*action)) {
        heartbeats.push_back(*beat);
      } else {
        peers.push_back(std::get<SendPeers>(*action));
      }
    }
  }
  void candidates(const std::vector<Endpoint>& endpoints, bool lasting = false) {
    book.on_candidates(endpoints, lasting, now);
    drain();
  }
  // They dialled us, and listen at place(number).
  bool comes(ConnectionId connection, std::uint32_t number, bool listens = true,
             const std::string& zone = "") {
    const bool stays =
        book.on_joined(connection, peer_id(number), {},
                       listens ? std::optional(place(number)) : std::nullopt, zone, now);
    drain();
    return stays;
  }
  // Our dial went through.
  bool answers(ConnectionId connection, const Endpoint& endpoint, std::uint32_t number,
               const std::string& zone = "") {
    const bool stays = book.on_joined(connection, peer_id(number), endpoint, endpoint, zone, now);
    drain();
    return stays;
  }
  void fails(const Endpoint& endpoint, bool for_good = false) {
    book.on_dial_failed(endpoint, for_good, now);
    drain();
  }
  void goes(ConnectionId connection) {
    book.on_disconnected(connection, now);
    drain();
  }
  void feels(Hunger hunger) {
    book.set_hunger(hunger, now);
    drain();
  }
  void wait(Duration duration) {
    const Time end = now + duration;
    while (book.next_timeout() <= end) {
      now = std::max(now, book.next_timeout());
      book.on_timeout(now);
      drain();
    }
    now = end;
  }

  Time now{};
  PeerBook book;
  std::vector<Endpoint> dials;
  std::vector<Close> closes;
  std::vector<SendPeers> peers;
  std::vector<SendHeartbeat> heartbeats;
};

}  // namespace p2p::peer
