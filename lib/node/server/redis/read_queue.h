// ReadQueue: the swarms or names that wait to be read from the redis server, oldest first. Each is
// there once and can be withdrawn, so the queue is no larger than the table that it is filled from.
#pragma once

#include <cstddef>
#include <list>
#include <map>

#include "base/id.h"

namespace p2p::redis {

class ReadQueue {
 public:
  // An id that waits already keeps its place.
  void push(const SwarmId& id) {
    if (!places_.contains(id)) places_.emplace(id, order_.insert(order_.end(), id));
  }
  void erase(const SwarmId& id) {
    if (const auto place = places_.extract(id)) order_.erase(place.mapped());
  }
  SwarmId pop() {
    const SwarmId id = order_.front();
    erase(id);
    return id;
  }
  void clear() {
    places_.clear();
    order_.clear();
  }
  bool empty() const { return order_.empty(); }
  std::size_t size() const { return order_.size(); }

 private:
  std::list<SwarmId> order_;
  std::map<SwarmId, std::list<SwarmId>::iterator> places_;
};

}  // namespace p2p::redis
