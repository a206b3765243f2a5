// User: a caller of the agent's socket who has fewer rights than the agent.
#pragma once

#include <sys/types.h>

#include <optional>
#include <vector>

namespace p2p::engine {

struct User {
  uid_t id = 0;
  std::vector<gid_t> groups = {};  // with the primary one
};

// Nothing stands for root, the agent's own user and the engine itself, which may do everything.
using Requester = std::optional<User>;

// For a client that does not say who it is. No process has this id.
inline const User kAnonymous{static_cast<uid_t>(-1)};

}  // namespace p2p::engine
