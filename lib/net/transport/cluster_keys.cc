#include "net/transport/cluster_keys.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace p2p::net {

void ClusterKeys::set(std::vector<Secret> keys) {
  P2P_CHECK(current_.empty() || !keys.empty());  // a closed cluster never opens
  removed_.insert(removed_.end(), current_.begin(), current_.end());
  current_ = std::move(keys);
  std::erase_if(removed_, [this](const Secret& key) { return is_current(key); });
}

bool ClusterKeys::is_current(const Secret& secret) const {
  return std::ranges::find(current_, secret) != current_.end();
}

bool ClusterKeys::is_removed(const Secret& secret) const {
  return std::ranges::find(removed_, secret) != removed_.end();
}

std::vector<Secret> ClusterKeys::equivalents(const Secret& secret) const {
  return is_current(secret) || is_removed(secret) ? current_ : std::vector<Secret>{secret};
}

}  // namespace p2p::net
