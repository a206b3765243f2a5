// ImageService: brings images into an engine's store for commands, and keeps the records of tags.
// Every agent has one, also without a mirror. Its ops (agent/control.h):
//
//   images_fetch   image, platforms (names, or only "all"), login. It reads as the mirror does.
//                  Events: progress, done
//   images_hold    the same, and registry (HOST=URL). It reads any registry, and takes no
//                  remembered tag. Events: progress; ready, with `stored` (the content ids) and
//                  `resolved`. The image stays in the store until the connection is closed
#pragma once

#include <memory>
#include <string>

#include "agent/control.h"
#include "agent/store_blobs.h"

namespace p2p::images {

class Source;

inline constexpr char kImagesFetchOp[] = "images_fetch";
inline constexpr char kImagesHoldOp[] = "images_hold";
inline constexpr char kAllPlatforms[] = "all";

class ImageService {
 public:
  // The engine must have a cache, and outlive the service and its sessions.
  explicit ImageService(engine::LocalEngine& engine)
      : engine_(engine), blobs_(engine.context().loop, engine) {}

  // The service must outlive `control`.
  void serve(agent::Control& control);
  std::unique_ptr<agent::Session> hold(const nlohmann::json& request, const agent::Tell& tell);

  agent::Blobs& blobs() { return blobs_; }
  void set_mirror(std::weak_ptr<Source> source) { mirror_ = std::move(source); }

  // For a replica of an image, whose name may be followed by a space and its platforms. Ignores a
  // private image, a name with a digest, and a record that is older than the known one.
  void remember_tag(const std::string& name, BlobKind kind, agent::NameRecord manifest);

 private:
  std::unique_ptr<agent::Session> fetch_for_mirror(const nlohmann::json& request,
                                                   const agent::Tell& tell) const;

  engine::LocalEngine& engine_;
  agent::StoreBlobs blobs_;
  std::weak_ptr<Source> mirror_;
};

}  // namespace p2p::images
