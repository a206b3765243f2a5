#include "engine/url/sync/sync_scope.h"

#include <algorithm>

#include "engine/cache/cache.h"
#include "engine/network.h"
#include "engine/url/download/origin_reader.h"
#include "os/temp_folder.h"

namespace p2p::engine {
namespace {

constexpr unsigned kMaxResolverConnections = 32;  // of one request

}  // namespace

SyncScope::SyncScope(Context& its_context, Contents& its_contents, net::JobThreads& threads,
                     Consumer& its_consumer)
    : context(its_context),
      contents(its_contents),
      consumer(its_consumer),
      request(consumer.request),
      source(*request.url()),
      threads_(threads),
      on_engine_stop_(context.stop.get_token(), [this] { stop(); }) {}

origin::ListOptions SyncScope::options() const {
  constexpr Duration kForEver = std::chrono::hours(24 * 365);
  return {request.timeout == Duration::zero() ? kForEver : request.timeout, stop_.get_token()};
}

unsigned SyncScope::connections() const {
  return static_cast<unsigned>(
      net::lower_limit(std::min(kMaxResolverConnections, context.origin_host->connections),
                       request.limits.origin_connections));
}

std::function<Status(std::size_t)> SyncScope::throttle() const {
  const auto bandwidth = std::make_shared<net::Bandwidth>(context.network.bandwidth());
  bandwidth->set_limits(request.limits, net::Loop::now());
  return [throttle = std::make_shared<net::BlockingThrottle>(bandwidth),
          stop = stop_.get_token()](std::size_t bytes) {
    return throttle->receive(bytes, stop) ? Status() : interrupted_error("interrupted");
  };
}

bool SyncScope::can_find_peers() const {
  return context.network.can_find_peers({.trackers = request.trackers});
}

std::filesystem::path SyncScope::spool_folder() const {
  if (context.cache) return context.cache->catalog()->folder();
  if (!request.target) return TemporaryFolder::place();
  const std::filesystem::path output = request.target->output.value_or(".");
  std::error_code ignored;
  return std::filesystem::is_directory(output, ignored) ? output : output.parent_path() / ".";
}

}  // namespace p2p::engine
