#include "os/service_notify.h"

#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <cstring>
#include <ctime>
#include <deque>
#include <mutex>
#include <string>
#include <system_error>
#include <thread>
#include <utility>

namespace p2p {
namespace {

std::string message_of(ServiceState state) {
  if (state == ServiceState::kReady) return "READY=1";
  if (state == ServiceState::kStopping) return "STOPPING=1";
  // By the time it is told from an earlier reload.
  timespec now{};
  clock_gettime(CLOCK_MONOTONIC, &now);
  const long long us = now.tv_sec * 1'000'000LL + now.tv_nsec / 1000;
  return "RELOADING=1\nMONOTONIC_USEC=" + std::to_string(us);
}

// The manager's socket. Messages arrive in their order.
class Manager {
 public:
  // Nothing where NOTIFY_SOCKET names none.
  static Manager* find() {
    // Never destroyed: a thread may still wait when the process ends.
    static Manager* const manager = [] {
      auto* made = new Manager;
      if (!made->connect(std::getenv("NOTIFY_SOCKET"))) delete std::exchange(made, nullptr);
      return made;
    }();
    return manager;
  }

  void tell(std::string message) {
    const std::lock_guard lock(mutex_);
    if (waiting_.empty() && send(message, MSG_DONTWAIT) != EAGAIN) return;
    waiting_.push_back(std::move(message));
    if (waiting_.size() > 1) return;  // the thread runs
    try {
      std::thread([this] { send_waiting(); }).detach();
    } catch (const std::system_error&) {
      // No thread can be had. A service that is never ready would be killed, so this one waits.
      send(waiting_.front(), 0);
      waiting_.clear();
    }
  }

 private:
  bool connect(const char* path) {
    address_.sun_family = AF_UNIX;
    const std::size_t length = path == nullptr ? 0 : std::strlen(path);
    if (length < 2 || length >= sizeof address_.sun_path || (*path != '/' && *path != '@'))
      return false;
    std::memcpy(address_.sun_path, path, length);
    if (*path == '@') address_.sun_path[0] = '\0';  // an abstract one
    address_bytes_ = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + length);
    fd_ = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    return fd_ >= 0;
  }

  // 0, or an error number.
  int send(const std::string& message, int flags) const {
    for (;;) {
      if (sendto(fd_, message.data(), message.size(), flags | MSG_NOSIGNAL,
                 reinterpret_cast<const sockaddr*>(&address_), address_bytes_) >= 0)
        return 0;
      if (errno != EINTR) return errno;
    }
  }

  // Waits for space, however long that takes.
  void send_waiting() {
    for (std::unique_lock lock(mutex_); !waiting_.empty(); waiting_.pop_front()) {
      const std::string message = waiting_.front();
      lock.unlock();
      send(message, 0);
      lock.lock();
    }
  }

  sockaddr_un address_{};
  socklen_t address_bytes_ = 0;
  int fd_ = -1;
  std::mutex mutex_;
  std::deque<std::string> waiting_;  // guarded by mutex_; those that found the socket full
};

}  // namespace

void notify_service(ServiceState state) {
  if (Manager* const manager = Manager::find()) manager->tell(message_of(state));
}

}  // namespace p2p
