#include "node/lookup_client.h"

#include <algorithm>
#include <ctime>
#include <utility>

#include "tracker/swarm_view.h"

namespace p2p::node {
LookupClient::LookupClient(net::Loop& loop, const SwarmId& swarm, net::TransportConfig config)
    : loop_(loop),
      swarm_(swarm),
      transport_(loop, std::move(config), [this](const net::Event& event) { on_event(event); }) {}

std::size_t LookupClient::ask(const OwnerAddress& owner, Options options) {
  const std::size_t number = questions_.size();
  questions_.push_back({owner, std::move(options), {}, std::nullopt});
  loop_.resolve(owner.where, lifetime_.guard([this, number](Result<std::vector<Endpoint>> found) {
    if (!found) return dial(number, found.error());
    questions_[number].trace.is_resolved = true;
    questions_[number].places.assign(found->rbegin(), found->rend());
    dial(number, unreachable_error(Cause::kDns, "it has no address"));
  }));
  return number;
}

// The next place; where there is none, that is why.
void LookupClient::dial(std::size_t number, const Error& why) {
  Question& question = questions_[number];
  if (question.answer) return;
  if (question.places.empty()) return question.end(why);
  by_connection_[transport_.dial_with_any(question.places.back(), question.options.psks)] = number;
  question.places.pop_back();
}

void LookupClient::on_event(const net::Event& event) {
  const auto found = by_connection_.find(event.connection);
  if (found == by_connection_.end()) return;
  const std::size_t number = found->second;
  Question& question = questions_[number];
  Trace& trace = question.trace;
  if (const auto* opened = std::get_if<net::Opened>(&event.what)) {
    trace.opened = *opened;
    if (question.options.handshake_only) {
      question.end(std::vector<tracker::PeerRecord>());
      return transport_.close(event.connection);
    }
    transport_.send(event.connection, tracker::Message(tracker::Lookup{swarm_, kMaxPeersInMessage,
                                                                       question.options.watches}));
    const auto& request = question.options.connect_back;
    trace.awaits_connect_back = request.has_value();
    if (trace.awaits_connect_back) transport_.send(event.connection, tracker::Message(*request));
  } else if (const auto* closed = std::get_if<net::Closed>(&event.what)) {
    by_connection_.erase(found);
    trace.awaits_connect_back = false;
    dial(number, explain_refusal(question.owner, closed->why));
  } else if (const auto* received = std::get_if<net::Received>(&event.what)) {
    const auto* message = std::get_if<tracker::Message>(&received->message);
    if (!message) return;
    if (const auto* figures = std::get_if<tracker::Figures>(message)) {
      if (!trace.figures) trace.figures = {swarm_, figures->unlisted};
      auto& all = trace.figures->peers;
      if (all.size() < tracker::kMaxViewedPeers)
        all.insert(all.end(), figures->peers.begin(), figures->peers.end());
      return;
    }
    if (const auto* result = std::get_if<tracker::ConnectBackResult>(message)) {
      if (std::exchange(trace.awaits_connect_back, false)) trace.connect_back = *result;
      trace.clock_lead = std::int64_t{result->clock} - std::time(nullptr);
    } else if (const auto* handout = std::get_if<tracker::Handout>(message)) {
      question.end(handout->peers);
    } else if (const auto* refusal = std::get_if<tracker::Refusal>(message)) {
      if (question.answer) trace.awaits_connect_back = false;
      question.end(refused_error("request rejected: " + refusal->text));
    }
    if (!trace.awaits_connect_back) transport_.close(event.connection);
  }
}

}  // namespace p2p::node
