// Revocations: an agent's copy of the cluster's revoked grants. It keeps each RevocationList in the
// store, and in step with the trackers and members, which pass a change on to all agents.
#pragma once

#include <list>

#include "agent/revocation_list.h"
#include "engine/local_engine.h"
#include "node/announce_client.h"
#include "node/table_owners.h"

namespace p2p::agent {

// The longest wait for the owners: after a start, and for their receipt of a revocation.
inline constexpr Duration kRevocationTimeout = std::chrono::seconds(5);

class Revocations {
 public:
  // The engine has a cache, and outlives this. An agent without a grant port follows the lists only
  // once it has revoked a grant.
  Revocations(engine::LocalEngine& engine, bool has_grant_port);

  // False shortly after the start, while revocations of the downtime may be on their way.
  bool is_current() const;
  // kRefused if the grant has expired or is revoked.
  Status check(const GrantId& id) const;
  // Succeeds once the id is on this disk, and at a tracker or member if there is any.
  void revoke(const GrantId& id, engine::OnDone done);

 private:
  struct Followed {
    Secret key;
    unsigned number;
    RevocationList list;
    std::list<node::AnnounceClient> clients = {};
    std::optional<node::TableOwners> members = {};
    bool is_acknowledged = false;  // an owner has all of the list

    void announce();
  };
  struct Pending {
    GrantId id;
    engine::OnDone done;
    Time deadline = kNever;  // set when the id is added
  };

  void follow_keys();
  void follow(const Secret& key, unsigned number);
  bool advance(Pending& pending);
  void save(engine::OnDone done);
  void tick();

  engine::LocalEngine& engine_;
  std::list<Followed> followed_;
  std::list<Pending> pending_;
  Time current_at_ = kNever;
  net::Timer timer_{engine_.loop(), [this] { tick(); }};
};

}  // namespace p2p::agent
