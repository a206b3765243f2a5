// Syncs that fail, as on a disk that has lost what it was given. In this process alone.
#pragma once

namespace p2p::test {

// As long as there is one, fsync() and syncfs() answer EIO.
class FailingSyncs {
 public:
  FailingSyncs();
  ~FailingSyncs();
  FailingSyncs(const FailingSyncs&) = delete;
};

}  // namespace p2p::test
