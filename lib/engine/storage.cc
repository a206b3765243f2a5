#include "engine/storage.h"

#include "net/log.h"
#include "os/temp_folder.h"
#include "storage/download/place.h"
#include "storage/update/update_plan.h"

namespace p2p::engine {
namespace {

class InPlace : public Storage {
 public:
  InPlace(net::Loop& loop, const Request& request, std::unique_ptr<TemporaryFolder> temporary)
      : loop_(loop),
        target_(request.target.value_or(Target())),
        part_(request.part_of_content()),
        temporary_(std::move(temporary)) {
    if (temporary_) target_ = {temporary_->path() / "content", false, CopyMode::kAuto, Placement()};
  }

  std::filesystem::path data_of(const EntryRecord& record) const override {
    return record.is_seeded() ? std::filesystem::path(record.source())
                              : target_.output.value_or(".");
  }

  // The download finds an unfinished fetch beside the target itself.
  void look(const EntryRecord&, std::function<void(Found)> done) override {
    loop_.post([done = std::move(done)] { done({}); });
  }

  OpenStore opener(const CacheEntry& entry, Resume) const override {
    return
        [target = target_, part = part_, id = entry.record.content](
            const auto& manifest, StoreOptions options) -> Result<std::unique_ptr<DownloadStore>> {
          options.trusts_journal = false;
          if (!part.empty()) options.part = part;
          P2P_ASSIGN(std::unique_ptr<DownloadStore> store,
                     open_target(target, manifest, id, std::move(options)));
          return store;
        };
  }
  void seal(const CacheEntry&, std::optional<std::vector<FileStamp>>, OnSealed done) override {
    loop_.post([done = std::move(done)] { done(std::unique_ptr<FileSet>()); });
  }

  // The files belong to the user. Chunks that change are noticed when they are read.
  void check_stamps(const CacheEntry&, std::function<void(bool)> done) override {
    loop_.post([done = std::move(done)] { done(true); });
  }

  void save(const CacheEntry&, OnDone done) override {
    if (done) loop_.post([done = std::move(done)] { done({}); });
  }

  Error explain(Error error) const override {
    return temporary_ ? temporary_->without_path(std::move(error)) : error;
  }

 private:
  net::Loop& loop_;
  Target target_;
  const PartPatterns part_;
  const std::unique_ptr<TemporaryFolder> temporary_;
};

}  // namespace

Result<std::unique_ptr<Store>> open_target(const Target& target,
                                           const std::shared_ptr<const Manifest>& manifest,
                                           const ContentId& id, StoreOptions options) {
  options.overwrite = target.overwrite;
  options.placement = target.placement;
  P2P_TRY(check_unambiguous(target.output, *manifest, target.placement));
  P2P_ASSIGN(const auto path, place_of(target.output, *manifest));
  P2P_ASSIGN(auto store, Store::open(manifest, id, path, options));
  if (const UpdatePlan* const plan = store->update()) {
    if (!plan->why_rehashed().empty()) net::log_debug(plan->why_rehashed());
    for (const std::string& note : plan->notes()) net::log_warn(note);
  }
  return store;
}

Result<std::shared_ptr<Storage>> in_place_storage(net::Loop& loop, const Request& request) {
  std::unique_ptr<TemporaryFolder> temporary;
  if (!request.target && request.demand != Demand::kManifest)
    P2P_SET(temporary, TemporaryFolder::make("fetch"));
  return std::shared_ptr<Storage>(std::make_shared<InPlace>(loop, request, std::move(temporary)));
}

std::shared_ptr<Storage> in_place_storage(net::Loop& loop) {
  return std::make_shared<InPlace>(loop, Request(), nullptr);
}

}  // namespace p2p::engine
