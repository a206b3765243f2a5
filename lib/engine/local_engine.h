// LocalEngine: the engine in this process. It resolves each request to a content, and attaches it
// to that content's Transfer. The agent is one of these with a cache, behind a socket.
#pragma once

#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "engine/cache/limits.h"
#include "engine/engine.h"
#include "engine/fetch_sample.h"
#include "engine/network_config.h"
#include "engine/reader.h"
#include "engine/report.h"
#include "origin/url.h"

namespace p2p::engine {

class Cache;
class Consumer;
class Contents;
class Evictor;
class Network;
class Notes;
class Seeder;
class StoreSuspects;
class Transfer;

// Bounds the record of one cache entry.
inline constexpr std::size_t kMaxDetachedPatternBytes = 32 * 1024;
inline constexpr std::size_t kMaxPinBytes = 128 * 1024;  // the names of its owners together

// A target that a command has just made equal to the content of a link.
struct UpdatedTarget {
  Link link;
  std::string path;                              // absolute
  std::string identity;                          // identity_of() the path, as the command sees it
  std::function<Result<Bytes>()> read_manifest;  // blocks
  Requester user = {};
};

struct EngineConfig {
  NetworkConfig network;
  // Without a cache, data goes straight to each request's target. With one, requests have no
  // target.
  std::optional<std::filesystem::path> cache = std::nullopt;
  CacheLimits limits = {};
  Reclaim reclaim = nullptr;
  // A daemon serves its cache from the start, resumes detached requests, and logs each fetch.
  bool is_daemon = false;
  std::shared_ptr<origin::Client> origins = std::make_shared<origin::Client>();
  // A caller who has just read one object below one of these may have all that it can list there.
  std::vector<origin::BucketUrl> uniform_prefixes = {};
  // An update from a bucket may store its changed objects in place of a whole version.
  bool stores_changes = false;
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

  std::unique_ptr<Handle> attempt(Request request, AttemptNotes notes, Events events) override;
  // As open(), for users on other threads: the content is held until the reader is released, and
  // a request for all of it goes on to its end even then.
  using OnReader =
      std::function<void(Result<std::shared_ptr<Reader>>, std::shared_ptr<const Manifest>)>;
  void read(Request request, OnReader done);
  // A second call replaces the first one's arguments.
  void stop(Duration drain, std::function<void()> done) override;
  bool stopping() const;

  std::unique_ptr<SeedHandle> seed(SeedRequest request, SeedEvents events) override;
  // Serves the target as that of `--copy none`, unless the host has the content elsewhere. Fails,
  // and changes nothing, if this process cannot read it. Needs a cache.
  void serve_updated(UpdatedTarget target, OnDone done);
  // A command has copied the content to this path; see engine/cache/superseded.h.
  void on_placed(const ContentId& id, const std::string& path, bool replaces,
                 const Requester& user);

  // A method that takes a user acts as if the contents that are not visible to that user were
  // absent.
  bool is_visible(const ContentId& id, const Requester& user) const;
  // The user has presented the login for these blobs.
  void admit(const std::vector<ContentId>& ids, const Requester& user);
  // With `pinned_and`, it lists only the pinned contents and these.
  void list(std::optional<std::vector<ContentId>> pinned_and, OnListed done,
            const Requester& user = {});
  // `content` is a name or an id prefix, as list() shows them. The name of an image stands for all
  // its blobs. Success means that the change survives a crash.
  void set_pinned(const std::string& content, const PinChange& change, OnChanged done,
                  const Requester& user = {});
  // Also removes a content that is pinned or being fetched. Cause::kInUse while it is read or held.
  void remove(const std::string& content, OnChanged done, const Requester& user = {});
  void set_pinned(const ContentId& id, const PinChange& change, OnDone done);
  void remove(const ContentId& id, OnDone done);
  // Marks the content as a replica while the result exists, which must not outlive the engine. Its
  // data then stays, also where a handle would fail.
  std::shared_ptr<void> keep(const ContentId& id, const std::string& owner);
  // `watcher` gets each marked content that may no longer be intact. It runs in the middle of that
  // change, so it must examine the content later.
  void watch_replicas(std::function<void(const ContentId&)> watcher);
  // Evicts the content now, or else once it is neither pinned nor in use, unless it is requested
  // again before. Replicas and seeded paths stay. Returns what keeps it, for people.
  std::vector<std::string> purge(const ContentId& id);
  // Returns the owners of the pins, seeded paths and replicas of a content.
  std::vector<std::string> owners(const ContentId& id) const;

