// Address ranges that are not routed on the internet.
#pragma once

#include "base/bytes.h"
#include "base/endpoint.h"

namespace p2p {

// RFC 1918, the shared address space of RFC 6598, and the unique local addresses of RFC 4193.
inline bool is_private(const IpAddress& address) {
  const ByteView bytes = address.wire_bytes();
  if (!address.is_v4()) return (bytes[0] & 0xfe) == 0xfc;
  return bytes[0] == 10 || (bytes[0] == 172 && (bytes[1] & 0xf0) == 16) ||
         (bytes[0] == 192 && bytes[1] == 168) || (bytes[0] == 100 && (bytes[1] & 0xc0) == 64);
}

// The address has a meaning only on one host or link.
inline bool is_confined(const IpAddress& address) {
  return address.is_loopback() || address.is_link_local();
}

// Whether a host that is seen at `reader` may be told of `address`. Outside its site, a private
// address would name another host.
inline bool means_same_host(const IpAddress& address, const IpAddress& reader) {
  return !is_confined(address) && (!is_private(address) || is_private(reader));
}

}  // namespace p2p
