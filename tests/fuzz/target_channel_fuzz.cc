// Any bytes from the command's end of a target channel: the agent's calls end, and no result lies
// outside its slot.
//
// Input: the bytes that the agent receives.
#include <sys/socket.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "agent/target_channel.h"
#include "base/check.h"
#include "net/sockets/line_client.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace p2p;
  using agent::TargetCall;
  int ends[2];
  P2P_CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
  const Fd command(ends[0]);
  const auto caller = agent::TargetCaller::start(Fd(ends[1]));
  // The socket's buffer takes this much without a reader.
  net::send_all(command, text_of(ByteView(data, std::min<std::size_t>(size, 4096))));
  shutdown(command.get(), SHUT_WR);
  for (std::uint32_t chunk = 0; chunk < agent::kTargetSlots; ++chunk) {
    caller->post({TargetCall::Op::kWrite, chunk}, bytes_of("data"), Duration::zero());
    (void)caller->call({TargetCall::Op::kRead, chunk}, {}, {}, [](ByteView result) {
      P2P_CHECK(result.size() <= agent::kTargetSlotBytes &&
                (result.size() <= 4 || result.back() == 0));
      return Status();
    });
  }
  return 0;
}
