// UrlResolver: finds out which blob a URL names.
#pragma once

#include "engine/contents.h"
#include "net/disk_thread.h"

namespace p2p::engine {

class Notes;

class UrlResolver {
 public:
  UrlResolver(Context& context, const Contents& contents, Notes& notes)
      : context_(context), contents_(contents), notes_(notes) {}

  // With a digest, the server is not needed for a file that the cache or a peer has. `done` runs on
  // the loop, perhaps within the call.
  void resolve(const UrlSource& source, const std::vector<HostPort>& trackers,
               std::function<void(Result<BlobSource>)> done);

 private:
  static constexpr unsigned kThreads = 4;  // they wait for web servers

  Context& context_;
  const Contents& contents_;
  Notes& notes_;
  Lifetime lifetime_;
  net::DiskThread threads_{kThreads};
};

}  // namespace p2p::engine
