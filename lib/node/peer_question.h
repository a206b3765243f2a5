// PeerQuestion: asks the peers of a swarm for what they offer in place of a manifest: how long a
// blob is, or a note. The first answer counts; who asks judges it.
#pragma once

#include <functional>
#include <optional>

#include "node/link_owners.h"
#include "node/node.h"

namespace p2p::node {

struct QuestionConfig {
  ContentId content;
  SwarmId swarm;  // which the node must not host
  Secret psk;
  LinkOwners owners;
  Duration time{0};
  bool ends_if_alone = false;  // as soon as the owners know no peer
};

class PeerQuestion {
 public:
  // `done` is called once, from within anything; this may be destroyed after it, not within.
  PeerQuestion(Node& node, const QuestionConfig& config,
               std::function<void(std::optional<Bytes>)> done);
  // The node hosts the swarm no more.
  ~PeerQuestion();

 private:
  void end(std::optional<Bytes> answer);

  Node& node_;
  SwarmId swarm_;
  std::function<void(std::optional<Bytes>)> done_;
  net::Timer timer_;
};

}  // namespace p2p::node
