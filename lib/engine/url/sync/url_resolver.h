// UrlResolver: finds out which blob a URL names. Each attempt of a fetch has these phases:
//
//   1. listing      UrlLookup asks the origin for the objects.
//   2. changes      From the second attempt on, SyncAttempts spools those that have changed.
//   3. identity     blob_of() names the blob, and engine/access.h says whether peers share it.
//   4. comparison   compare_target() finds the objects that the target has. Unless this host can
//                   serve those too, the blob is narrowed to the others.
//   5. access       AccessCheck asks whether the caller may read each object. If the download is to
//                   use this caller's credentials, it finishes the check.
//
// Then the blob's Transfer takes over: OriginReader and peers bring the chunks, and BlobCheck
// verifies the objects. If one has changed, the request fails, SyncLedger decides whether that is
// final, and the command's AttemptDriver begins the next attempt.
//
// An on-demand mount ends after phase 3, and each of its objects takes only phases 3 and 5.
#pragma once

#include <functional>
#include <list>
#include <memory>

#include "engine/contents.h"
#include "engine/url/sync/allowed_reads.h"
#include "engine/url/sync/sync_attempts.h"
#include "net/jobs.h"
#include "origin/url.h"

namespace p2p::engine {

class Notes;

// URLs that wait for their servers.
inline constexpr std::size_t kMaxPendingUrls = 1024;

class UrlResolver {
 public:
  UrlResolver(Context& context, Contents& contents, Notes& notes,
              std::vector<origin::BucketUrl> uniform_prefixes);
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
  const std::vector<origin::BucketUrl> uniform_prefixes_;
  const std::shared_ptr<AllowedReads> allowed_ = std::make_shared<AllowedReads>();
  // By selection and retry key: downloads that have just failed since an object has changed.
  std::map<std::pair<std::uint64_t, std::uint64_t>, SyncAttempts> outdated_;
  net::Timer outdated_timer_{context_.loop, [this] { outdated_.clear(); }};
  net::Lifetime lifetime_;
  net::JobThreads threads_{context_.loop, kThreads};
  std::list<Resolution> pending_;
};

}  // namespace p2p::engine
