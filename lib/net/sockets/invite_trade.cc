#include "net/sockets/invite_trade.h"

#include <cstring>
#include <ctime>

#include "base/too_old.h"
#include "crypto/invite_key.h"
#include "net/log.h"
#include "net/sockets/encrypted_stream.h"
#include "net/sockets/line_client.h"
#include "net/sockets/name_lookups.h"
#include "net/sockets/plain_tcp.h"

namespace p2p::net {

Bytes respond_to_invite(Session& session, const IpAddress& remote) {
  const bool is_valid = std::time(nullptr) < invite_expiry(session.psk);
  log_info(remote.to_string() + (is_valid ? " traded an invite for the cluster key"
                                          : " was refused with an expired invite"));
  Bytes frame(kFrameOverheadBytes + Secret::kSize);
  if (is_valid) std::ranges::copy(session.invited_to->view(), &frame[kFrameHeaderBytes]);
  session.sealer.seal(FrameKind::kMessage, frame);
  return frame;
}

Result<Secret> trade_invite(const HostPort& tracker, const Secret& invite, Duration timeout) {
  const std::string name = "the tracker " + tracker.to_string();
  P2P_ASSIGN(const auto addresses, NameLookups::ask_system(tracker));
  Fd socket;
  for (const Endpoint& address : addresses)
    if (!socket) socket = connect_tcp(address, timeout);
  if (!socket)
    return unreachable_error("cannot reach ", name, ": ", std::strerror(errno),
                             ". Check that it runs, and that TCP port ", tracker.port,
                             " is open there");
  auto session = shake_hands(socket, Handshake::Role::kInitiator, {invite}, timeout, true);
  if (!session && session.error().code == ErrorCode::kRefused)
    return refused_error(name + " does not have the invite's cluster key");
  if (!session && session.error().cause == Cause::kUnsupported) return too_old_error(name);
  set_timeout(socket, SO_RCVTIMEO, timeout);
  Bytes frame(kFrameOverheadBytes + Secret::kSize);
  const auto body = session && receive_all(socket, frame) ? session->opener.open(frame) : Error{};
  if (!body) return unreachable_error(name + " did not respond to the invite; it may be busy");
  const Secret key = *Secret::from_bytes(*body);
  if (key == Secret()) return refused_error("the invite has expired, says " + name);
  // Another holder of the invite could pose as the tracker.
  if (invite_key(key, invite.view()) == invite) return key;
  return refused_error(name + " sent the key of another cluster");
}

}  // namespace p2p::net
