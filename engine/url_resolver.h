// UrlResolver: finds out which blob a URL names.
#pragma once

#include "engine/contents.h"
#include "net/disk_thread.h"

namespace p2p::engine {

class Notes;

// URLs that wait for their servers, including those whose clients have left.
inline constexpr std::size_t kMaxPendingUrls = 1024;

class UrlResolver {
 public:
  UrlResolver(Context& context, Contents& contents, Notes& notes)
      : context_(context), contents_(contents), notes_(notes) {}

  // With a digest, the server is not needed for a file that the cache or a peer has. `done` runs on
  // the loop, perhaps within the call.
  void resolve(const UrlSource& source, const std::vector<HostPort>& trackers,
               std::function<void(Result<BlobSource>)> done);

 private:
  static constexpr unsigned kThreads = 4;  // they wait for web servers

  void apply_trust(BlobSource& blob, const std::vector<HostPort>& trackers);

  Context& context_;
  Contents& contents_;
  Notes& notes_;
  std::size_t pending_ = 0;
  Lifetime lifetime_;
  net::DiskThread threads_{kThreads};
};

}  // namespace p2p::engine
