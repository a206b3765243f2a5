// The command's part in writing its target during an agent's download; see agent/target_channel.h.
#pragma once

#include "client/copy_out.h"

namespace p2p::client {

// A smaller content is copied after its download, which takes no longer than setting this up.
inline constexpr std::uint64_t kMinEarlyCopyBytes = std::uint64_t{16} * 1024 * 1024;

// Writes, reads for peers and a checkpoint run side by side.
inline constexpr unsigned kOnlyCopyThreads = 6;

struct EarlyCopy {
  std::shared_ptr<Store> store;  // null if nothing was written
  Bitfield written = {};
  bool is_placed = false;  // the agent has committed it, as the only copy
};

struct OpenedTarget {
  std::shared_ptr<Store> store;
  std::shared_ptr<const Manifest> manifest;
};

// Opens a target channel. Blocks.
using ConnectTarget = std::function<Result<Fd>()>;

// Writes the chunks that the agent offers, unless the target can be cloned from `agent_store` or
// its disk is short of space. Blocks until the request ends. Errors are left for copy_out() to
// find. Meanwhile it copies the chunks that `older` has unchanged; that may be null.
EarlyCopy copy_during_download(const CopyOut& job, const OpenOldSources& older,
                               const std::filesystem::path& agent_store,
                               const ConnectTarget& connect, const std::stop_token& stop);

// Lets the agent download into the target. Blocks until the request ends. An error is that of the
// target, with its cause. `part`: see Request::part_of_content(). `opened` is null, or the target
// of a link's update, which this takes over, and whose older version the request has offered
// already.
Result<EarlyCopy> serve_only_copy(const engine::Target& target, const PartPatterns& part,
                                  OpenedTarget& opened, const RequestSpace& request_space,
                                  const ConnectTarget& connect, const std::stop_token& stop);

struct PlacedCopy {
  std::shared_ptr<const Store> store;
  std::shared_ptr<const Manifest> manifest;
};

// Both run on the channel's threads.
struct PrivateCopyHandlers {
  std::function<Status(const Manifest&)> check;  // before the target is opened
  std::function<void(const PlacedCopy&)> on_placed;
};

// The same for a private transfer, which goes on reading the target after the commit. The agent
// gets no descriptor of a file.
Status serve_private_copy(const engine::Target& target, const PartPatterns& part,
                          const PrivateCopyHandlers& handlers, const ConnectTarget& connect,
                          const std::stop_token& stop);

}  // namespace p2p::client
