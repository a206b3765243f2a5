#include "tools/p2p/content_mount.h"

#include <algorithm>
#include <cstdlib>
#include <set>

#include "absl/strings/str_cat.h"
#include "base/exit_code.h"
#include "base/limits.h"
#include "crypto/digest.h"
#include "mount/chunk_reads.h"
#include "net/log.h"
#include "os/private_file.h"
#include "os/service_notify.h"
#include "tools/p2p/fetch_progress.h"

namespace p2p::cli {
namespace {

// In the cache's folder of a content.
constexpr const char* kKeptManifest = "manifest";
constexpr const char* kKeptData = "data";

// Of a manifest that was kept; empty: there is none that is whole.
Bytes read_manifest(const std::filesystem::path& path, const ContentId& content) {
  const auto text = read_whole_file(path, kMaxManifestBytes);
  if (!text) return {};
  Bytes encoded(text->begin(), text->end());
  return content_id_of(encoded) == content ? encoded : Bytes();
}

class ContentMount {
 public:
  explicit ContentMount(ContentMountConfig config)
      : config_(std::move(config)),
        content_(config_.fetch.link.content),
        kept_(config_.cache / content_.hex()),
        patience_(config_.fetch.patience),
        on_demand_(config_.fetch.on_demand) {}

  Status run();

 private:
  Status prepare();
  net::FetchHandlers handlers();
  Status mount(const std::shared_ptr<const Store>& store, const Bitfield& have);
  void look_after_readers();
  void tell_failure(const Error& why);
  void end();

  ContentMountConfig config_;
  const ContentId content_;
  const std::filesystem::path kept_;
  const Duration patience_;
  const bool on_demand_;
  net::Loop loop_;
  FetchLine line_;
  std::optional<net::Fetch> fetch_;
  // Also for a thread that may outlive this.
  const std::shared_ptr<std::shared_ptr<const Manifest>> manifest_ =
      std::make_shared<std::shared_ptr<const Manifest>>();
  std::optional<mount::ChunkReads> reads_;
  std::unique_ptr<mount::TreeMount> mount_;
  bool was_mounted_ = false, is_ending_ = false;
  std::string told_;  // why reads fail, when that was last said
};

Status ContentMount::prepare() {
  std::error_code failure;
  std::filesystem::create_directories(config_.cache, failure);
  if (failure) return system_error("make the cache", config_.cache, failure.value());
  P2P_TRY(make_folder(kept_, 0700));
  net::FetchConfig& fetch = config_.fetch;
  fetch.manifest = read_manifest(kept_ / kKeptManifest, content_);
  if (fetch.manifest.empty())
    fetch.prepare = [manifest = manifest_, path = kept_ / kKeptManifest] {
      const Bytes encoded = encode_manifest(**manifest);
      return write_private_file(path, std::string(text_of(encoded)), Replace::kYes);
    };
  fetch.output = kept_ / kKeptData;
  fetch.is_cache = true;
  fetch.linger = std::chrono::hours(24 * 365 * 100);
  return {};
}

net::FetchHandlers ContentMount::handlers() {
  net::FetchHandlers handlers;
  handlers.on_manifest = [this](const auto& manifest) { *manifest_ = manifest; };
  handlers.on_open = [this](const std::shared_ptr<const Store>& store, const Bitfield& have) {
    const Status mounted = mount(store, have);
    if (!mounted) fetch_->finish(mounted);
  };
  handlers.on_chunk = [this](ChunkIndex chunk) {
    if (reads_) reads_->add(chunk);
  };
  handlers.on_progress = [this](const net::FetchProgress& progress) {
    if (!on_demand_) line_.on_progress(progress);
    look_after_readers();
  };
  handlers.on_waiting = [this](const net::FetchWait& wait) {
    if (!on_demand_ || !mount_) line_.on_waiting(wait);
  };
  handlers.on_done = [this](const net::FetchProgress&) {
    line_.wipe();
    net::log_info("all of it is on this disk now");
  };
  return handlers;
}

Status ContentMount::mount(const std::shared_ptr<const Store>& store, const Bitfield& have) {
  reads_.emplace(mount::ChunkReads::Config{
      store, (*manifest_)->layout(), have, net::Loop::now,
      [this] { loop_.post([this] { look_after_readers(); }); },
      [this](const Error& why) { loop_.post([this, why] { tell_failure(why); }); }});
  config_.options.on_unmounted = [this] { loop_.post([this] { end(); }); };
  P2P_ASSIGN(mount_, mount::TreeMount::open(*manifest_, *reads_, config_.folder, config_.options));
  was_mounted_ = true;
  line_.wipe();
  net::log_info(absl::StrCat((*manifest_)->name, " is mounted at ", config_.folder.string(),
                             "; Ctrl-C or `p2p umount` ends it"));
  notify_service(ServiceState::kReady);
  return {};
}

void ContentMount::look_after_readers() {
  if (!mount_) return;
  mount::ChunkReads::Need need = reads_->needed();
  fetch_->read_from(std::move(need.chunks), need.is_pressing);
  reads_->review([this](ChunkIndex chunk, Time& since) {
    auto why = fetch_->verdict(chunk, patience_, since);
    if (why) tell_failure(*why);
    return why;
  });
}

void ContentMount::tell_failure(const Error& why) {
  if (std::exchange(told_, why.message) != why.message)
    net::log_warn("a read fails: " + why.message);
}

void ContentMount::end() {
  if (std::exchange(is_ending_, true)) return;
  if (was_mounted_) notify_service(ServiceState::kStopping);
  mount_.reset();
  fetch_->finish(Error{ErrorCode::kInterrupted, "interrupted"});
}

Status ContentMount::run() {
  P2P_TRY(prepare());
  fetch_.emplace(loop_, std::move(config_.fetch), handlers());
  loop_.on_termination([this](int) {
    // Asked twice: whatever still hangs is not waited for.
    if (is_ending_) std::_Exit(kInterrupted);
    end();
  });
  const Status outcome = fetch_->run();
  mount_.reset();
  if (is_ending_ && was_mounted_) return {};
  if (!outcome && outcome.error().code == ErrorCode::kExists)
    return Error{ErrorCode::kExists,
                 absl::StrCat("another process has this content mounted, or is about to: use its "
                              "folder, or a cache of its own by --cache. (",
                              outcome.error().message, ")")};
  return outcome;
}

}  // namespace

Status mount_content(ContentMountConfig config) { return ContentMount(std::move(config)).run(); }

}  // namespace p2p::cli
