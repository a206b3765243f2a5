// Copies a content from the agent's store to a target. The command does this, so the files belong
// to its user and the agent needs no access to the target.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <stop_token>

#include "engine/engine.h"

namespace p2p::client {

// As request_space(). Null for a grant port.
using RequestSpace = std::function<bool(std::uint64_t device, std::uint64_t bytes)>;

struct CopyOut {
  ContentId content;
  std::shared_ptr<const Manifest> manifest;
  engine::Target target;
  PartPatterns part;
  std::filesystem::path data;  // of the whole content; empty if the agent has only a part
  bool is_seeded = false;      // `data` is a user's path, and not in the store
  std::filesystem::path stored_manifest;
  // Used if `data` is empty, inaccessible or damaged.
  std::function<Result<std::shared_ptr<ByteSource>>()> open_bytes = nullptr;
  RequestSpace request_space = nullptr;
  // From open_target(), if that was called before the fetch.
  std::shared_ptr<Store> store = nullptr;
  Bitfield written = {};  // to that store, during the download
};

// Needs the first four fields of `job`, and uses its `request_space`. For an update this hashes the
// target. Blocks.
Result<std::shared_ptr<Store>> open_target(const CopyOut& job, const std::stop_token& stop);
// The options of a target that the agent downloads into.
StoreOptions only_copy_options(const RequestSpace& request_space, const std::stop_token& stop);
// Lets the agent evict for a target on its disk. kDiskFull if the bytes still do not fit. Blocks.
Status wait_for_space(const RequestSpace& request_space, const std::filesystem::path& target,
                      std::uint64_t bytes, const std::stop_token& stop);
// The chunks that a copy must bring.
Bitfield missing_at_target(const Store& store, const Manifest& manifest);

// Logs the notes of a committed store, and sets the path and the counts of `progress`.
void report_placed(const Store& store, const engine::Target& target,
                   engine::FetchProgress& progress);

// Verifies every byte that it reads. Blocks. Sets the path and the part of `progress`.
Status copy_out(const CopyOut& job, const std::stop_token& stop, engine::FetchProgress& progress);

// The patterns that earlier fetches of this content have put at the target. A hint: files may have
// been deleted since.
std::vector<PartPatterns> parts_at(const engine::Target& target, const ContentId& content);

// Refuses early what copy_out() would refuse. Without `known`, only a target that no content may
// replace.
Status check_target(const engine::Target& target, const engine::FetchProgress* known);

}  // namespace p2p::client
