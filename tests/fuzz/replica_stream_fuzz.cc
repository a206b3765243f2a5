// Any bytes of a replica stream: what decodes has a stable encoding, and no order of messages
// crashes a planner, a holder or a requester.
//
// Input: the bytes of the stream. Each Hello switches to the next of three sessions.
#include <cstddef>
#include <cstdint>

#include "base/check.h"
#include "replica/holder.h"
#include "replica/lister.h"
#include "replica/planner.h"
#include "replica/requester.h"
#include "replica/stream.h"
#include "replica/version_pruner.h"

namespace {

using namespace p2p;
using namespace p2p::replica;

void deliver(Client& client, const Message& message, Time now) {
  client.on_message(1, message, now);
  client.on_timeout(now);
  while (const auto sent = client.poll(1)) encode(*sent);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const auto messages = Stream({}).read({{}, 0, false, Bytes(data, data + size)});
  if (!messages) return 0;
  Clock clock;
  Planner planner(clock);
  Holder holder({.space = 1000}, {}, clock.now);
  Requester requester({.text = "app", .waits = true}, clock.now);
  Lister lister;
  VersionPruner pruner({{.name = "p2p.invalid/app"}}, 0, clock.now);
  Client* const clients[] = {&holder, &requester, &lister, &pruner};
  for (Client* client : clients) client->on_connected(1, clock.now);
  SessionId session = 0;
  for (const Message& message : *messages) {
    const Bytes encoded = encode(message);
    P2P_CHECK(encode(**decode(encoded)) == encoded);
    if (std::holds_alternative<Hello>(message)) session = (session + 1) % 3;
    clock.now += std::chrono::milliseconds(700);
    clock.unix_ms += 700;
    (void)planner.on_message(session, message, clock);
    planner.on_timeout(clock);
    for (const SessionId ready : planner.take_ready())
      while (const auto sent = planner.poll(ready)) P2P_CHECK(decode(encode(*sent)).has_value());
    for (Client* client : clients) deliver(*client, message, clock.now);
    pruner.advance(1);
    if (const auto* report = std::get_if<Report>(&message)) (void)stamp_of(*report->request);
    while (const auto action = holder.poll_action())
      if (std::holds_alternative<Save>(*action)) holder.on_saved({}, clock.now);
  }
  HolderState stored = holder.stored();
  P2P_CHECK(decode_holder_file(encode_holder_file(stored.requests)).has_value());
  P2P_CHECK(decode_holder_extras(encode_holder_extras(stored), stored).has_value());
  P2P_CHECK(decode_planner_file(encode_planner_file({{}, planner.requests()})).has_value());
  return 0;
}
