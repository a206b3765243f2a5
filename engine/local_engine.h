// LocalEngine: the engine in this process. It resolves each request to a content, and attaches it
// to that content's Transfer. The agent is one of these with a cache, behind a socket.
#pragma once

#include <filesystem>
#include <memory>
#include <optional>
#include <vector>

#include "engine/cache/evictor.h"
#include "engine/contents.h"
#include "engine/engine.h"
#include "engine/network_config.h"
#include "engine/seeder.h"

namespace p2p::engine {

class Notes;
class UrlResolver;

// Bounds the record of one cache entry.
inline constexpr std::size_t kMaxDetachedPatternBytes = 32 * 1024;

struct EngineConfig {
  NetworkConfig network;
  // Without a cache, data goes straight to each request's target. With one, requests have no
  // target.
  std::optional<std::filesystem::path> cache = std::nullopt;
  CacheLimits limits = {};
  Reclaim reclaim = nullptr;
  // A daemon serves its cache from the start, resumes detached requests, and logs each fetch.
  bool is_daemon = false;
  OnFetcherGone on_fetcher_gone = nullptr;
  std::shared_ptr<origin::Client> origins = std::make_shared<origin::Client>();
};

// Callbacks run on the loop, never within the call. An OnDone reports success when the change
// survives a crash.
class LocalEngine : public Engine {
 public:
  LocalEngine(net::Loop& loop, EngineConfig config);
  // Waits for pending writes to the cache.
  ~LocalEngine() override;
  // kExists if another engine has the cache.
  Status start();

  std::unique_ptr<Handle> open(Request request, Events events) override;
  // As open(), for users on other threads: the content is held until the reader is released, and
  // a request for all of it goes on to its end even then.
  using OnReader =
      std::function<void(Result<std::shared_ptr<Reader>>, std::shared_ptr<const Manifest>)>;
  void read(Request request, OnReader done);
  // A second call replaces the first one's arguments.
  void stop(Duration drain, std::function<void()> done) override;
  bool stopping() const { return context_.is_stopping(); }

  std::vector<ContentReport> report() const;
  Result<Link> link_of(const ContentId& id) const;
  void set_pinned(const ContentId& id, bool pinned, OnDone done);
  // Also a pinned content, or one that is being fetched. kUsage while it is read or held.
  void remove(const ContentId& id, OnDone done);
  // These two need a cache.
  void remove_unused(std::function<void(std::uint64_t bytes)> done);
  void set_limits(const CacheLimits& limits);

  const Context& context() const { return context_; }
  const Contents& contents() const { return contents_; }
  Network& network() const { return *network_; }
  Seeder& seeder() { return seeder_; }
  Notes& notes() { return *notes_; }

 private:
  void resolve(const std::shared_ptr<Consumer>& consumer);
  void attach(const std::shared_ptr<Consumer>& consumer);
  Status try_attach(const std::shared_ptr<Consumer>& consumer);
  Result<ContentId> content_of(const Request& request) const;
  Status detach(Transfer& transfer, const std::shared_ptr<Consumer>& consumer);
  Result<Transfer*> existing(const ContentId& id) const;
  void refuse(OnDone done, Error why);
  void tick();
  void tidy();
  void drain();

  const EngineConfig config_;
  const std::unique_ptr<Network> network_;
  Context context_;
  Contents contents_;
  std::optional<Evictor> evictor_;
  Seeder seeder_;
  const std::unique_ptr<Notes> notes_;
  const std::unique_ptr<UrlResolver> urls_;
  net::Timer tick_timer_, drain_timer_;
  std::uint64_t ticks_ = 0;
  Time drain_by_ = kNever, left_at_ = kNever;
  std::function<void()> on_stopped_;
  Lifetime lifetime_;
};

}  // namespace p2p::engine
