// Scrubber: rehashes the pinned contents and replicas of a store, one at a time, at idle I/O
// priority and a limited rate. They are served and fetched meanwhile. A content that fails is
// handed to Transfer::verify(), which repairs it.
#pragma once

#include <stop_token>

#include "engine/contents.h"
#include "net/disk_thread.h"
#include "net/inbox.h"

namespace p2p::engine {

// 80 TiB in 30 days.
inline constexpr double kScrubBytesPerSecond = 32 * 1024 * 1024;

class Scrubber {
 public:
  // The context must have a cache.
  Scrubber(Context& context, Contents& contents)
      : context_(context), contents_(contents), inbox_(context.loop) {}
  ~Scrubber() { stop_.request_stop(); }

  // Begins with the content whose last check is the oldest, if that is `interval_seconds` ago by
  // the store's clock. 0: never.
  void tick(std::int64_t interval_seconds);

 private:
  void on_scrubbed(const ContentId& id, const Status& outcome);

  Context& context_;
  Contents& contents_;
  std::int64_t interval_seconds_ = 0;
  Time next_ = Time::min();  // kNever while a content is scrubbed
  std::stop_source stop_;
  net::Inbox inbox_;
  net::DiskThread thread_;
};

}  // namespace p2p::engine
