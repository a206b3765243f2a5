// Scrubber: rehashes the pinned contents and replicas of a store, one at a time, at idle I/O
// priority and a limited rate. They are served and fetched meanwhile. A content that fails is
// handed to Transfer::verify(), which repairs it.
#pragma once

#include <stop_token>

#include "engine/contents.h"
#include "net/jobs.h"
#include "net/lifetime.h"

namespace p2p::engine {

// 80 TiB in 30 days.
inline constexpr double kScrubBytesPerSecond = 32 * 1024 * 1024;

class Scrubber {
 public:
  // The context must have a cache.
  Scrubber(Context& context, Contents& contents) : context_(context), contents_(contents) {}
  ~Scrubber() { stop_.request_stop(); }

  // Begins with the content whose last check is the oldest, if that is `interval_seconds` ago by
  // the store's clock. 0: never.
  void tick(std::int64_t interval_seconds);

 private:
  void on_scrubbed(const ContentId& id, const Status& outcome);

  Context& context_;
  Contents& contents_;
  std::int64_t interval_seconds_ = 0;
  Time next_ = Time::min();                           // kNever while a content is scrubbed
  std::set<std::pair<std::int64_t, ContentId>> due_;  // by the time of the last check
  Time next_search_ = Time::min();
  std::stop_source stop_;
  net::JobThreads thread_{context_.loop, 1};
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
