#include "agent/copy_room.h"

#include <nlohmann/json.hpp>

#include "engine/cache/evictor.h"
#include "net/loop.h"

namespace p2p::agent {

void serve_copy_room(Control& control, engine::LocalEngine& engine) {
  control.serve("make_room", [&engine](const nlohmann::json& request, const Tell& tell) {
    const bool fits =
        engine.context().evictor->make_room_for_copy(request.at("device"), request.at("bytes"));
    tell(nlohmann::json{{"fits", fits}});
    return nullptr;
  });
}

// Client::ask() would take over the signals of the process.
bool request_room(const Client& client, std::uint64_t device, std::uint64_t bytes) {
  net::Loop loop;
  bool fits = false;
  const auto connection =
      client.start(loop, {{"op", "make_room"}, {"device", device}, {"bytes", bytes}},
                   [&](const Result<nlohmann::json>& event) {
                     fits |= event && event->value("fits", false);
                     loop.stop();
                   });
  if (!connection) return false;
  net::Timer timeout(loop, [&] { loop.stop(); });
  timeout.arm(net::Loop::now() + kResponseTimeout);
  loop.run();
  return fits;
}

}  // namespace p2p::agent
