// UrlResolver: finds out which blob a URL names, and whether the caller may have it.
#pragma once

#include <functional>
#include <list>
#include <memory>

#include "engine/contents.h"
#include "engine/request.h"
#include "engine/sync/allowed_reads.h"
#include "engine/sync/changed_objects.h"
#include "net/jobs.h"
#include "origin/listing.h"

namespace p2p::engine {

// Lists the objects of a URL that a request selects. Calls block.
struct UrlListing {
  origin::Listing listing;
  PartPatterns unmatched;
};

Result<UrlListing> list_url(origin::Client& client, const UrlSource& source,
                            const PartPatterns& part, origin::ListOptions options);

class Notes;

// URLs that wait for their servers.
inline constexpr std::size_t kMaxPendingUrls = 1024;

class UrlResolver {
 public:
  UrlResolver(Context& context, Contents& contents, Notes& notes);
  ~UrlResolver();

  // Replaces the consumer's UrlSource by a BlobSource and calls `done`, perhaps within the call, or
  // fails the consumer, or completes it if its target lacks no data. With a digest, the server is
  // not needed for a file that the cache or a peer has.
  void resolve(const std::shared_ptr<Consumer>& consumer, std::function<void()> done);

 private:
  class Resolution;
  // They wait for servers, and a busy one must not delay the URLs of others.
  static constexpr unsigned kThreads = 64;

  Context& context_;
  Contents& contents_;
  Notes& notes_;
  const std::shared_ptr<AllowedReads> allowed_ = std::make_shared<AllowedReads>();
  // By selection and retry key: downloads that have just failed since an object has changed.
  std::map<std::pair<std::uint64_t, std::uint64_t>, Attempts> outdated_;
  net::Timer outdated_timer_{context_.loop, [this] { outdated_.clear(); }};
  net::Lifetime lifetime_;
  net::JobThreads threads_{context_.loop, kThreads};
  std::list<Resolution> pending_;
};

}  // namespace p2p::engine
