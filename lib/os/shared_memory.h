// SharedMemory: a buffer of fixed size that two processes map, handed over on a Unix socket.
#pragma once

#include <memory>

#include "base/bytes.h"
#include "os/rooted.h"

namespace p2p {

class SharedMemory {
 public:
  // Both return null on failure. The size is sealed, so the receiver cannot make an access fault.
  static std::unique_ptr<SharedMemory> create_and_send(std::size_t bytes, const Fd& socket);
  static std::unique_ptr<SharedMemory> receive(std::size_t bytes, const Fd& socket);

  SharedMemory(const SharedMemory&) = delete;
  ~SharedMemory();

  MutableBytes bytes() const { return bytes_; }

 private:
  explicit SharedMemory(MutableBytes bytes) : bytes_(bytes) {}
  static std::unique_ptr<SharedMemory> map(const Fd& file, std::size_t bytes);

  const MutableBytes bytes_;
};

}  // namespace p2p
