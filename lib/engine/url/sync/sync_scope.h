// SyncScope: what the phases of one URL's resolution share. It is used on the loop.
#pragma once

#include <filesystem>
#include <functional>
#include <stop_token>

#include "engine/consumer.h"
#include "engine/context.h"
#include "net/jobs.h"
#include "net/lifetime.h"
#include "origin/listing.h"

namespace p2p::engine {

class Contents;

class SyncScope {
 public:
  SyncScope(Context& its_context, Contents& its_contents, net::JobThreads& threads,
            Consumer& its_consumer);
  ~SyncScope() { stop(); }

  // Runs a blocking job. `then` gets its result, unless the scope has ended.
  void run(auto job, auto then) { run_job(threads_, std::move(job), guard(std::move(then))); }
  auto guard(auto callback) const { return lifetime_.guard(std::move(callback)); }
  // Makes the jobs fail.
  void stop() { stop_.request_stop(); }

  // With the request's timeout.
  origin::ListOptions options() const;
  unsigned connections() const;
  // The result counts received bytes, and waits for the download limits.
  std::function<Status(std::size_t)> throttle() const;
  bool can_find_peers() const;
  // On the disk that gets the data, since /var/tmp may be small.
  std::filesystem::path spool_folder() const;

  Context& context;
  Contents& contents;
  Consumer& consumer;
  const Request& request;
  const UrlSource& source;

 private:
  net::JobThreads& threads_;
  std::stop_source stop_;
  const std::stop_callback<std::function<void()>> on_engine_stop_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
