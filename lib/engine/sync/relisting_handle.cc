#include "engine/sync/relisting_handle.h"

#include <utility>

#include "net/log.h"
#include "origin/url.h"

namespace p2p::engine {
namespace {

class RelistingHandle final : public Handle {
 public:
  RelistingHandle(Engine& engine, Request request, Events events, Relisting relisting,
                  std::function<void()> on_relist)
      : engine_(engine),
        request_(std::move(request)),
        events_(std::move(events)),
        relisting_(relisting),
        on_relist_(std::move(on_relist)) {
    if (relisting == Relisting::kByEngine)
      request_.url()->retry_key = get_u64(Secret::random().view().data()) | 1;
    open();
  }

  ContentId content() const override { return inner_->content(); }
  std::optional<SwarmId> swarm() const override { return inner_->swarm(); }
  std::shared_ptr<const Manifest> manifest() const override { return inner_->manifest(); }
  const Part* part() const override { return inner_->part(); }
  std::shared_ptr<ByteSource> bytes() override { return inner_->bytes(); }
  bool has_failed_at_target() const override { return inner_->has_failed_at_target(); }

  void interrupt() override {
    relisting_ = Relisting::kNever;
    inner_->interrupt();
  }

 private:
  void open() {
    Events events = events_;
    events.on_complete = [this, then = events_.on_complete](const FetchProgress& done) {
      relisting_ = Relisting::kNever;
      if (then) then(done);
    };
    events.on_failed = [this, then = events_.on_failed](const Error& why) {
      if (may_list_again(why)) return list_again();
      if (then) then(why);
    };

    inner_.reset();
    inner_ = engine_.open(request_, std::move(events));
  }

  bool may_list_again(const Error& why) const {
    if (relisting_ == Relisting::kByEngine) return why.cause == Cause::kListingOutdated;
    if (relisting_ == Relisting::kNever || attempts_ == kMaxListingAttempts) return false;
    return why.cause == Cause::kSourceChanged &&
           origin::scheme_of(request_.url()->url) == origin::Scheme::kBucket;
  }

  void list_again() {
    net::log_info("an object has changed since the listing; listing again, and keeping the others");
    ++attempts_;
    request_.url()->is_retry = true;
    if (on_relist_) on_relist_();
    open();
  }

  Engine& engine_;
  Request request_;
  const Events events_;
  Relisting relisting_;
  const std::function<void()> on_relist_;
  unsigned attempts_ = 1;
  std::unique_ptr<Handle> inner_;
};

}  // namespace

std::unique_ptr<Handle> open_relisting(Engine& engine, Request request, Events events,
                                       Relisting relisting, std::function<void()> on_relist) {
  if (request.url() == nullptr || request.reads || request.detach)
    return engine.open(std::move(request), std::move(events));
  return std::make_unique<RelistingHandle>(engine, std::move(request), std::move(events), relisting,
                                           std::move(on_relist));
}

}  // namespace p2p::engine
