// ImageService: brings images into an engine's store for commands, and keeps the records of tags.
// Every agent has one, also without a mirror. Its ops (agent/control.h):
//
//   images_fetch   It reads as the mirror does. Events: progress, done
//   images_hold    It reads any registry, and takes no remembered tag. Events: progress, ready. The
//                  image stays in the store until the connection is closed
//   images_stored  See images/store_scan.h
//   images_upload  See images/import/blob_upload.h
#pragma once

#include <memory>
#include <string>

#include "agent/control.h"
#include "agent/store_blobs.h"
#include "client/call.h"
#include "images/login_file.h"

namespace p2p::images {

class Source;

inline constexpr char kAllPlatforms[] = "all";

class ImageService {
 public:
  // The engine must have a cache, and outlive the service and its sessions.
  explicit ImageService(engine::LocalEngine& engine,
                        std::vector<std::string> private_registries = {})
      : engine_(engine), blobs_(engine.loop(), engine, std::move(private_registries)) {}

  using KnownTags = std::function<std::map<std::string, Sha256>()>;
  // The service must outlive `control`.
  void serve(agent::Control& control, const KnownTags& imported_tags);
  agent::Started hold(const agent::ImageRequest& request, const agent::Tell& tell);

  agent::StoreBlobs& blobs() { return blobs_; }
  void set_mirror(std::weak_ptr<Source> source) { mirror_ = std::move(source); }

  // For each blob of a replicated image, whose name may be followed by a space and its platforms.
  // `is_root`: the name stands for this manifest. A newer record stays.
  void remember_part(const std::string& name, bool is_root, BlobKind kind, agent::NameRecord part);

 private:
  agent::Started fetch_for_mirror(const agent::ImageRequest& request,
                                  const agent::Tell& tell) const;

  engine::LocalEngine& engine_;
  agent::StoreBlobs blobs_;
  std::weak_ptr<Source> mirror_;
};

// ---- clients ----

// The part of an image that a new node would get while its registry is down.
enum class OutageState {
  kPending,     // it has not been pulled or checked yet
  kStored,      // all of it, from this host
  kInCluster,   // all of it, also from other hosts
  kIncomplete,  // a part, or the record of its tag, is on no reachable host
  kPrivate,     // nothing, since it needs a login
  kUnmirrored,  // nothing, since the mirror does not list its registry
};
NLOHMANN_JSON_SERIALIZE_ENUM(OutageState, {{OutageState::kPending, "pending"},
                                           {OutageState::kStored, "stored"},
                                           {OutageState::kInCluster, "in_cluster"},
                                           {OutageState::kIncomplete, "incomplete"},
                                           {OutageState::kPrivate, "private"},
                                           {OutageState::kUnmirrored, "unmirrored"}})

// An image that a pod of this node runs.
struct RunningImageRow {
  using State = OutageState;
  std::string image, registry, digest;
  State state = State::kPending;
  std::string command = {};  // completes it
  friend void json_fields(auto& f, RunningImageRow& r) {
    P2P_KEYS(kRequired, image, registry, digest, state, command);
  }
};
// The number of running images of each registry that bypasses the mirror.
std::map<std::string, std::size_t> unmirrored_registries(const std::vector<RunningImageRow>& rows);

// The response to MirrorStatusRequest.
struct MirrorStatus {
  struct Image {
    std::string image, from;
    std::uint64_t answers = 0, hits = 0;
    std::int64_t answered = 0, refused = 0;  // Unix times
    bool remembered = false;
    std::string refusal, why;
    friend void json_fields(auto& f, Image& r) {
      P2P_KEYS(kRequired, image, answers, answered, refused, remembered, why);
      P2P_KEYS(kOptional, from, hits, refusal);
    }
  };
  std::string mirror;  // its address
  std::vector<std::string> registries;
  std::vector<std::string> registry_urls;  // HOST=URL
  std::uint64_t requests = 0, hits = 0, bytes = 0, forwarded = 0, remembered = 0;
  std::map<std::string, std::uint64_t> refusals;
  std::vector<Image> images;
  std::optional<std::vector<agent::ServiceRow>> services;
  std::vector<RunningImageRow> running = {};
  nlohmann::json json;  // as the agent has sent it, for `p2p images --json`
  friend void json_fields(auto& f, MirrorStatus& r) {
    P2P_KEYS(kRequired, mirror, registries, requests, bytes, images);
    P2P_KEYS(kOptional, registry_urls, hits, forwarded, remembered, refusals, services, running);
  }
};
// Blocks. Cause::kUnsupported if the agent has no mirror.
Result<MirrorStatus> mirror_status(const client::Client& agent);

struct ImagePull {
  std::string image;
  std::vector<std::string> platforms;  // empty: this host's
  std::optional<Login> login = std::nullopt;
  std::string registry = {};  // HOST=URL, only for hold_image(); empty: the agent's setting
};
using OnImageProgress = std::function<void(const nlohmann::json& event)>;

struct ImageProgress {
  std::uint64_t bytes = 0, bytes_total = 0, blobs = 0, blobs_total = 0;  // of configs and layers
  friend void json_fields(auto& f, ImageProgress& r) {
    P2P_KEYS(kRequired, bytes, bytes_total, blobs, blobs_total);
  }
};
struct PulledImage {
  std::string image, digest;
  std::uint64_t bytes = 0, blobs = 0;
  bool remembered = false;
  friend void json_fields(auto& f, PulledImage& r) {
    P2P_KEYS(kRequired, image, digest, bytes, blobs, remembered);
  }
};

// Pulls the image through the agent's mirror, and returns a PulledImage. Blocks.
Result<nlohmann::json> fetch_image(const client::Client& agent, const ImagePull& request,
                                   const OnImageProgress& on_progress);

struct HeldImage {
  std::vector<ContentId> contents;
  std::int64_t resolved = 0;  // the Unix time of the request for its name
  std::vector<std::string> other_platforms = {};
  friend void json_fields(auto& f, HeldImage& r) {
    f("stored", r.contents);
    f("resolved", r.resolved);
    P2P_KEYS(kSparse, other_platforms);
  }
};
// Brings the image into the store, where it stays as long as the call. An error may follow success.
std::unique_ptr<client::Call> hold_image(
    const client::Callee& callee, const ImagePull& request, const OnImageProgress& on_progress,
    const std::function<void(const Result<HeldImage>&)>& on_held);

}  // namespace p2p::images
