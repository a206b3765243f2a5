// LocalEngine::seed(), and its handle.
#include <utility>

#include "absl/strings/str_join.h"
#include "engine/local_engine.h"
#include "engine/seed/seeder.h"
#include "net/log.h"

namespace p2p::engine {
namespace {

constexpr Duration kAnnounceCheckInterval = std::chrono::seconds(1);
// How long the peers of a link get to supply its manifest.
constexpr Duration kLinkManifestTimeout = std::chrono::seconds(5);

// Adds this host to a link, whose addresses stay in front.
Result<Link> extended_link(Link link, const Link& own, const std::vector<HostPort>& trackers) {
  link.trackers.insert(link.trackers.end(), trackers.begin(), trackers.end());
  link.trackers = node::new_trackers({}, link.trackers);
  if (link.trackers.size() > kMaxLinkAddresses)
    return usage_error("the link would name ", link.trackers.size(),
                       " trackers, above the limit of ", kMaxLinkAddresses, "; pass fewer");
  link.members = own.members;
  add_addresses(link.seeders, own.seeders);
  if (const std::size_t length = link.to_string().size(); length > kMaxLinkBytes)
    return usage_error("the link would have ", length, " characters, more than the ", kMaxLinkBytes,
                       " allowed; pass fewer trackers and addresses");
  return link;
}

}  // namespace

class LocalEngine::LocalSeed : public SeedHandle {
 public:
  LocalSeed(LocalEngine& engine, SeedRequest request, SeedEvents events)
      : engine_(engine), request_(std::move(request)), events_(std::move(events)) {
    start();
  }
  ~LocalSeed() override { engine_.fetcher_watchers_.erase(this); }

  Uploads uploads() const override {
    node::HostedSwarm* const hosted = swarm();
    if (hosted == nullptr) return {};
    Uploads uploads{.sent_bytes = hosted->payload().sent};
    if (const node::FetcherList* const list = hosted->session().fetchers()) {
      uploads.fetchers = list->furthest(kMaxShownFetchers);
      uploads.more_fetchers = list->count() - uploads.fetchers.size();
    }
    return uploads;
  }

  void stop_announcing() override {
    if (swarm() != nullptr && !engine_.config_.is_daemon) swarm()->stop_announcing();
  }

 private:
  node::HostedSwarm* swarm() const {
    return engine_.contents_->query<node::HostedSwarm*>(content_, &Transfer::swarm);
  }

  // The result may be called on any thread.
  template <typename... Arguments>
  std::function<void(Arguments...)> posted(const std::function<void(Arguments...)>& handler) {
    if (!handler) return nullptr;
    return [&loop = engine_.loop(), guarded = lifetime_.guard(handler)](Arguments... arguments) {
      loop.post([call = guarded, arguments...]() mutable { call(arguments...); });
    };
  }

  void start() {
    Events held;
    held.on_failed = lifetime_.guard([this](const Error& why) { report(why); });
    auto then = lifetime_.guard([this](const Result<Link>& link, std::unique_ptr<Handle> hold) {
      hold_ = std::move(hold);
      link ? on_served(*link) : on_failed(link.error());
    });
    // If this handle is gone by then, a transient content is opened and closed, which removes it.
    const auto done = [&engine = engine_, is_transient = request_.is_transient, held,
                       then](const Result<Link>& link) {
      auto next = then;
      if (!link || !is_transient) return next(link, nullptr);
      next(link,
           engine.open({.source = StoredSource{link->content.hex()}, .follows_scan = true}, held));
    };
    engine_.seeder_->seed(
        request_, done,
        {posted(events_.on_hashing), posted(events_.on_refused), posted(events_.on_warning)});
  }

  // A copy can have a link's bytes and yet another id, such as an archive's copy with other owners.
  // It is then checked against the manifest of the link's peers.
  void on_failed(const Error& why) {
    if (why.code != ErrorCode::kCorrupt || !request_.link || request_.link_manifest ||
        request_.paths.size() > 1)
      return report(why);
    Request lookup{
        .source = *request_.link, .demand = Demand::kManifest, .timeout = kLinkManifestTimeout};
    lookup.user = request_.user;
    Events events;
    events.on_failed = [this, why](const Error&) { report(why); };
    events.on_open = [this] {
      request_.link_manifest = std::exchange(hold_, nullptr)->manifest();
      start();
    };
    hold_ = engine_.open(std::move(lookup), std::move(events));
  }

  void on_served(const Link& own) {
    content_ = own.content;
    engine_.fetcher_watchers_[this] = [this](const ContentId& id, const auto&... arguments) {
      if (id == content_ && events_.on_fetcher_gone) posted(events_.on_fetcher_gone)(arguments...);
    };
    const CacheEntry* const entry = engine_.contents_->entry(content_);
    if (engine_.config_.is_daemon)
      return report(Seeded{own, entry != nullptr && !entry->record.is_seeded()});
    timer_.arm(net::Loop::now() + kAnnounceCheckInterval);
    const auto link =
        extended_link(request_.link.value_or(own), own, engine_.network().config().trackers);
    report(link ? Result<Seeded>(Seeded{*link}) : link.error());
  }

  void report(const Result<Seeded>& outcome) {
    if (const auto handler = posted(events_.on_seeded)) handler(outcome);
  }

  // A seeder runs unattended for weeks, so a mistyped tracker must be reported now. An agent has
  // its status for that.
  void check_announcers() {
    if (engine_.stopping() || swarm() == nullptr) return;
    for (const node::AnnounceClient& announcer : swarm()->announcers())
      if (announcer.all_failed())
        return net::log_warn(
            "cannot announce to any tracker or cluster member, so other hosts may not find this "
            "content; retrying: ",
            absl::StrJoin(announcer.failures(), "; "));
    timer_.arm(net::Loop::now() + kAnnounceCheckInterval);
  }

  LocalEngine& engine_;
  SeedRequest request_;
  const SeedEvents events_;
  ContentId content_;
  std::unique_ptr<Handle> hold_;  // of a transient content, or the request for a link's manifest
  net::Timer timer_{engine_.loop(), [this] { check_announcers(); }};
  net::Lifetime lifetime_;
};

std::unique_ptr<SeedHandle> LocalEngine::seed(SeedRequest request, SeedEvents events) {
  return std::make_unique<LocalSeed>(*this, std::move(request), std::move(events));
}

}  // namespace p2p::engine
