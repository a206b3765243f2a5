// ReadAhead: where those are who read a content, and which chunks they need next.
//
// A reader is known by what it reads alone: what begins where another read ended is the same
// reader's, whichever program, file or thread it was. So the small files of a folder that are read
// one after another are one reader, and two who read one file at two places are two.
#pragma once

#include <cstdint>
#include <vector>

#include "base/time.h"
#include "content/bitfield.h"
#include "content/layout.h"

namespace p2p::engine {

class ReadAhead {
 public:
  explicit ReadAhead(const Layout& layout) : layout_(layout) {}

  // Somebody reads these bytes, of which there is at least one.
  void on_read(std::uint64_t offset, std::size_t bytes, Time now);

  // What is missing of what they need next, whoever read last first: as much again as each has read
  // in a row, in the direction that it goes. So whoever reads here and there needs nothing more.
  std::vector<ChunkIndex> next(const Bitfield& have, Time now) const;

 private:
  struct Reader {
    std::uint64_t first, end;  // of what it has read last
    std::uint64_t in_a_row;    // bytes that followed others
    int backward;              // above 1: it reads so
    Time read_at;
  };

  Layout layout_;
  std::vector<Reader> readers_;  // whoever read last is last
};

}  // namespace p2p::engine
