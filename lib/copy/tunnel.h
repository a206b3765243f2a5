// Tunnel: carries the TCP connections from a host to the source in frames. The peers' protocol runs
// inside as it does anywhere, so the source still sends each chunk once before it repeats any.
#pragma once

#include <functional>
#include <map>
#include <memory>

#include "copy/frames.h"
#include "net/sockets/byte_stream.h"

namespace p2p::copy {

// Unacknowledged bytes of one connection.
inline constexpr std::size_t kTunnelWindowBytes = std::size_t{1} << 20;

class Tunnel {
 public:
  Tunnel(net::Loop& loop, std::function<void(const Frame&)> send)
      : loop_(loop), send_(std::move(send)) {}

  // On a host: returns the loopback address that leads to the source.
  Result<Endpoint> listen();
  // On the source: the address on this host to which the connections lead.
  void lead_to(const Endpoint& seeder) { seeder_ = seeder; }
  void on_frame(const Frame& frame);

 private:
  struct Stream {
    std::unique_ptr<net::ByteStream> socket;
    std::size_t unacknowledged = 0;
  };
  void add(std::uint64_t number, Fd socket);

  net::Loop& loop_;
  const std::function<void(const Frame&)> send_;
  std::shared_ptr<void> acceptor_;
  Endpoint entrance_, seeder_;
  std::uint32_t next_stream_ = 0;
  std::map<std::uint64_t, Stream> streams_;
};

}  // namespace p2p::copy
