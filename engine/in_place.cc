#include "engine/in_place.h"

#include "node/download.h"
#include "os/temp_folder.h"

namespace p2p::engine {
namespace {

class InPlace : public Storage {
 public:
  InPlace(net::Loop& loop, const Request& request, std::unique_ptr<TemporaryFolder> temporary)
      : loop_(loop),
        target_(request.target.value_or(Target())),
        part_(request.is_content_selected() ? PartPatterns() : request.part),
        temporary_(std::move(temporary)) {
    if (temporary_) target_ = {temporary_->path() / "content", false, CopyMode::kAuto, Placement()};
  }

  std::filesystem::path data_of(const Holding& holding) const override { return holding.source; }

  // The download finds an unfinished fetch beside the target itself.
  void look(const Holding&, std::function<void(Found)> done) override {
    loop_.post([done = std::move(done)] { done({}); });
  }

  void configure(net::DownloadConfig& config, const Holding&, bool, Stage::Turn) override {
    config.output = target_.output;
    config.overwrite = target_.overwrite;
    config.placement = target_.placement;
    if (!part_.empty()) config.part = part_;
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

Result<std::shared_ptr<Storage>> in_place_storage(net::Loop& loop, const Request& request) {
  std::unique_ptr<TemporaryFolder> temporary;
  if (!request.target && request.demand != Demand::kManifest) {
    P2P_ASSIGN(temporary, TemporaryFolder::make("fetch"));
  }
  return std::shared_ptr<Storage>(std::make_shared<InPlace>(loop, request, std::move(temporary)));
}

std::shared_ptr<Storage> in_place_storage(net::Loop& loop) {
  return std::make_shared<InPlace>(loop, Request(), nullptr);
}

}  // namespace p2p::engine
