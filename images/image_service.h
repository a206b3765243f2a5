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

#include "agent/call.h"
#include "agent/control.h"
#include "agent/store_blobs.h"
#include "images/login_file.h"

namespace p2p::images {

class Source;

inline constexpr char kAllPlatforms[] = "all";

class ImageService {
 public:
  // The engine must have a cache, and outlive the service and its sessions.
  explicit ImageService(engine::LocalEngine& engine)
      : engine_(engine), blobs_(engine.loop(), engine) {}

  // The service must outlive `control`.
  void serve(agent::Control& control);
  agent::Started hold(const nlohmann::json& request, const agent::Tell& tell);

  agent::Blobs& blobs() { return blobs_; }
  void set_mirror(std::weak_ptr<Source> source) { mirror_ = std::move(source); }

  // For a replica of an image, whose name may be followed by a space and its platforms. Ignores a
  // private image, a name with a digest, and a record that is older than the known one.
  void remember_tag(const std::string& name, BlobKind kind, agent::NameRecord manifest);

 private:
  agent::Started fetch_for_mirror(const nlohmann::json& request, const agent::Tell& tell) const;

  engine::LocalEngine& engine_;
  agent::StoreBlobs blobs_;
  std::weak_ptr<Source> mirror_;
};

// ---- clients ----

struct MirrorStatus {
  std::string address;
  std::vector<std::string> registries;
  std::vector<std::string> registry_urls;  // HOST=URL; only the hosts from an older agent
  nlohmann::json json;                     // all of it, for `p2p images --json`
};
// Blocks. Cause::kUnsupported if the agent has no mirror, or is too old for one.
Result<MirrorStatus> mirror_status(const agent::Client& agent);

struct ImagePull {
  std::string image;
  std::vector<std::string> platforms;  // empty: this host's
  std::optional<Login> login = std::nullopt;
  std::string registry = {};  // HOST=URL, only for hold_image(); empty: the agent's setting
};
using OnImageProgress = std::function<void(const nlohmann::json& event)>;

// Pulls the image through the agent's mirror, and returns the event "done". Blocks.
Result<nlohmann::json> fetch_image(const agent::Client& agent, const ImagePull& request,
                                   const OnImageProgress& on_progress);
// An older agent takes no login, and fetches only public images.
bool takes_logins(const agent::Client& agent);

struct HeldImage {
  std::vector<ContentId> contents;
  std::int64_t resolved = 0;  // the Unix time of the request for its name
};
// Brings the image into the store, where it stays as long as the call. An error may follow success.
std::unique_ptr<agent::Call> hold_image(
    const agent::Callee& callee, const ImagePull& request, const OnImageProgress& on_progress,
    const std::function<void(const Result<HeldImage>&)>& on_held);
Status check_can_hold(const agent::Client& agent, const ImagePull& request);

}  // namespace p2p::images
