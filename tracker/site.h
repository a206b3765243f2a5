// A site is the hosts behind one NAT. Owners recognise them by their common public address.
#pragma once

#include "base/endpoint.h"

namespace p2p::tracker {

struct SiteAddress {
  IpAddress public_address;  // as the owner observed it
  Endpoint local;            // disclosed only to peers with the same public address
  bool operator==(const SiteAddress&) const = default;
};

}  // namespace p2p::tracker
