// SmallReads: answers neighbouring small reads from one larger read.
//
// A verifying reader checks more than it is asked for. In a folder of tiny files, reading them one
// by one would open each file's many neighbours again.
#pragma once

#include <array>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>

#include "content/chunk_reader.h"

namespace p2p {

// Fills the buffer from this offset of a content on.
using ReadRun = std::function<Status(std::uint64_t offset, MutableBytes out)>;

// For one pass over a content, since it remembers failures too. Thread-safe.
class SmallReads {
 public:
  explicit SmallReads(Layout layout) : layout_(std::move(layout)) {}

  // It asks `load` for more than `out` only within the same chunk. A failure is forgotten if `stop`
  // has caused it.
  Status read(std::uint64_t offset, MutableBytes out, const ReadRun& load,
              const std::stop_token& stop = {});

 private:
  struct Window {
    std::mutex mutex;  // guards the rest
    std::optional<std::uint64_t> start;
    Bytes bytes;
    Status outcome;
  };

  const Layout layout_;
  std::array<Window, 16> windows_;
};

// Reads `files` in one pass, and verifies what it returns against the manifest. Thread-safe.
ReadRun verified_runs(std::shared_ptr<const Manifest> manifest,
                      std::shared_ptr<const ChunkReader> files);

}  // namespace p2p
