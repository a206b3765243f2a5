// Footprint: the replica space that a host's requests take. Images share layers, and a shared item
// counts once.
#pragma once

#include <cstdint>
#include <map>

#include "replica/messages.h"

namespace p2p::replica {

class Footprint {
 public:
  void add(const Request& request);
  // The request must have been added.
  void remove(const Request& request);
  bool has_room_for(const Request& request, std::uint64_t space) const;

  std::uint64_t bytes() const { return bytes_; }
  std::size_t requests() const { return requests_; }

 private:
  struct Use {
    std::uint64_t bytes = 0;
    std::size_t requests = 0;
  };
  std::map<ContentId, Use> items_;
  std::uint64_t bytes_ = 0;
  std::size_t requests_ = 0;
};

}  // namespace p2p::replica
