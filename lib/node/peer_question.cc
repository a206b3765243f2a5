#include "node/peer_question.h"

#include <utility>

namespace p2p::node {

PeerQuestion::PeerQuestion(Node& node, const QuestionConfig& config,
                           std::function<void(std::optional<Bytes>)> done)
    : node_(node),
      swarm_(config.swarm),
      done_(std::move(done)),
      timer_(node.loop(), [this] { end(std::nullopt); }) {
  SessionConfig session{{.content = config.content,
                         .listen_port = node.transport().local().port,
                         .may_read_origin = false},
                        config.swarm,
                        config.psk};
  SessionHandlers handlers;
  handlers.on_manifest = [this](Bytes encoded) { end(std::move(encoded)); };
  handlers.on_source_failed = [](const Error&) {};
  if (config.ends_if_alone) handlers.on_alone = [this] { end(std::nullopt); };
  HostedSwarm& swarm = node.host(std::move(session), std::move(handlers));
  timer_.arm(net::Loop::now() + config.time);
  node.announce(swarm, config.owners);
}

PeerQuestion::~PeerQuestion() { node_.drop(swarm_); }

void PeerQuestion::end(std::optional<Bytes> answer) {
  timer_.arm(kNever);
  if (done_) std::exchange(done_, nullptr)(std::move(answer));
}

}  // namespace p2p::node
