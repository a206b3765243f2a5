#include "os/shared_memory.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cstring>

namespace p2p {
namespace {

// One byte with one descriptor; see unix(7).
struct DescriptorMessage {
  DescriptorMessage() {
    header.msg_iov = &data;
    header.msg_iovlen = 1;
    header.msg_control = control.data();
    header.msg_controllen = control.size();
  }

  char byte = 0;
  iovec data{&byte, 1};
  alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(int))> control{};
  msghdr header{};
};

}  // namespace

std::unique_ptr<SharedMemory> SharedMemory::create_and_send(std::size_t bytes, const Fd& socket) {
  const Fd file(memfd_create("p2p", MFD_CLOEXEC | MFD_ALLOW_SEALING));
  const int fd = file.get();
  if (!file || ftruncate(fd, static_cast<off_t>(bytes)) != 0 ||
      fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) != 0)
    return nullptr;
  DescriptorMessage message;
  const cmsghdr rights{CMSG_LEN(sizeof fd), SOL_SOCKET, SCM_RIGHTS};
  std::memcpy(message.control.data(), &rights, sizeof rights);
  std::memcpy(&message.control[CMSG_LEN(0)], &fd, sizeof fd);
  return sendmsg(socket.get(), &message.header, MSG_NOSIGNAL) == 1 ? map(file, bytes) : nullptr;
}

std::unique_ptr<SharedMemory> SharedMemory::receive(std::size_t bytes, const Fd& socket) {
  DescriptorMessage message;
  if (TEMP_FAILURE_RETRY(recvmsg(socket.get(), &message.header, MSG_CMSG_CLOEXEC)) != 1)
    return nullptr;
  const cmsghdr* const rights = CMSG_FIRSTHDR(&message.header);
  int fd = -1;
  if (rights != nullptr && rights->cmsg_type == SCM_RIGHTS)
    std::memcpy(&fd, CMSG_DATA(rights), sizeof fd);
  const Fd file(fd);
  struct stat status {};
  return fstat(fd, &status) == 0 && status.st_size == static_cast<off_t>(bytes) ? map(file, bytes)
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
