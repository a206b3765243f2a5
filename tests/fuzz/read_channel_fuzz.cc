// Any bytes from the other end of a read channel: the server passes on only reads within the limit,
// and the client ends each read once, with its length or an error.
//
// Input: the bytes that each end receives.
#include <sys/socket.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <future>
#include <memory>
#include <thread>
#include <vector>

#include "agent/read_channel.h"
#include "base/check.h"
#include "net/sockets/line_client.h"

namespace {

using namespace p2p;

// The socket's buffer takes this much without a reader.
constexpr std::size_t kMaxInputBytes = 4096;

struct Sockets {
  Sockets() {
    int ends[2];
    P2P_CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
    ours = Fd(ends[0]);
    theirs = Fd(ends[1]);
  }
  // Returns when the other end has shut down.
  void play(ByteView input) const {
    net::send_all(ours, text_of(input));
    shutdown(ours.get(), SHUT_WR);
    for (char block[4096]; recv(ours.get(), block, sizeof block, 0) > 0;) {
    }
  }
  Fd ours, theirs;
};

// The offset decides whether a read succeeds, fails or waits.
struct Source : ByteSource {
  void read(Read, std::uint64_t offset, std::size_t bytes, Done done) override {
    P2P_CHECK(bytes > 0 && bytes <= agent::kMaxReadBytes);
    if (offset % 3 == 0) done(bytes_of("data"));
    if (offset % 3 == 1) done(Error{ErrorCode::kIo, "failed"});
  }
  void cancel(Read) override {}
};

void feed_server(ByteView input) {
  Sockets sockets;
  const agent::ReadServer server(std::move(sockets.theirs), std::make_shared<Source>());
  sockets.play(input);
}

void feed_client(ByteView input) {
  Sockets sockets;
  agent::ReadClient client(std::move(sockets.theirs));
  std::vector<std::future<void>> ends;
  for (std::size_t bytes = 1; bytes <= 4; ++bytes) {
    const auto end = std::make_shared<std::promise<void>>();
    ends.push_back(end->get_future());
    client.read(bytes, 0, bytes, [end, bytes](const Result<ByteView>& got) {
      P2P_CHECK(!got || got->size() == bytes);
      end->set_value();  // throws the second time
    });
  }
  sockets.play(input);
  for (auto& end : ends) end.get();
}

// Grows by one with each thread of the process.
std::uintmax_t task_links() { return std::filesystem::hard_link_count("/proc/self/task"); }

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const ByteView input(data, std::min(size, kMaxInputBytes));
  // The thread sanitizer starts a permanent thread of its own along with the first one.
  std::thread([] {}).join();
  const std::uintmax_t before = task_links();
  feed_server(input);
  feed_client(input);
  // The leak check that follows would report memory that a detached thread is just freeing.
  while (task_links() > before) std::this_thread::yield();
  return 0;
}
