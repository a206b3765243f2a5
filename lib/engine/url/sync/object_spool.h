// ObjectSpool: reads whole objects of a bucket into a nameless file, each in whichever version it
// has at that moment. Thread-safe; its calls block.
#pragma once

#include <filesystem>

#include "engine/url/download/object_sources.h"
#include "origin/listing.h"
#include "os/rooted.h"

namespace p2p::engine {

// For each attempt. Beyond it, the smallest objects are spooled, and the others are read as listed.
inline constexpr std::uint64_t kMaxSpooledBytes = std::uint64_t{256} * 1024 * 1024;

struct SpoolOptions {
  std::filesystem::path folder;
  unsigned connections = 1;
  std::function<Status(std::size_t bytes)> on_received = [](std::size_t) { return Status(); };
  std::stop_token stop = {};
  Duration timeout{};  // for how long a failed request is retried
};

class ObjectSpool {
 public:
  ObjectSpool(origin::Client& client, const origin::Listing& listing, const SpoolOptions& options,
              std::uint64_t room);

  bool has_space(std::uint64_t bytes) const { return size_ + bytes <= room_; }
  // Gives `object` the version that it has read.
  Result<ObjectPlace> add(origin::Object& object);

 private:
  // The object's current version, without its data.
  Result<origin::Object> find(const origin::Object& object) const;

  origin::Client& client_;
  const origin::Listing& listing_;
  const SpoolOptions& options_;
  const std::uint64_t room_;
  const std::shared_ptr<Fd> file_ = std::make_shared<Fd>();
  std::shared_ptr<ObjectSource> source_;
  std::atomic<std::uint64_t> size_ = 0;
};

}  // namespace p2p::engine