  // See Contents.
  Result<ContentId> find(const std::string& text, const Requester& user = {}) const;
  Result<std::vector<ContentId>> find_all(const std::string& text,
                                          const Requester& user = {}) const;
  std::uint64_t stored_bytes() const;
  std::vector<ContentReport> report() const;
  // Much cheaper than report(), since each command asks for it.
  struct Totals {
    std::size_t contents = 0, complete = 0, fetching = 0;
  };
  Totals totals() const;
  const Counters& counters() const;
  bool is_needed_by_peers() const;

  // These accept an unknown id.
  std::optional<ContentReport> report(const ContentId& id) const;
  Result<Link> link_of(const ContentId& id) const;
  Step step(const ContentId& id) const;
  bool is_writing(const ContentId& id) const;
  // Nothing unless data is being fetched, checked or sealed.
  std::optional<FetchSample> sample(const ContentId& id) const;
  // Notices files that were changed or deleted since they were verified.
  void check_files(const ContentId& id);

  // These need a cache.
  const std::filesystem::path& store_folder() const { return *config_.cache; }
  Cache& cache() const;
  StoreSuspects& suspects();
  const CacheLimits& limits() const;
  StoreSpace space() const;
  // The store's size as `du` counts it.
  std::uint64_t disk_bytes() const;
  void set_limits(const CacheLimits& limits);
  // See Evictor.
  void mark_used(const std::vector<ContentId>& ids);
  void set_running(const std::vector<ContentId>& ids, bool has_pressure);
  void remove_unused(std::function<void(std::uint64_t bytes)> done, const Requester& user = {});
  void make_space_for_copy(std::uint64_t device, std::uint64_t bytes,
                           std::function<void(bool)> done);

  net::Loop& loop() const;
  const EngineConfig& config() const { return config_; }
  // See OriginHost.
  std::shared_ptr<std::atomic<unsigned>> forwarded_files() const;
  Network& network() const { return *network_; }
  Seeder& seeder() { return *seeder_; }
  Notes& notes() { return *notes_; }

 private:
  class LocalSeed;

  void resolve(const std::shared_ptr<Consumer>& consumer);
  void attach(const std::shared_ptr<Consumer>& consumer);
  Status try_attach(const std::shared_ptr<Consumer>& consumer);
  Result<ContentId> content_of(const Consumer& consumer) const;
  Status detach(Transfer& transfer, const std::shared_ptr<Consumer>& consumer);
  Result<Transfer*> existing(const ContentId& id) const;
  void refuse(OnDone done, Error why);
  Status check_removable(const ContentId& id) const;
  void change_all(const std::string& content, const Requester& user, OnChanged done,
                  const std::function<void(const ContentId&, OnDone)>& change);
  void tick();
  void tidy();
  void drain();

  const EngineConfig config_;
  const std::unique_ptr<Network> network_;
  const std::unique_ptr<struct Context> context_;
  const std::unique_ptr<Contents> contents_;
  std::unique_ptr<Evictor> evictor_;  // these four are null without a cache
  std::unique_ptr<class Scrubber> scrubber_;
  std::unique_ptr<StoreSuspects> suspects_;
  std::unique_ptr<class LostTargets> lost_targets_;
  const std::unique_ptr<Seeder> seeder_;
  const std::unique_ptr<class FolderPins> folder_pins_;
  const std::unique_ptr<Notes> notes_;
  const std::unique_ptr<class Siblings> siblings_;
  const std::unique_ptr<class CheckNotes> check_notes_;
  const std::unique_ptr<class UrlResolver> urls_;
  std::map<const LocalSeed*, OnFetcherGone> fetcher_watchers_;
  net::Timer tick_timer_, drain_timer_;
  std::uint64_t ticks_ = 0;
  Time drain_by_ = kNever, left_at_ = kNever;
  std::function<void()> on_stopped_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::engine
