// TargetWriter: a handle that copies another handle's content from a cache to the request's target.
// For an update it compares the target first, and requests only the chunks that are missing there.
// It makes one attempt, and each of its errors names a side.
#pragma once

#include <functional>
#include <memory>

#include "client/copy_out.h"
#include "client/early_copy.h"
#include "engine/proxy_handle.h"

namespace p2p::client {

// A handle whose content stays in a cache, whatever the request's target.
class CachedHandle : public engine::ProxyHandle {
 public:
  using ProxyHandle::ProxyHandle;
  // Tells a copy how to reach the data, after on_complete.
  virtual Status locate(CopyOut& job) const = 0;
  // From on_open on. Null if the cache has no target channels.
  virtual ConnectTarget target_channel() const = 0;

  // For CopyMode::kNone, or if the cache takes the offered target: the download begins once a
  // target channel is open.
  std::function<void()> on_needs_target;
  // If set before it opens, the link's manifest is not passed and decoded a second time.
  std::shared_ptr<const Manifest> known_manifest;
  // If set before the loop turns, the cache may read the request's older version there by itself.
  std::filesystem::path older_root;
};

// The cache that a TargetWriter copies from.
struct CopySource {
  std::function<std::unique_ptr<CachedHandle>(engine::Request, engine::AttemptNotes,
                                              engine::Events)>
      open;
  std::filesystem::path folder = {};
  RequestSpace request_space = nullptr;  // null unless the cache can download into a target
  // Has the cache serve the link's content from the finished target. Blocks. Null if it cannot.
  std::function<Status(const Manifest&, const std::filesystem::path&, const std::stop_token&)>
      serve_target = nullptr;
  // Tells the cache where a copy is, and whether that has replaced another version. Blocks. May be
  // null.
  std::function<void(const ContentId&, const std::filesystem::path&, bool replaces)> on_placed =
      nullptr;
};

std::unique_ptr<engine::Handle> open_target_writer(net::Loop& loop, CopySource source,
                                                   engine::Request request,
                                                   engine::AttemptNotes notes,
                                                   engine::Events events);

// The files that a request selects; nothing without patterns. Warns of patterns that match no file.
Result<std::optional<Part>> selected_part(const Manifest& manifest, const engine::Request& request);

}  // namespace p2p::client
