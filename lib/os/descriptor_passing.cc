#include "os/descriptor_passing.h"

#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cstring>

namespace p2p {
namespace {

struct DescriptorMessage {
  explicit DescriptorMessage(ByteView bytes)
      : data{const_cast<std::uint8_t*>(bytes.data()), bytes.size()} {
    header.msg_iov = &data;
    header.msg_iovlen = 1;
    header.msg_control = control.data();
    header.msg_controllen = CMSG_LEN(sizeof(int));  // the padding could take a second descriptor
  }

  iovec data;
  alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(int))> control{};
  msghdr header{};
};

}  // namespace

bool send_with_descriptor(const Fd& socket, ByteView data, const Fd& file, int flags) {
  DescriptorMessage message(data);
  const int fd = file.get();
  const cmsghdr rights{CMSG_LEN(sizeof fd), SOL_SOCKET, SCM_RIGHTS};
  std::memcpy(message.control.data(), &rights, sizeof rights);
  std::memcpy(&message.control[CMSG_LEN(0)], &fd, sizeof fd);
  if (!file) message.header.msg_controllen = 0;
  return sendmsg(socket.get(), &message.header, flags | MSG_NOSIGNAL) == std::ssize(data);
}

bool receive_with_descriptor(const Fd& socket, MutableBytes data, Fd& file, int flags) {
  DescriptorMessage message(data);
  const ssize_t count =
      TEMP_FAILURE_RETRY(recvmsg(socket.get(), &message.header, flags | MSG_CMSG_CLOEXEC));
  const cmsghdr* const rights = count > 0 ? CMSG_FIRSTHDR(&message.header) : nullptr;
  int fd = -1;
  if (rights != nullptr && rights->cmsg_type == SCM_RIGHTS &&
      rights->cmsg_len == CMSG_LEN(sizeof fd))
    std::memcpy(&fd, CMSG_DATA(rights), sizeof fd);
  file = Fd(fd);
  return count == std::ssize(data);
}

}  // namespace p2p
