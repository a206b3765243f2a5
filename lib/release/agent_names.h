// Both ends of the op "name" on the agent's socket: a NameSession that the agent runs for a
// command. The cluster key stays in the agent, and signing keys stay in the command.
//
// The agent goes on following a name that was published through it, so that a restarted tracker
// hears the record again.
//
// The session lasts until the connection closes. Unknown events are ignored.
#pragma once

#include <filesystem>
#include <memory>

#include "agent/service.h"
#include "client/client.h"
#include "crypto/keyring.h"
#include "release/name_session.h"

namespace p2p::release {

// Names that an agent follows because they were published through it. The oldest frees space.
inline constexpr std::size_t kMaxPublishedNames = 32;
// The file is in the store. Each line is a request of the op.
inline constexpr const char* kPublishedNamesFile = "published";

// Sessions reconnect when the agent restarts, and send their record and report again.
OpenSession sessions_through(client::Client agent);

// Must be destroyed before the loop. Its sessions may outlive it.
class NameService {
 public:
  // `cluster` gives the agent's own trackers and members. `file` keeps the published names.
  NameService(net::Loop& loop, Keyring keys, std::function<Link()> cluster,
              std::filesystem::path file);

  void set_keys(const Keyring& keys);
  void on_stopping();
  // For Control::serve(kNameOp, ...).
  agent::Service service();

 private:
  struct State;
  class Session;
  std::shared_ptr<State> state_;
  std::function<Link()> cluster_;
};

}  // namespace p2p::release
