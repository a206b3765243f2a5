// HeardTables: the tables that peers have sent for one topic. No I/O, and no clock.
#pragma once

#include <map>
#include <memory>
#include <vector>

#include "base/endpoint.h"
#include "base/time.h"
#include "content/object_table.h"

namespace p2p::engine {

// Beyond this, all earlier tables are forgotten.
inline constexpr std::size_t kMaxHeardObjects = 500'000;

struct HeardTable {
  std::shared_ptr<const ObjectTable> table;  // sorted by key
  Endpoint sender;
  Time heard_at;
};

// The numbers of a download's objects, by file key.
using WantedObjects = std::multimap<Digest, std::size_t>;

struct TableMatch {
  HeardTable heard;
  std::map<std::size_t, std::uint64_t> offsets = {};  // in the table's blob, by object
};

class HeardTables {
 public:
  void add(ObjectTable table, const Endpoint& sender, Time now);
  void forget(const ContentId& blob);
  void forget_before(Time time);

  // The tables that have any of the objects, and were heard at this time or later.
  std::vector<TableMatch> find(const WantedObjects& wanted, Time since) const;

 private:
  std::map<ContentId, HeardTable> tables_;
  std::size_t objects_ = 0;
};

}  // namespace p2p::engine
