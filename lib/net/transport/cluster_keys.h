// ClusterKeys: tells a process's cluster keys, current and removed, from the secrets of links.
#pragma once

#include <vector>

#include "crypto/keys.h"

namespace p2p::net {

class ClusterKeys {
 public:
  void set(std::vector<Secret> keys);

  const std::vector<Secret>& current() const { return current_; }
  bool is_current(const Secret& secret) const;
  bool is_removed(const Secret& secret) const;
  // The secrets that take the place of `secret` now. For a cluster key, even a removed one, these
  // are all current keys in their order. Any other secret stands for itself.
  std::vector<Secret> equivalents(const Secret& secret) const;

 private:
  std::vector<Secret> current_, removed_;
};

}  // namespace p2p::net
