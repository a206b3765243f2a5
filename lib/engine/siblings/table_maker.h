// TableMaker: makes the table of a blob's objects. It is created on the loop, and may be used on
// any thread.
#pragma once

#include <vector>

#include "content/object_table.h"
#include "engine/stored_list.h"
#include "engine/transfer.h"

namespace p2p::engine {

class TableMaker {
 public:
  TableMaker(const Context& context, const Transfer& transfer);

  // Unless this is true, the others block.
  bool is_loaded() const { return list_.is_loaded(); }
  // Its keys may be known once the store has indexed the entry.
  bool awaits_index() const { return !ids_ && !list_.has_index(); }
  // The largest objects; none while their keys are not known.
  ObjectTable make(std::size_t most_objects) const;
  // One for each entry of the manifest, or none while they are unknown.
  std::vector<Digest> keys() const;

 private:
  ObjectTable head_;
  StoredList list_;
  FileIds ids_;  // of its download; may be null
  bool is_complete_;
};

}  // namespace p2p::engine
