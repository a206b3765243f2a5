#include "peer/address_book.h"

#include <algorithm>

#include "base/backoff.h"

namespace p2p::peer {
namespace {

// A refused host waits at least this many times as long as its dial took. A crowd makes the peer's
// handshakes slow, so their time is a measure of its size.
constexpr int kDialsPerTurnWait = 20;

}  // namespace

const Address* AddressBook::find(const Endpoint& endpoint) const {
  const auto found = by_endpoint_.find(endpoint);
  return found == by_endpoint_.end() ? nullptr : &addresses_[found->second];
}

bool AddressBook::has_untried_source() const {
  return std::ranges::any_of(addresses_, [](const Address& address) {
    return address.may_be_source && !address.lasting && address.failures == 0 && !address.peer;
  });
}

Address* AddressBook::add(const Endpoint& endpoint, Scope scope, Address::Untried state) {
  if (!endpoint.is_dialable()) return nullptr;
  if (!by_endpoint_.contains(endpoint)) {
    if (addresses_.size() >= capacity_ && !evict_worst()) return nullptr;
    by_endpoint_.emplace(endpoint, addresses_.size());
    addresses_.push_back({endpoint, state, random_.unit()});
  }

  // All hosts with the link dial its addresses, whatever their zone.
  Address& address = at(endpoint);
  const bool may_move = address.scope != Scope::kLocal && !address.lasting && address.is_idle();
  if (may_move || scope == Scope::kLocal) address.scope = scope;
  has_local_ |= scope == Scope::kLocal;
  has_news_ = true;
  return &address;
}

void AddressBook::add_lasting(const Endpoint& endpoint) {
  Address* const address = add(endpoint, Scope::kNear);
  if (address != nullptr && !std::exchange(address->lasting, true)) address->may_be_source = true;
}

// Dead addresses go first, then those that have failed most often.
bool AddressBook::evict_worst() {
  const auto badness = [](const Address& address) -> unsigned {
    if (address.lasting) return 0;
    if (address.is<Address::Dead>()) return kMaxFailures + 1;
    return address.is_idle() && !address.is<Address::Refused>() ? address.failures : 0;
  };
  const auto worst = std::ranges::max_element(addresses_, {}, badness);
  if (worst == addresses_.end() || badness(*worst) == 0) return false;
  erase(*worst);
  return true;
}

void AddressBook::erase(const Address& address) {
  const std::size_t index = by_endpoint_.extract(address.endpoint).mapped();
  if (index + 1 < addresses_.size()) {
    addresses_[index] = addresses_.back();
    by_endpoint_[addresses_[index].endpoint] = index;
  }
  addresses_.pop_back();
}

void AddressBook::on_dialling(const Endpoint& endpoint, Scope counted_as) {
  at(endpoint).state = Address::Dialling{counted_as};
  ++dials_.at(static_cast<std::size_t>(counted_as));
  has_news_ = true;
}

void AddressBook::end_dial(Address& address) {
  --dials_.at(static_cast<std::size_t>(std::get<Address::Dialling>(address.state).counted_as));
  address.state = Address::Untried{};
}

void AddressBook::on_joined(const PeerConnection& neighbour) {
  if (neighbour.dialled) end_dial(at(*neighbour.dialled));
  if (neighbour.listens)
    if (Address* const address = add(*neighbour.listens, neighbour.scope))
      address->peer = neighbour.remote.peer;

  for (Address& address : addresses_)
    if (address.peer == neighbour.remote.peer && !address.is<Address::Dialling>())
      address.state = Address::Connected{neighbour.id};
  has_news_ = true;
}

void AddressBook::on_ended(const PeerConnection& connection, Ending ending, Time now) {
  has_news_ = true;
  if (!connection.has_joined()) return on_dial_ended(connection, ending, now);

  // Backwards, since an address may be erased.
  for (std::size_t i = addresses_.size(); i-- > 0;) {
    Address& address = addresses_[i];
    const auto* const state = std::get_if<Address::Connected>(&address.state);
    if (state == nullptr || state->connection != connection.id) continue;
    address.has_delivered |= connection.received_bytes > 0;
    if (connection.is_settled(now)) {
      address.failures = 0;
      address.may_be_source = connection.has_sent;
    }
    const bool is_refused = ending == Ending::kRefused && address.endpoint == connection.dialled;
    back_off(address, is_refused ? Ending::kRefused : Ending::kFailed,
             is_refused ? connection.dial_time : Duration{}, now);
  }
}

void AddressBook::on_dial_ended(const PeerConnection& dial, Ending ending, Time now) {
  if (!dial.dialled) return;
  Address& address = at(*dial.dialled);
  end_dial(address);
  if (dial.stage == PeerConnection::Stage::kOpen) address.peer = dial.remote.peer;

  if (const auto* const neighbour = address.peer ? connections_.neighbour(*address.peer) : nullptr)
    address.state = Address::Connected{neighbour->id};
  else
    back_off(address, ending, now - dial.since, now);
}

void AddressBook::back_off(Address& address, Ending ending, Duration dial_time, Time now) {
  address.jitter = random_.unit();
  address.failures += 1;
  if (ending == Ending::kFinal) {
    address.state = Address::Dead{};
  } else if (ending == Ending::kRefused) {
    address.failures = std::min(address.failures, kMaxFailures);
    const Duration doubled = Backoff(kFirstRedial, kLastRedial).after(address.failures);
    const Duration wait = std::max(doubled, kDialsPerTurnWait * dial_time);
    address.state =
        Address::Refused{now + with_jitter(std::min(wait, supply_.turn_wait()), random_)};
  } else if (!address.lasting && address.failures >= kMaxFailures) {
    erase(address);
  } else {
    // A crowd may have made the handshake time out. If all came back together, it would again.
    const bool was_slow = address.lasting && dial_time >= kFirstRedial;
    const Duration spread =
        was_slow ? std::min(2 * dial_time, supply_.turn_wait() / 3) : Duration{};
    address.state = Address::Failed{now + from_seconds(to_seconds(spread) * random_.unit())};
  }
}

void AddressBook::ban(const PeerId& peer) {
  for (Address& address : addresses_)
    if (address.peer == peer && !address.is<Address::Dialling>()) address.state = Address::Dead{};
}

}  // namespace p2p::peer
