// UdpSocket: datagrams out and in, on a loop of one thread. It knows nothing of what is in them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>

#include "base/bytes.h"
#include "base/endpoint.h"
#include "base/result.h"
#include "crypto/datagram.h"
#include "net/loop.h"

namespace p2p::net {

// What the system keeps in each direction: a burst of some hundred datagrams. Linux gives less
// where net.core.rmem_max and wmem_max say so. Further datagrams are dropped, since their senders
// cope with loss anyway.
inline constexpr std::size_t kUdpBufferBytes = 1024 * 1024;

// Since the start. Of datagrams, not bytes.
struct UdpCounts {
  std::uint64_t sent = 0;      // given to the system
  std::uint64_t received = 0;  // given to the callback, which gets none over kMaxDatagramBytes
};

// Must be destroyed on the loop's thread, before the loop. May be destroyed in its callback.
class UdpSocket {
 public:
  // The bytes are the socket's: valid during the call, in which they may be overwritten (a
  // DatagramOpener decrypts in place).
  using OnDatagram = std::function<void(const Endpoint& from, MutableBytes datagram)>;

  UdpSocket(Loop& loop, OnDatagram on_datagram);
  ~UdpSocket();
  UdpSocket(const UdpSocket&) = delete;
  UdpSocket& operator=(const UdpSocket&) = delete;

  // Once. Port 0 takes any free one; on [::] it takes and sends IPv4 too. From then on datagrams
  // come in. Errors: kIo with the address.
  Status bind(const Endpoint& where);
  // Where it is bound, with the real port.
  const Endpoint& local() const { return local_; }

  // After bind(). Never waits; at most kMaxDatagramBytes. False: it was dropped at once. True says
  // nothing about its arrival. A response from within the callback leaves from the address that was
  // asked.
  bool send(const Endpoint& to, ByteView datagram);

  const UdpCounts& counts() const;

 private:
  struct State;

  Loop& loop_;
  std::shared_ptr<State> state_;  // shared with a running callback
  std::shared_ptr<void> watch_;   // owns the descriptor
  Endpoint local_;
};

}  // namespace p2p::net
