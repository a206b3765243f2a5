#include "os/shared_memory.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>

#include "os/descriptor_passing.h"

namespace p2p {

std::unique_ptr<SharedMemory> SharedMemory::create_and_send(std::size_t bytes, const Fd& socket) {
  const Fd file(memfd_create("p2p", MFD_CLOEXEC | MFD_ALLOW_SEALING));
  const int fd = file.get();
  if (!file || ftruncate(fd, static_cast<off_t>(bytes)) != 0 ||
      fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) != 0)
    return nullptr;
  const std::array<std::uint8_t, 1> byte{};
  return send_with_descriptor(socket, byte, file, 0) ? map(file, bytes) : nullptr;
}

std::unique_ptr<SharedMemory> SharedMemory::receive(std::size_t bytes, const Fd& socket) {
  std::array<std::uint8_t, 1> byte{};
  Fd file;
  if (!receive_with_descriptor(socket, byte, file, 0)) return nullptr;
  struct stat status {};
  return fstat(file.get(), &status) == 0 && status.st_size == static_cast<off_t>(bytes)
             ? map(file, bytes)
             : nullptr;
}

std::unique_ptr<SharedMemory> SharedMemory::map(const Fd& file, std::size_t bytes) {
  void* const start = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file.get(), 0);
  if (start == MAP_FAILED) return nullptr;
  return std::unique_ptr<SharedMemory>(
      new SharedMemory({static_cast<std::uint8_t*>(start), bytes}));
}

SharedMemory::~SharedMemory() { munmap(bytes_.data(), bytes_.size()); }

}  // namespace p2p
