// PrefixHash: feeds a BlobCheck with chunks that come in any order. It follows the chunks that are
// there from the first on, so that little is left to hash when the last has come.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>

#include "content/bitfield.h"
#include "content/chunk_reader.h"
#include "net/loop.h"
#include "node/blob_check.h"

namespace p2p::net {

class PrefixHash {
 public:
  // `where`: the path that `reader` reads.
  PrefixHash(Loop& loop, std::filesystem::path where, Layout layout,
             std::shared_ptr<const ChunkReader> reader, std::shared_ptr<BlobCheck> check);
  // A step that runs is left to itself.
  ~PrefixHash();

  // These chunks can be read.
  void advance(const Bitfield& have);
  // All can: `done` is called when the check has had them, or with why they cannot be read. Once.
  void finish(std::function<void(const Status&)> done);

 private:
  struct State;
  void step();
  void on_step();

  Loop& loop_;
  const std::filesystem::path where_;
  std::shared_ptr<State> state_;  // of the step that runs, while one does
  ChunkIndex ready_ = 0;          // chunks before it can be read
  bool running_ = false;
  std::function<void(const Status&)> done_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace p2p::net
