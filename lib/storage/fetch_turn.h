// FetchTurn: lets the commands that fetch one source to one place run one after another.
//
// It locks a byte of the place's folder and of its parent. That needs no file and no right to
// write, and holds among all users and containers of a host.
#pragma once

#include <cstdint>
#include <filesystem>
#include <string>
#include <utility>
#include <vector>

#include "os/rooted.h"

namespace p2p {

class FetchTurn {
 public:
  FetchTurn(const std::filesystem::path& place, const std::string& source);

  // The turn lasts until release(), or the end of this. Two simultaneous callers may both get
  // false, so retry after a random pause. True on a file system without locks.
  bool try_take();
  void release() { locks_.clear(); }

 private:
  std::vector<std::pair<Fd, std::int64_t>> locks_;  // with the offset of the byte
};

}  // namespace p2p
