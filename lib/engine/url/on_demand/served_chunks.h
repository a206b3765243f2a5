// ServedChunks: the chunks of one large object that an on-demand mount has handed to the kernel,
// with a hash of each. Programs and the kernel keep those bytes after the store has evicted them,
// so every later copy of the object must have the same ones.
//
// The objects of a mount share one sparse file in memory. The mounting process holds it, so the
// record lasts as long as the kernel's cache, also across restarts of the agent. docs/formats.md
// has its layout.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "base/id.h"
#include "base/result.h"
#include "content/layout.h"
#include "engine/url/on_demand/object_demand.h"
#include "os/rooted.h"

namespace p2p::engine {

Result<std::shared_ptr<const Fd>> create_served_file();
// Whether the file is in memory, so that no access to it can block the loop.
bool is_served_file(const Fd& file);

// Copies share the record, and may be used on any thread.
class ServedChunks {
 public:
  // The digest of a chunk of the current copy, unless that chunk is missing.
  using DigestOf = std::function<std::optional<Digest>(ChunkIndex)>;

  // `index` and `first_byte` are the object's place in the mounted content.
  ServedChunks(std::shared_ptr<const Fd> file, std::size_t index, std::uint64_t first_byte,
               std::uint64_t object_bytes);

  // Call it before the read is answered. kCorrupt: a chunk had other bytes earlier.
  Status on_read(std::uint64_t offset, std::uint64_t bytes, const DigestOf& digest_of) const;
  // The current copy has passed its checksum, and on_read() accepts only its bytes from now on.
  // kCorrupt: a served chunk differs from it.
  Status on_checked(const DigestOf& digest_of) const;

  // Whether bytes were served that no checksum has confirmed yet.
  bool has_unchecked_reads() const;
  // The state for a new request of the object, which counts the unchecked reads so far.
  ObjectDemand demand() const;

 private:
  using Slot = std::uint32_t;

  Status record(ChunkIndex first, ChunkIndex end, const DigestOf& digest_of) const;
  Slot header() const;
  std::vector<Slot> load(std::uint64_t slot, std::uint64_t count) const;
  Status store(std::uint64_t slot, const std::vector<Slot>& values) const;

  std::shared_ptr<const Fd> file_;
  std::shared_ptr<std::mutex> writing_ = std::make_shared<std::mutex>();
  std::uint64_t header_slot_;  // the slots of the chunks follow
  Layout layout_;
};

}  // namespace p2p::engine
