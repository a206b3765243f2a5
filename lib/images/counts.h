// What a mirror has done, for people and for Prometheus.
#pragma once

#include <array>
#include <cstdint>
#include <iterator>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/endpoint.h"
#include "base/recent.h"
#include "images/upstream.h"

namespace p2p::images {

// Images of which the last request is kept.
inline constexpr std::size_t kMaxShownImages = 1000;

// The last requests for an image, or for parts of it. Times are seconds since 1970; 0: never.
struct ImageRequest {
  std::string image;           // "docker.io/library/debian:12"
  IpAddress from;              // who asked last
  std::uint64_t answers = 0;   // to requests for it and its parts
  std::uint64_t hits = 0;      // of them, from the store or from peers
  std::int64_t answered = 0;   // the last one
  bool is_remembered = false;  // the registry did not answer that one
  std::int64_t refused = 0;    // the last that was, and why
  Refusal refusal = Refusal::kNoImage;
  std::string why;
};

struct MirrorCounts {
  std::uint64_t requests = 0;    // for manifests and blobs, of images and of model hubs
  std::uint64_t hits = 0;        // of what was in the store, or with peers, when it was asked for
  std::uint64_t bytes = 0;       // that were sent
  std::uint64_t forwarded = 0;   // responses whose bytes came straight from the upstream
  std::uint64_t remembered = 0;  // tags and revisions that were resolved from memory
  std::array<std::uint64_t, std::size(kRefusals)> refusals{};  // by reason, in that order
  std::vector<ImageRequest> images;                            // the latest first
};

// Counts on any thread.
class Counter {
 public:
  void add(std::uint64_t MirrorCounts::*count, std::uint64_t amount = 1);
  void add_hit(const std::string& image);
  // Logs it too. `why`: the upstream's failure.
  void add_remembered(const std::string& name, std::int64_t told, const std::string& why);
  void answered(const std::string& image, const IpAddress& from, bool is_remembered);
  void refused(const std::string& image, const IpAddress& from, const Refused& why);
  MirrorCounts snapshot() const;

 private:
  ImageRequest& touch(const std::string& image);

  mutable std::mutex mutex_;
  // Guarded by mutex_.
  MirrorCounts counts_;  // without images
  Recent<std::string, std::shared_ptr<ImageRequest>> images_{kMaxShownImages};
};

}  // namespace p2p::images
