// AddressBook: the addresses at which peers of a swarm may listen, each with one state. Sans-IO.
//
// A peer may have several addresses. Once an address is known to be a neighbour's, it shares the
// state of that connection, and is not dialled.
#pragma once

#include <array>
#include <optional>
#include <utility>
#include <variant>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "base/random.h"
#include "peer/connection_table.h"
#include "peer/supply_watch.h"

namespace p2p::peer {

// The wait before an address is dialled again doubles between these.
inline constexpr Duration kFirstRedial = std::chrono::seconds(1);
inline constexpr Duration kLastRedial = std::chrono::minutes(1);
// An address that the link does not name is forgotten after this many failures in a row.
inline constexpr unsigned kMaxFailures = 6;

struct Address {
  struct Untried {
    Time listed_late = kNever;  // set if the first list did not have it
  };
  struct Failed {
    Time since;  // the start of its wait, which may lie ahead
  };
  // Its peer had no free slot, and has said that a source is sending.
  struct Refused {
    Time due;
  };
  struct Dialling {
    Scope counted_as;
  };
  struct Connected {
    ConnectionId connection;
  };
  // It is this host, a banned peer, or one of another version.
  struct Dead {};

  template <typename State>
  bool is() const {
    return std::holds_alternative<State>(state);
  }
  bool is_idle() const { return !is<Dialling>() && !is<Connected>() && !is<Dead>(); }

  Endpoint endpoint;
  std::variant<Untried, Failed, Refused, Dialling, Connected, Dead> state;
  // Between 0 and 1, and drawn again at each failure. It breaks ties, and spreads the waits.
  double jitter = 0;
  unsigned failures = 0;
  Scope scope = Scope::kNear;
  bool lasting = false;  // the link names it
  // The link or an owner has said so, and no settled connection has contradicted it.
  bool may_be_source = false;
  bool is_fast = false;             // see Peers::are_fast
  bool has_delivered = false;       // chunk data, on a connection that has ended
  std::optional<PeerId> peer = {};  // the last that responded there
};

class AddressBook {
 public:
  // kRefused leads to Address::Refused, and kFinal to Address::Dead.
  enum class Ending { kFailed, kRefused, kFinal };

  AddressBook(const ConnectionTable& connections, const SupplyWatch& supply, std::size_t capacity,
              Random random)
      : connections_(connections), supply_(supply), capacity_(capacity), random_(random) {}

  // Adds an address, or updates its scope. Returns null if it cannot be dialled, or if the book is
  // full of addresses that have not failed. The result is valid until the next change.
  Address* add(const Endpoint& endpoint, Scope scope, Address::Untried state = {});
  void add_lasting(const Endpoint& endpoint);

  void on_dialling(const Endpoint& endpoint, Scope counted_as);
  void on_joined(const PeerConnection& neighbour);
  // For a neighbour or a dial that has left the table.
  void on_ended(const PeerConnection& connection, Ending ending, Time now);
  void ban(const PeerId& peer);

  const Address* find(const Endpoint& endpoint) const;
  // A source is listed, and no dial to it has ended yet.
  bool has_untried_source() const;
  const std::vector<Address>& all() const { return addresses_; }
  bool is_local(const Endpoint& endpoint) const {
    const Address* const address = find(endpoint);
    return address != nullptr && address->scope == Scope::kLocal;
  }
  bool is_fast(const Endpoint& endpoint) const {
    const Address* const address = find(endpoint);
    return address != nullptr && address->is_fast;
  }
  bool is_lasting(const Endpoint& endpoint) const {
    const Address* const address = find(endpoint);
    return address != nullptr && address->lasting;
  }
  // Stays true once set. It spares hosts without NAT the search for such addresses.
  bool has_local() const { return has_local_; }
  std::size_t dials(Scope scope) const { return dials_.at(static_cast<std::size_t>(scope)); }
  // Returns whether anything has changed since the last call.
  bool take_news() { return std::exchange(has_news_, false); }

 private:
  Address& at(const Endpoint& endpoint) { return addresses_[by_endpoint_.at(endpoint)]; }
  bool evict_worst();
  void erase(const Address& address);
  void end_dial(Address& address);
  void on_dial_ended(const PeerConnection& dial, Ending ending, Time now);
  // It may erase the address.
  void back_off(Address& address, Ending ending, Duration dial_time, Time now);

  const ConnectionTable& connections_;
  const SupplyWatch& supply_;
  const std::size_t capacity_;
  Random random_;
  std::vector<Address> addresses_;
  absl::flat_hash_map<Endpoint, std::size_t> by_endpoint_;
  std::array<std::size_t, 3> dials_{};  // by Scope
  bool has_local_ = false;
  bool has_news_ = false;
};

}  // namespace p2p::peer
