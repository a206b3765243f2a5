// FetcherList: the hosts that fetch a content which this host serves, for its operator. It has no
// I/O and no clock.
//
// A crowd is larger than a seeder's neighbourhood, so the list joins two views: the neighbours, and
// the announces to this host. Each host ends at most once, and losing its slot is no end.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "base/id.h"
#include "base/time.h"
#include "tracker/messages.h"

namespace p2p::node {

// A host that lacks some of the content.
struct Fetcher {
  std::string address;   // without a port
  double share = 0;      // of the chunks that it wants, that it has
  bool of_part = false;  // it does not want all of them
};

// Further hosts are only counted when they finish.
inline constexpr std::size_t kMaxListedFetchers = 100'000;

class FetcherList {
 public:
  using OnGone = std::function<void(const Fetcher&, bool complete)>;
  // kReplaced: the connection has ended, and the host goes on.
  enum class Parting { kFinished, kLeft, kReplaced };

  explicit FetcherList(OnGone on_gone) : on_gone_(std::move(on_gone)) {}

  // For a neighbour that has lacked chunks, whenever its progress changes.
  void on_neighbour(const PeerId& peer, Fetcher fetcher);
  void on_parted(const PeerId& peer, Parting how, Time now);
  void on_announce(const PeerId& peer, const std::string& address,
                   const tracker::Announce& announce, Time now);
  // Forgets the hosts that are no neighbours, and whose announce has expired.
  void expire(const std::function<bool(const PeerId&)>& is_announced, Time now);

  // These two cover only the hosts that have not finished.
  std::size_t count() const;
  std::vector<Fetcher> furthest(std::size_t most) const;

 private:
  struct Host {
    Fetcher fetcher;
    bool is_neighbour = false, is_announced = false;
    bool has_fetched = false;   // chunks; others may only want the manifest
    Time finished_at = kNever;  // it is kept, so that the other view does not count it again
  };
  using Hosts = std::map<PeerId, Host>;

  void finish(Host& host, Time now);
  Hosts::iterator remove(Hosts::iterator host);

  const OnGone on_gone_;
  Hosts hosts_;
};

}  // namespace p2p::node
