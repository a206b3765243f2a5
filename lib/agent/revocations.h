// Revocations: a copy of the cluster's revoked grants. It keeps each RevocationList in step with
// the trackers and members, which pass a change on to all agents. An agent also keeps them in its
// store.
#pragma once

#include <list>

#include "agent/revocation_list.h"
#include "engine/local_engine.h"
#include "net/service_health.h"
#include "net/state/saved_state.h"
#include "node/announce_client.h"
#include "node/table_owners.h"

namespace p2p::agent {

// The longest wait for the owners: for their lists, and for their receipt of a revocation.
inline constexpr Duration kRevocationTimeout = std::chrono::seconds(5);

class Revocations {
 public:
  // For an agent. The engine has a cache, and outlives this. Without a grant port, the lists are
  // followed only once they are needed.
  Revocations(engine::LocalEngine& engine, bool has_grant_port);
  // For a command, which stores nothing.
  explicit Revocations(engine::LocalEngine& engine) : engine_(engine) {}

  // False shortly after the start, while revocations of the downtime may be on their way.
  bool is_current() const;
  // kRefused if the grant has expired or is revoked. kUnreachable while the stored list is
  // unreadable, or was corrupt and is not restored yet.
  Status check(const GrantId& id) const;
  std::set<GrantId> ids() const;

  // Succeeds once ids() has all that the trackers or members know, if there are any.
  void refresh(engine::OnDone done);
  // Succeeds if the grant is known not to be revoked. It may have expired.
  void check_renewal(const GrantId& id, engine::OnDone done);
  // Succeeds once the id is in the store, and at a tracker or member if there is any.
  void revoke(const GrantId& id, engine::OnDone done);

 private:
  struct Followed {
    Secret key;
    unsigned number;
    RevocationList list;
    std::list<node::AnnounceClient> clients = {};
    std::optional<node::TableOwners> members = {};
    // A member is an owner too, and may be the only one that another host has told.
    std::list<node::AnnounceClient> own = {};  // at most one
    bool is_read = false;          // an owner has sent its record, or said that it has none
    bool is_acknowledged = false;  // an owner has all of the list

    void announce();
    bool is_connected() const;
  };
  struct Pending {
    std::optional<GrantId> id;  // to revoke; none for refresh()
    engine::OnDone done;
    Time deadline = net::Loop::now() + kRevocationTimeout;
    bool is_added = false;
  };

  void on_loaded();
  void follow_keys();
  void follow(const Secret& key, unsigned number);
  void on_record(Followed& followed, const Bytes& record, bool is_evidence);
  bool is_only_owner() const;
  Status check_stored() const;
  Status check_not_revoked(const GrantId& id) const;
  bool have_all_responded() const;
  Error owners_error() const;
  bool advance_refresh(const Pending& pending);
  bool advance_revocation(Pending& pending);
  void check_restored();
  void save(engine::OnDone done);
  void tick();

  engine::LocalEngine& engine_;
  std::optional<net::SavedState> file_;
  RevokedIds saved_;  // also of keys that are not in the key file now
  net::ServiceHealth saving_{"saving the revoked grants"};
  bool is_unsaved_ = false;
  bool is_incomplete_ = false;  // the file was corrupt, and no owner has restored it yet
  bool is_set_aside_ = false;   // the corrupt file was seen under its new name
  std::list<Followed> followed_;
  std::list<Pending> pending_;
  Time current_at_ = kNever;
  net::Timer timer_{engine_.loop(), [this] { tick(); }};
  net::Lifetime lifetime_;
};

}  // namespace p2p::agent
