// ObjectSources: where the objects of a blob can be read in place of its origin. Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <stop_token>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace p2p::engine {

struct ObjectSource {
  enum class Kind { kSpool, kStore, kPeers };  // a spool has what the origin has just sent
  // Fills the buffer from this offset on. Blocks, but not for ever. Thread-safe.
  using Read = std::function<Status(std::uint64_t, MutableBytes, const std::stop_token&)>;

  ObjectSource(Kind its_kind, Read its_read) : kind(its_kind), read(std::move(its_read)) {}

  const Kind kind;
  const Read read;
  bool has_gaps = false;                  // a failed read costs only some bytes, and not the source
  std::atomic<bool> is_complete = false;  // it has passed its own final check
  std::atomic<bool> has_failed = false;   // final
};

struct ObjectPlace {
  std::shared_ptr<ObjectSource> source;  // null: the origin
  std::uint64_t offset = 0;
};

// By the objects' paths.
using ObjectPlaces = std::map<std::string, ObjectPlace>;

class ObjectSources {
 public:
  void set(std::size_t object, ObjectPlace place) {
    const std::lock_guard lock(mutex_);
    if (object >= places_.size()) places_.resize(object + 1);
    places_[object] = std::move(place);
  }
  // The spare takes over as soon as the object's source fails.
  void set_spare(std::size_t object, ObjectPlace place) {
    const std::lock_guard lock(mutex_);
    if (object >= spares_.size()) spares_.resize(object + 1);
    spares_[object] = std::move(place);
  }
  // Never a source that has failed.
  ObjectPlace find(std::size_t object) const {
    const std::lock_guard lock(mutex_);
    for (const auto* const places : {&places_, &spares_}) {
      ObjectPlace place = object < places->size() ? (*places)[object] : ObjectPlace();
      if (place.source && !place.source->has_failed) return place;
    }
    return {};
  }
  void clear() {
    const std::lock_guard lock(mutex_);
    places_.clear();
    spares_.clear();
  }

  // Counts the bytes of an object that were taken from complete sources. clear() keeps them.
  void add_checked_bytes(std::size_t object, std::uint64_t bytes) {
    const std::lock_guard lock(mutex_);
    if (object >= checked_bytes_.size()) checked_bytes_.resize(object + 1);
    checked_bytes_[object] += bytes;
  }
  std::uint64_t checked_bytes(std::size_t object) const {
    const std::lock_guard lock(mutex_);
    return object < checked_bytes_.size() ? checked_bytes_[object] : 0;
  }

  // Read so far, by the kind of source.
  std::atomic<std::uint64_t> store_bytes = 0, peer_bytes = 0;

 private:
  mutable std::mutex mutex_;  // guards the rest
  std::vector<ObjectPlace> places_, spares_;
  std::vector<std::uint64_t> checked_bytes_;
};

}  // namespace p2p::engine
