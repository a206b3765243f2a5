// LookupClient: asks owners of a swarm who has how much of it, without joining it.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <vector>

#include "net/lifetime.h"
#include "net/loop.h"
#include "net/transport/transport.h"
#include "node/announce_client.h"
#include "tracker/messages.h"

namespace p2p::node {

class LookupClient {
 public:
  using Answer = Result<std::vector<tracker::PeerRecord>>;

  struct Options {
    std::vector<Secret> psks;     // tried in order, in place of the owner's
    bool handshake_only = false;  // for a peer: the answer is empty
    std::optional<tracker::ConnectBack> connect_back = std::nullopt;
    bool watches = false;  // see tracker::Lookup
  };
  // How far a question has come.
  struct Trace {
    bool is_resolved = false;
    std::optional<net::Opened> opened;
    bool awaits_connect_back = false;
    std::optional<tracker::ConnectBackResult> connect_back;
    std::int64_t clock_lead = 0;  // seconds by which the clock of that result was ahead of ours
    Time answered = kNever;
    std::optional<tracker::Figures> figures = {};  // of all such messages
  };

  // The loop must outlive it.
  LookupClient(net::Loop& loop, const SwarmId& swarm,
               net::TransportConfig config = short_messages());

  // The number of the question; where a name has several addresses they are tried in turn.
  std::size_t ask(const OwnerAddress& owner) { return ask(owner, {{owner.psk}}); }
  std::size_t ask(const OwnerAddress& owner, Options options);
  const Trace& trace(std::size_t question) const { return questions_[question].trace; }
  net::Transport& transport() { return transport_; }
  // Nothing while it is open. Errors: kUnreachable, kRefused (another key), or what the owner says.
  const std::optional<Answer>& answer(std::size_t question) const {
    return questions_[question].answer;
  }

 private:
  struct Question {
    OwnerAddress owner;
    Options options;
    std::vector<Endpoint> places;  // not tried yet, the first last
    std::optional<Answer> answer;
    Trace trace = {};

    void end(Answer result) {
      if (answer) return;
      answer = std::move(result);
      trace.answered = net::Loop::now();
    }
  };

  void dial(std::size_t number, const Error& why);
  void on_event(const net::Event& event);

  net::Loop& loop_;
  SwarmId swarm_;
  std::deque<Question> questions_;
  std::map<net::ConnectionId, std::size_t> by_connection_;
  net::Transport transport_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::node
