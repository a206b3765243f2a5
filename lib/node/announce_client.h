// AnnounceClient: keeps in touch with the owners of a swarm. The shell around tracker::Announcer.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "net/loop.h"
#include "node/owner_connections.h"
#include "tracker/announcer.h"

namespace p2p::node {

class AnnounceClient {
 public:
  // `connections`, which other clients share, must outlive it. `ranked` as in set_owners();
  // config.owners is not looked at. `on_found` gets the peers of every handout.
  AnnounceClient(net::Loop& loop, OwnerConnections& connections,
                 const std::vector<OwnerAddress>& ranked, tracker::AnnouncerConfig config,
                 Random random,
                 std::function<void(const std::vector<tracker::PeerRecord>&)> on_found);
  ~AnnounceClient();

  // Other owners than so far, best first (tracker/announcer.h says at how many it is announced).
  // One whose address stays keeps its connection; another psk counts from its next connection on.
  // An address that stands twice counts once. Nothing after stop().
  void set_owners(const std::vector<OwnerAddress>& ranked);
  // As tracker::AnnouncerConfig::spread.
  void set_spread(std::size_t spread);
  // Another psk for all of them.
  void set_psk(const Secret& psk);

  // Called with an owner that could not be reached, or whose connection broke.
  void set_on_lost(std::function<void(const HostPort&)> on_lost) { on_lost_ = std::move(on_lost); }

  // Called for a Report that an owner has asked for; its swarm is filled in. `trusted`: the owner
  // is met under a key that the cluster shares, and may know names.
  void set_on_report(std::function<tracker::Report(bool trusted)> on_report) {
    on_report_ = std::move(on_report);
  }

  // Called after each answer of an owner, and when one is lost.
  void set_on_news(std::function<void()> on_news) { on_news_ = std::move(on_news); }
  // The best owner that answers has never named a peer, or there is no owner.
  bool knows_nobody() const;
  // The best owner that works has responded to all announces, or none works.
  bool has_response() const;

  // Follows a name: see Announcer::set_word(). `on_word` hears what each owner answers: a later
  // word, an empty one where it has none, or nothing from an owner that keeps no names.
  void set_word(Bytes word);
  void set_on_word(std::function<void(const HostPort&, const std::optional<Bytes>&)> on_word) {
    on_word_ = std::move(on_word);
  }

  void set_report(tracker::FollowerReport report);
  // Asks the owner if it has answered by a word. `on_reports` hears its answer.
  void ask_reports(const HostPort& owner, const PeerId& after, bool only_first);
  // See Announcer::on_owner_silent().
  void give_up(const HostPort& owner);
  void set_on_reports(std::function<void(const HostPort&, const tracker::Reports&)> on_reports) {
    on_reports_ = std::move(on_reports);
  }

  void set_progress(std::uint16_t have_permille, bool complete);
  void set_reachable(bool reachable) { announcer_.set_reachable(reachable); }
  bool has_pending_result() const { return announcer_.has_pending_result(); }
  void set_wanted(std::size_t peers, bool starving);
  void announce_now();
  void stop();

  // How each owner stands, for the person: the last failure, or with `needs_peers` that it knows of
  // nobody; empty while it is well.
  std::vector<std::string> failures(bool needs_peers = true) const;
  struct Standing {
    HostPort where;
    bool answered, failed, refused;  // since it was first asked, at least once
    std::string failure;             // as in failures()
  };
  std::vector<Standing> standings() const;
  // Are there owners, and have all failed to answer at least once, and none answered yet?
  bool all_failed() const;
  bool any_refused() const;
  // On a connection that is still open, or that was closed at the owner's request.
  bool is_announced_at(const HostPort& owner) const;
  // Has an owner named a peer?
  bool names_peers() const;

 private:
  struct OwnerState {
    OwnerAddress address;
    PlaceId place = 0;       // 0: none. One that is lost stays, until the owner is back
    Secret psk_of_place;     // the address may have another by now
    bool announced = false;  // on this connection: it has answered by a handout
    bool keeps_names = false;
    bool failed = false, answered = false, refused = false, named_peers = false;
    unsigned unanswered = 0;  // announces on this connection
    std::string last_failure;
  };

  static std::string failure_of(const OwnerState& owner, bool needs_peers);
  void join(tracker::OwnerNumber owner);
  void leave(OwnerState& owner);
  void take_psk(tracker::OwnerNumber owner);
  void on_message(tracker::OwnerNumber owner, const tracker::Message& message);
  void on_lost(tracker::OwnerNumber owner, const Error& why);
  tracker::OwnerNumber number_of(const OwnerAddress& owner);
  void report(tracker::OwnerNumber owner);
  void drain();

  OwnerConnections& connections_;
  SwarmId swarm_;
  std::map<tracker::OwnerNumber, OwnerState> owners_;
  std::vector<tracker::OwnerNumber> ranked_;  // the best first
  tracker::OwnerNumber next_number_ = 0;
  tracker::Announcer announcer_;
  net::Timer timer_;
  std::function<void(const std::vector<tracker::PeerRecord>&)> on_found_;
  std::function<void(const HostPort&)> on_lost_;
  std::function<tracker::Report(bool)> on_report_;
  std::function<void()> on_news_;
  std::function<void(const HostPort&, const std::optional<Bytes>&)> on_word_;
  std::function<void(const HostPort&, const tracker::Reports&)> on_reports_;
  bool stopped_ = false;
};

}  // namespace p2p::node
