// Settings and errors of the TCP connections between peers.
#pragma once

#include <uv.h>

#include <cstddef>

#include "base/endpoint.h"
#include "base/result.h"
#include "base/time.h"

namespace p2p::net {

// What is written goes out at once, and an end that is gone is noticed in time.
void set_up_tcp(uv_tcp_t& socket);

// The kernel takes more only while it holds less than this unsent: that can neither be cancelled
// nor overtaken by a message.
void limit_unsent(uv_tcp_t& socket, std::size_t bytes);

// Written bytes that have not left yet, in libuv and in the kernel.
std::size_t unsent_bytes(uv_tcp_t& socket);
// Bytes in the kernel, sent or not, that the other side has not acknowledged.
std::size_t unacknowledged_bytes(uv_tcp_t& socket);
// The smoothed round-trip time; zero if unknown.
Duration round_trip_of(uv_tcp_t& socket);

// The other side has stopped acknowledging; see kDeadPathRetransmissions. A reader that has only
// stopped reading still acknowledges.
bool is_path_dead(uv_tcp_t& socket);
// The socket's own address is no longer one of this host.
bool has_lost_address(uv_tcp_t& socket);

// The socket polls as readable only once it holds this many bytes, or has ended (SO_RCVLOWAT).
void set_read_threshold(uv_tcp_t& socket, std::size_t bytes);

// The error of a failed socket operation, with the remote address and the reason.
// `status` is libuv's. kUnreachable where nobody answers there, else kIo.
Error socket_error(const char* what, const Endpoint& remote, int status);

}  // namespace p2p::net
