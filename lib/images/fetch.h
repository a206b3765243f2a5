// Brings an image into the store, before a runtime asks for it: by the same way as the mirror.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "images/image_service.h"
#include "images/logins.h"
#include "images/source.h"
#include "net/disk_thread.h"

namespace p2p::images {

inline constexpr Duration kProgressInterval = std::chrono::milliseconds(200);
// Of an image's blobs that are asked for at once, so that each is on its way while another comes.
inline constexpr std::size_t kBlobsAtOnce = 8;
// Until the store has opened a blob.
inline constexpr Duration kBlobRetries = std::chrono::minutes(5);

struct FetchOrder {
  ImageName image;
  // Selects from an index, each platform with its attestations; empty: all of it. An image without
  // an index is taken as it is.
  std::vector<Platform> platforms = {Platform::of_this_host()};
  std::shared_ptr<LoginTokens> login = nullptr;  // used once an anonymous request is refused
  bool records_tag_last = false;  // so that a failure leaves the tag with its complete replica
  std::string stored_name = {};   // of its blobs; empty: as the Source names them
};

struct FetchedImage {
  std::string name;
  Sha256 digest;  // of what the name stands for
  std::uint64_t bytes = 0;
  std::size_t blobs = 0;
  bool is_remembered = false;  // the registry did not answer
  std::int64_t resolved = 0;   // the Unix time of the request for the name
  // The manifests, configs and layers. The first is the manifest that the name stands for.
  std::vector<ContentId> contents = {};
  std::vector<std::shared_ptr<engine::Reader>> readers = {};  // keep them in the store
  std::vector<std::string> other_platforms = {};              // of its indexes, which were left out
};

// Called on the loop's thread, never within the constructor; on_done once, and last.
struct FetchHandlers {
  std::function<void(const ImageProgress&)> on_progress = nullptr;
  std::function<void(Result<FetchedImage>)> on_done;
};

// A fetch goes on as long as this is kept. Destroy it on the loop's thread; no handler is
// called any more then.
class Fetching {
 public:
  Fetching(const std::shared_ptr<Source>& source, FetchOrder order, FetchHandlers handlers);
  ~Fetching();

 private:
  const std::shared_ptr<FetchHandlers> handlers_;
  std::stop_source stop_;
  net::DiskThread thread_;
};

}  // namespace p2p::images
