// PrefixService: holds the older versions against which one swarm encodes chunks
// (content/prefix.h), and responds to the neighbours' probes. The versions are looked up when a
// neighbour needs them, and released with the last neighbour.
#pragma once

#include <functional>
#include <memory>
#include <set>

#include "net/lifetime.h"
#include "net/loop.h"
#include "net/transport/transport.h"

namespace p2p::node {

// Returns null if this host has no older version of the content.
using FindOlder = std::function<OpenOldSources()>;

class PrefixService {
 public:
  // `find` may be null.
  PrefixService(net::Loop& loop, net::Transport& transport, FindOlder find)
      : loop_(loop), transport_(transport), find_(std::move(find)) {}

  // A download's own older versions are used until it closes them.
  void lend(std::shared_ptr<const OlderFiles> older) { lent_ = std::move(older); }
  // A neighbour has responded to this host's own probe.
  void set_verdict(bool pays) { has_paid_ = pays; }

  // Returns null if there is no older version. `io` is null until the swarm has started.
  std::shared_ptr<const OlderFiles> older(const net::ContentIo* io);
  // Opens the versions in the background, since a probe may follow.
  void prepare(const net::ContentIo* io);
  // Sends one PrefixVerdict, and ignores later probes of that neighbour. `complete` is null while
  // this host lacks chunks.
  void on_probe(net::ConnectionId id, const PrefixKey& key, peer::PrefixProbe probe,
                std::shared_ptr<const net::ContentIo> complete);
  void forget(net::ConnectionId id, bool is_last);

 private:
  net::Loop& loop_;
  net::Transport& transport_;
  const FindOlder find_;
  std::shared_ptr<const OlderFiles> lent_;
  std::optional<std::shared_ptr<const OlderFiles>> found_;
  bool has_paid_ = false, is_prepared_ = false;
  std::set<net::ConnectionId> probed_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::node
