#pragma once

#include <optional>

#include "content/link.h"

namespace p2p {

// The secret that peers of a link share: its own, or the cluster key.
inline Result<Secret> peer_secret(const Link& link, const std::optional<Secret>& cluster_key) {
  if (link.secret) return *link.secret;
  if (cluster_key) return *cluster_key;
  return malformed_error(
      "the link has no secret after '#'; pass --cluster-key FILE with the key that it was seeded "
      "with, or copy the whole link. This command is not using an agent, which could supply the "
      "key");
}

}  // namespace p2p
