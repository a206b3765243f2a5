#include "engine/private_transfers.h"

#include <utility>

#include "engine/access.h"
#include "engine/download/download.h"
#include "engine/network.h"

namespace p2p::engine {
namespace {

SwarmId private_swarm_of(const Link& link) { return swarm_id_of(link.content, *link.secret); }

// The agent's node, without its keys, trackers and gossip cluster.
class PrivateNetwork final : public Network {
 public:
  PrivateNetwork(Network& host, const PrivateRequest& request,
                 std::shared_ptr<net::Bandwidth> its_bandwidth)
      : Network(host, {.advertised = request.advertised.empty() ? host.config().advertised
                                                                : request.advertised,
                       .zone = host.config().zone,
                       .expects_changes = true}),
        shared_bandwidth(std::move(its_bandwidth)),
        secrets_(host.private_secrets),
        secret_(secrets_.insert(secrets_.end(), *request.link.secret)) {}
  ~PrivateNetwork() override { secrets_.erase(secret_); }

  node::LinkOwners owners_of(const EntryRecord& record) const override {
    return {.seeders = record.seeders, .has_members = false};
  }

  node::SessionConfig session_config(const EntryRecord& record) const override {
    node::SessionConfig session = Network::session_config(record);
    session.bandwidth = shared_bandwidth;
    return session;
  }

  const Secret& secret() const { return *secret_; }

  const std::shared_ptr<net::Bandwidth> shared_bandwidth;  // with all under this secret

 private:
  std::list<Secret>& secrets_;
  const std::list<Secret>::iterator secret_;
};

}  // namespace

// The place of one transfer in the agent's node.
class PrivateTransfers::Swarm : public PrivateTransfer {
 public:
  Swarm(PrivateTransfers& all, const PrivateRequest& request)
      : owner(request.owner),
        network_(all.engine_.network(), request, all.bandwidth_for(*request.link.secret)),
        record_{request.link.content},
        all_(all),
        id_(private_swarm_of(request.link)) {
    set_access(record_, request.link, network_);
    record_.seeders = request.link.seeders;
    all_.swarms_[id_] = this;
  }
  ~Swarm() override {
    if (const auto own = all_.swarms_.find(id_); own != all_.swarms_.end() && own->second == this)
      all_.swarms_.erase(own);
  }

  // Leaves the swarm at once.
  virtual void end() = 0;

  const PrivateNetwork& network() const { return network_; }

  const std::uint64_t owner;

 protected:
  PrivateNetwork network_;
  EntryRecord record_;

 private:
  PrivateTransfers& all_;
  const SwarmId id_;
};

// A Download without a Transfer, which would look for the content in a storage and record it there.
class PrivateTransfers::Fetch final : public Swarm {
 public:
  Fetch(PrivateTransfers& all, const PrivateRequest& request, std::shared_ptr<RemoteTarget> target,
        Events events)
      : Swarm(all, request),
        context_{all.engine_.loop(), network_, nullptr},
        consumer_(std::make_shared<Consumer>(
            context_.loop, Request{.source = request.link, .limits = {.up = request.up_limit}},
            std::move(events))) {
    context_.find_older = [](const ContentId&) { return OpenOldSources(); };
    consumer_->notes.remote_target = std::move(target);
    consumers_.add(consumer_);
    edit_.set_access(record_);
    edit_.begin_download(true);

    download_ = std::make_unique<Download>(context_, *in_place_storage(context_.loop), edit_,
                                           consumers_, consumer_, nullptr, Resume::kVerify, nullptr,
                                           std::bind_front(&Fetch::on_end, this));
    download_->session().set_limits(consumer_->request.limits);
  }

  void interrupt() override {
    if (download_ && consumer_->is_waiting()) download_->interrupt(*consumer_);
  }

  void end() override { fail(interrupted_error("interrupted")); }

