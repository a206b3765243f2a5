// UrlLookup: the listing phase. It finds a URL's objects with their lengths: at the server, or
// while that is down, in the store or at a peer.
#pragma once

#include <atomic>
#include <optional>
#include <variant>

#include "engine/url/sync/allowed_reads.h"
#include "engine/url/sync/sync_scope.h"
#include "engine/url/sync/url_listing.h"

namespace p2p::engine {

class Notes;

class UrlLookup {
 public:
  // A BlobSource is a public file that was found by its digest, and needs no further phase.
  using Outcome = std::variant<UrlListing, BlobSource, Error>;

  // `is_repeat`: an earlier attempt has listed this URL. `done` may come within start(), and may
  // destroy this.
  UrlLookup(SyncScope& scope, Notes& notes, std::shared_ptr<AllowedReads> allowed, bool is_repeat,
            std::function<void(Outcome)> done);

  void start();
  FetchWait status() const;

 private:
  bool has_digest_on_web() const;
  bool has_other_route() const;
  bool may_reconnect(const Error& why) const;
  void recall();
  void list(bool may_wait);
  void ask_peers(std::function<void(std::optional<std::uint64_t>)> then);
  void on_server_failed(const Error& why, bool has_waited);
  void on_listed(UrlListing found);
  void spool(UrlListing found);
  void end(Outcome outcome);

  SyncScope& scope_;
  const UrlSource& source_;
  Notes& notes_;
  const std::shared_ptr<AllowedReads> allowed_;
  const bool is_repeat_;
  const std::function<void(Outcome)> done_;

  std::optional<UrlListing> recalled_;  // stands in for a hub that is down
  const std::shared_ptr<std::atomic<std::uint64_t>> spooled_bytes_ =
      std::make_shared<std::atomic<std::uint64_t>>(0);
  std::string failure_;  // of the last listing
  origin::Retries retries_;
  net::Timer retry_timer_;
};

}  // namespace p2p::engine
