// The ops "replicate" and "replicas" of an agent's socket (agent/control.h). A command without an
// agent calls the same services on its own engine.
//
//   replicate   copies (0 withdraws), all, zone, seconds, purge, wait, timeout, trackers, and one
//   of
//                 link, name, bytes     a content, of which this host needs only the manifest
//                 stored, key, name,    entries of this engine; the key gives the request's id
//                   image, resolved
//                 stored                one entry, whose id is that of the request
//                 link or key           for a withdrawal
//                 text                  the name or id prefix of an existing request
//               Events: waiting, with a message; progress and done, as tally_json(); done also has
//               `was_requested`.
//               The further line {"interrupt": true} ends the wait with an error.
//   replicas    trackers. Events: request for each, as tally_json() with `hosts`; done, as
//               overview_json()
#pragma once

#include "agent/service.h"
#include "engine/local_engine.h"

namespace p2p::replica {

inline constexpr char kReplicateOp[] = "replicate";
inline constexpr char kReplicasOp[] = "replicas";

// The engine must outlive the services and their sessions.
agent::Service replicate_service(engine::LocalEngine& engine);
agent::Service replicas_service(engine::LocalEngine& engine);

}  // namespace p2p::replica