 private:
  void on_end(const Download::Outcome& outcome) {
    using enum Download::Outcome::Kind;
    if (outcome.kind == kComplete || outcome.kind == kPart) return consumer_->complete({});
    fail(outcome.error);
  }

  void fail(const Error& why) {
    consumer_->fail(why);
    download_.reset();
  }

  std::function<void()> posted(void (Download::*step)()) {
    return [&loop = context_.loop, task = lifetime_.guard([this, step] {
      if (download_) ((*download_).*step)();
    })] { loop.post(task); };
  }

  Context context_;
  net::Lifetime lifetime_;
  const std::shared_ptr<Consumer> consumer_;
  EntryEditor edit_{record_.content, {}, [](const CacheEntry&, const OnDone&) {}};
  Consumers consumers_{edit_.entry(), posted(&Download::steer), posted(&Download::update)};
  std::unique_ptr<Download> download_;
  const std::unique_ptr<Handle> handle_ = consumer_->make_handle();  // no event outlives it
};

class PrivateTransfers::Offer final : public Swarm {
 public:
  Offer(PrivateTransfers& all, const PrivateRequest& request, net::ContentIo content,
        std::function<void()> on_banned)
      : Swarm(all, request) {
    node::SessionHandlers handlers;
    handlers.on_source_failed = [](const Error&) {};  // the command has seen it
    handlers.on_banned = std::move(on_banned);
    node::Node& node = network_.node();
    swarm_ = &node::host_offer(node, network_.session_config(record_), std::move(handlers));
    swarm_->session().set_limits({.up = request.up_limit});

    // Hosts may announce through a tunnel.
    node.owner_service()->trust_advertised_in(swarm_->id());
    node::start_offer(node, *swarm_, std::move(content), network_.owners_of({record_.content}));
  }
  ~Offer() override { end(); }

  void interrupt() override {}

  void end() override {
    if (swarm_ != nullptr) network_.node().drop(std::exchange(swarm_, nullptr)->id());
  }

 private:
  node::HostedSwarm* swarm_ = nullptr;  // owned by the node
};

std::shared_ptr<net::Bandwidth> PrivateTransfers::bandwidth_for(const Secret& secret) const {
  for (const auto& [id, swarm] : swarms_)
    if (swarm->network().secret() == secret) return swarm->network().shared_bandwidth;
  return std::make_shared<net::Bandwidth>(engine_.network().bandwidth());
}

Status PrivateTransfers::admit(const PrivateRequest& request) {
  const Link& link = request.link;
  if (engine_.stopping()) return interrupted_error("it is stopping");
  if (!link.secret || is_shared_secret(*link.secret, engine_.network()))
    return usage_error("a private transfer needs a secret of its own");

  const auto earlier = swarms_.find(private_swarm_of(link));
  const auto stored = engine_.link_of(link.content);
  if ((earlier != swarms_.end() && earlier->second->owner != request.owner) ||
      (stored && stored->secret == link.secret))
    return exists_error(Cause::kInUse, "it serves this link for another command");
  if (earlier != swarms_.end()) swarms_.extract(earlier).mapped()->end();

  if (swarms_.size() < kMaxPrivateTransfers) return {};
  return limit_error("it takes at most ", kMaxPrivateTransfers,
                     " sources at once; copy their folder instead");
}

PrivateTransfers::Opened PrivateTransfers::fetch(const PrivateRequest& request,
                                                 std::shared_ptr<RemoteTarget> target,
                                                 Events events) {
  P2P_TRY(admit(request));
  return {std::make_unique<Fetch>(*this, request, std::move(target), std::move(events))};
}

PrivateTransfers::Opened PrivateTransfers::seed(const PrivateRequest& request,
                                                net::ContentIo content,
                                                std::function<void()> on_banned) {
  P2P_TRY(admit(request));
  return {std::make_unique<Offer>(*this, request, std::move(content), std::move(on_banned))};
}

}  // namespace p2p::engine
