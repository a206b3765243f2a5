// RoomToCome: what removals that are under way will still free on the store's disk. Trees go file
// by file, and the file system counts the room of each as soon as it is gone. Thread-safe.
#pragma once

#include <algorithm>
#include <cstdint>
#include <mutex>

namespace p2p::engine {

class RoomToCome {
 public:
  // A removal that is to free so much, by what is known of it.
  void begin(std::uint64_t bytes) {
    const std::lock_guard lock(mutex_);
    ++removals_;
    bytes_ += bytes;
  }
  void freed(std::uint64_t bytes) {
    const std::lock_guard lock(mutex_);
    bytes_ -= std::min(bytes, bytes_);
  }
  // With the last removal nothing is to come, whatever was expected.
  void end() {
    const std::lock_guard lock(mutex_);
    if (--removals_ == 0) bytes_ = 0;
  }
  std::uint64_t bytes() const {
    const std::lock_guard lock(mutex_);
    return bytes_;
  }

 private:
  mutable std::mutex mutex_;
  std::uint64_t bytes_ = 0;
  std::uint64_t removals_ = 0;
};

}  // namespace p2p::engine
