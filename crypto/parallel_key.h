// ParallelKey: by it a further TCP connection between two peers shows which of their connections it
// belongs to. Both sides have it from their handshake, and nobody else does.
//
// Hello, the first bytes of whoever dials: "p2ps", the key's 16-byte name, the number of this hello
// on its connection, and 16 bytes that only the key can make of that number. So a hello that was
// listened to cannot be used again.
#pragma once

#include <array>
#include <cstdint>

#include "base/bytes.h"
#include "crypto/keys.h"

namespace p2p {

inline constexpr std::size_t kParallelNameBytes = 16;
using ParallelName = std::array<std::uint8_t, kParallelNameBytes>;

// What a hello says, before anybody has held it against the key.
struct ParallelHello {
  static constexpr std::size_t kBytes = 4 + kParallelNameBytes + 1 + 16;

  ParallelName name{};
  std::uint8_t number = 0;
  std::array<std::uint8_t, 16> proof{};

  // Do these bytes begin as a hello, and as no handshake?
  static bool begins(ByteView bytes);
  // Of exactly kBytes that begin so.
  static ParallelHello parse(ByteView bytes);
};

class ParallelKey {
 public:
  // `secret` is Session::parallel_connections.
  explicit ParallelKey(const Secret& secret);

  const ParallelName& name() const { return name_; }
  Bytes hello(std::uint8_t number) const;
  // Was it made with this key?
  bool made(const ParallelHello& hello) const;

 private:
  std::array<std::uint8_t, 16> proof_of(std::uint8_t number) const;

  Secret secret_;
  ParallelName name_;
};

}  // namespace p2p
