#include "agent/target_writer.h"

#include <atomic>
#include <utility>

#include "agent/client.h"
#include "base/units.h"
#include "net/disk_thread.h"
#include "net/inbox.h"
#include "net/jobs.h"
#include "net/log.h"
#include "os/disk_space.h"
#include "os/state_file.h"
#include "storage/download/place.h"
#include "storage/update/update_plan.h"

namespace p2p::agent {
namespace {

// When a read of the copy is cut off, the inner handle gets this long to report why.
constexpr Duration kReasonTimeout = std::chrono::seconds(2);

// Whether an update of this size would fit only without its copy in the store. Blocks.
bool fits_only_once(const CopySource& source, const std::filesystem::path& target,
                    std::uint64_t bytes, const std::stop_token& stop) {
  constexpr std::uint64_t kRecordBytes = kMiB;
  const auto disk = disk_space_at(target), store = disk_space_at(source.folder);
  const bool may_share_disk = disk && (!store || store->device == disk->device);
  if (bytes == 0 || !may_share_disk) return false;

  const std::uint64_t needed = 2 * bytes + kRecordBytes;
  return needed > disk->free_bytes && !wait_for_space(source.request_space, target, needed, stop);
}

// After the comparison with the URL's objects. Blocks.
Status check_url_target(const engine::Target& target,
                        const std::shared_ptr<const Manifest>& manifest) {
  const std::filesystem::path place = intended_place(target.output, *manifest);
  if (target.placement.max_deletes != UINT64_MAX && Store::is_updated(place, target.placement)) {
    const auto plan = UpdatePlan::make(manifest, place, {.placement = target.placement});
    return plan ? Status() : plan.error();
  }
  const engine::FetchProgress known{manifest->name, manifest->root == Manifest::Root::kFolder};
  return check_target(target, &known);
}

class TargetWriter final : public engine::ProxyHandle {
 public:
  TargetWriter(net::Loop& loop, CopySource source, engine::Request request, engine::Events events)
      : ProxyHandle(loop, std::move(request), std::move(events)), source_(std::move(source)) {
    check(start());
  }
  ~TargetWriter() override { close(); }

  std::shared_ptr<ByteSource> bytes() override { return inner_ ? inner_->bytes() : nullptr; }

  bool has_failed_at_target() const override { return has_failed_at_target_ || *is_refused_; }

  void interrupt() override {
    stop_.request_stop();
    if (inner_) inner_->interrupt();
    if (!is_copying_) ProxyHandle::interrupt();
  }

  void abandon(const Error& why) override {
    if (inner_) inner_->abandon(why);
  }

 private:
  bool is_only_copy() const { return request_.target->copy == CopyMode::kNone; }

  Status start() {
    P2P_TRY(check_request(request_));
    P2P_TRY(check_target(*request_.target, nullptr));
    if (is_only_copy() && request_.pin)
      return usage_error("--pin keeps a copy in the store, and cannot be used with --copy none");
    request_.has_fallback |= may_skip_store();
    const auto* const link = std::get_if<Link>(&request_.source);
    if (request_.compares()) check_after_comparison();
    if (link == nullptr || is_only_copy()) return fetch();
    content_ = link->content;
    if (!request_.part.empty() && !request_.pin)
      request_.present = parts_at(*request_.target, content_);
    if (!source_.takes_chunk_ranges) return fetch();
    if (!request_.target->placement.updates) return may_be_taken() ? request_manifest() : fetch();
    if (!request_.known_manifest) return request_manifest();
    P2P_ASSIGN(Manifest known, decode_manifest(*request_.known_manifest));
    compare_target(std::make_shared<const Manifest>(std::move(known)));
    return {};
  }

  bool may_skip_store() const {
    const bool needs_store = request_.pin || !request_.target->may_skip_store;
    return source_.request_space && !needs_store && !is_only_copy();
  }

  // Other copies become hard links if they do not fit beside the store's.
  bool checks_space_for_both() const {
    return may_skip_store() && request_.target->placement.updates;
  }

  // Fails the request before its download evicts or pins anything: if the target will be refused,
  // or for skip_store() to repeat it.
  void check_after_comparison() {
    request_.url()->compare =
        [compare = request_.url()->compare, source = source_, target = *request_.target,
         is_refused = is_refused_,
         checks_space = std::make_shared<std::atomic<bool>>(checks_space_for_both())](
            const ObjectList& objects, const std::stop_token& stop) -> Result<Bitfield> {
      P2P_ASSIGN(Bitfield held, compare(objects, stop));
      if (const Status allowed = check_url_target(target, objects.manifest); !allowed) {
        *is_refused = true;
        return allowed.error();
      }
      std::uint64_t bytes = 0;
      for (ChunkIndex i = held.next_clear(0); i < held.size(); i = held.next_clear(i + 1))
        bytes += objects.manifest->entries[i].size_bytes;
      if (checks_space->exchange(false) &&
          fits_only_once(source, intended_place(target.output, *objects.manifest), bytes, stop))
        return disk_full_error("no space for a copy in the store");
      return held;
    };
  }

  Status on_fetch_failed(const Error& why) {
    const bool is_store_full = engine::may_be_lack_of_space(why) && !*is_refused_;
    return is_store_full && may_skip_store() ? skip_store() : why;
  }

  Status skip_store() {
    if (stop_.stop_requested()) return interrupted_error("interrupted");
    discard_stores();
    has_skipped_store_ = true;
    request_.target->copy = CopyMode::kNone;
    request_.has_fallback = false;
    request_.chunk_ranges.clear();
    request_.present.clear();
    return fetch_again();
  }

  Status fetch_again() {
    lost_.reset();
    stop_early_ = std::stop_source();
    return fetch();
  }

  // A file goes into an existing folder, and a folder does not. The download must not evict other
  // contents before that is known.
  bool may_be_taken() const {
    const engine::Target& target = *request_.target;
    const bool has_own_name =
        target.output && target.output->has_filename() && target.output->filename() != ".";
    return !target.overwrite && has_own_name && may_exist(*target.output);
  }

  Status request_manifest() {
    engine::Request request{request_.source, request_.trackers};
    request.demand = engine::Demand::kManifest;
    request.timeout = request_.timeout;
    engine::Events events;
    events.on_open = [this] {
      const auto manifest = std::exchange(inner_, nullptr)->manifest();
      if (request_.target->placement.updates) return compare_target(manifest);
      const engine::FetchProgress known{manifest->name, manifest->root == Manifest::Root::kFolder};
      const Status is_free = check_target(*request_.target, &known);
      check(is_free ? fetch() : is_free);
    };
    events.on_waiting = events_.on_waiting;
    events.on_failed = [this](const Error& why) { check(why); };
    inner_ = source_.open(request, std::move(events));
    return {};
  }

  void compare_target(const std::shared_ptr<const Manifest>& manifest) {
    const auto is_tight = std::make_shared<bool>();
    run_job(
        loop_,
        [job = CopyOut{content_, manifest, *request_.target, request_.part}, is_tight,
         source = source_, may_skip = checks_space_for_both(),
         stop = stop_.get_token()]() -> Result<std::shared_ptr<Store>> {
          if (!Store::is_updated(intended_place(job.target.output, *job.manifest),
                                 job.target.placement))
            return std::shared_ptr<Store>();
          P2P_ASSIGN(auto store, open_target(job, stop));
          *is_tight =
              may_skip && fits_only_once(source, store->target(),
                                         bytes_of_chunks(job.manifest->layout(),
                                                         missing_at_target(*store, *job.manifest)),
                                         stop);
          return store;
        },
        jobs_.guard([this, manifest, is_tight](Result<std::shared_ptr<Store>> store) {
          has_failed_at_target_ = !store;
          if (!store) return check(store.error());
          store_ = *std::move(store);
          // The target is missing, so whatever is there after the download has appeared since.
          if (!store_) request_.target->placement.deletes = false;
          check(*is_tight ? skip_store() : store_ ? fetch_missing(manifest) : fetch());
        }));
  }

  Status fetch_missing(const std::shared_ptr<const Manifest>& manifest) {
    const Bitfield missing = missing_at_target(*store_, *manifest);
    if (missing.none() && !request_.pin) {
      manifest_ = manifest;
      P2P_ASSIGN(part_, selected_part(*manifest, request_));
      emit(events_.on_open);
      engine::FetchProgress done{manifest->name, manifest->root == Manifest::Root::kFolder};
      done.bytes_verified = done.bytes_reused = done.bytes_total = manifest->layout().total_bytes;
      return copy(done);
    }
    for (ChunkIndex first = missing.next_set(0); first < missing.size() && !request_.pin;
         first = missing.next_set(request_.chunk_ranges.back().second))
      request_.chunk_ranges.emplace_back(first, missing.next_clear(first));
    const UpdatePlan* const update = store_->update();
    if (update != nullptr && request_.pin) request_.proven = update->proven_ranges();
    if (const auto open =
            update != nullptr && !request_.older
                ? update->older_version(bytes_of_chunks(manifest->layout(), missing), request_.pin)
                : nullptr)
      request_.older = [open]() -> Result<std::vector<OldSource>> { return open().value_or({}); };
    return fetch(manifest);
  }

  Status fetch(std::shared_ptr<const Manifest> known = nullptr) {
    engine::Events events = events_;
    events.on_open = [this] {
      describe_as(*inner_);
      // Only now is it certain that the store was the obstacle, and not another limit.
      if (std::exchange(has_skipped_store_, false)) log_skipped_store(*manifest_);
      begin_early_copy();
      if (const auto handler = std::exchange(events_.on_open, nullptr)) handler();
    };
    events.on_progress = [this](const engine::FetchProgress& now) {
      if (std::exchange(checks_target_, false)) check(check_target(*request_.target, &now));
      if (const auto handler = events_.on_progress) handler(now);
    };
    events.on_complete = [this](const engine::FetchProgress& done) {
      content_ = inner_->content();
      fetched_ = done;
      if (!is_copying_) check(copy(done));
    };
    events.on_failed = [this](const Error& why) {
      lost_ = why;
      stop_early_.request_stop();
      // A copy from the cache's files can finish alone.
      if (!is_copying_) check(on_fetch_failed(why));
    };
    fetched_.reset();
    inner_ = source_.open(request_, std::move(events));
    inner_->known_manifest = std::move(known);
    inner_->on_needs_target = [this] {
      checks_target_ = false;
      if (const ConnectTarget connect = inner_->target_channel(); connect && is_only_copy())
        run_early(std::bind_front(serve_only_copy, *request_.target, request_.part_of_content(),
                                  source_.request_space, connect));
    };
    return {};
  }

  CopyOut copy_job() const {
    return {content_, manifest_, *request_.target, request_.part_of_content()};
  }

  void begin_early_copy() {
    const CopyMode mode = request_.target->copy;
    if (store_ || (mode != CopyMode::kAuto && mode != CopyMode::kCopy) ||
        manifest_->layout().total_bytes < kMinEarlyCopyBytes)
      return;
    if (const ConnectTarget connect = inner_->target_channel())
      run_early(std::bind_front(copy_during_download, copy_job(), source_.folder, connect));
  }

  // The job ends with the request. It has a thread of its own, since it mostly waits.
  void run_early(std::function<Result<EarlyCopy>(const std::stop_token&)> job) {
    is_copying_ = true;
    const auto done = inbox_.sender<Result<EarlyCopy>>(
        [this](Result<EarlyCopy> early) { check(on_early_copy(std::move(early))); });
    early_thread_.post(
        [job = std::move(job), done, stop = stop_early_.get_token()] { done(job(stop)); }, [] {});
  }

  Status on_early_copy(Result<EarlyCopy>&& early) {
    is_copying_ = false;
    if (!early) {
      const Error& why = early.error();
      if (lost_ && why.code != lost_->code) return *lost_;
      // The channel to the agent has no limits, so this is one of the target, such as --max-delete.
      has_failed_at_target_ = why.code == ErrorCode::kLimit;
      return why;
    }
    early_ = *std::move(early);
    if (fetched_ && inner_) return copy(*fetched_);
    if (!lost_) return {};
    // The agent has ended after its commit.
    if (early_.is_placed && manifest_ && inner_)
      return copy({manifest_->name, manifest_->root == Manifest::Root::kFolder});
    return on_fetch_failed(Error(*lost_));
  }

  Status copy(const engine::FetchProgress& fetched) {
    if (early_.is_placed) {
      engine::FetchProgress done = fetched;
      report_placed(*std::exchange(early_, {}).store, *request_.target, done);
      return on_copied(done);
    }
    CopyOut job = copy_job();
    job.data = fetched.path;
    if (is_only_copy()) job.target.copy = CopyMode::kAuto;  // the host has the content elsewhere
    if (inner_) P2P_TRY(inner_->locate(job));
    job.store = std::exchange(early_.store ? early_.store : store_, nullptr);
    job.written = std::exchange(early_.written, {});
    is_copying_ = true;
    run_job(
        loop_,
        [job, done = fetched, stop = stop_.get_token()]() mutable -> Result<engine::FetchProgress> {
          P2P_TRY(copy_out(job, stop, done));
          return done;
        },
        jobs_.guard(
            [this](Result<engine::FetchProgress> done) { check(on_copied(std::move(done))); }));
    return {};
  }

  bool shares_disk_with_store() const {
    const auto place = intended_place(request_.target->output, *manifest_);
    const auto disk = disk_space_at(place.parent_path() / "."),
               store = disk_space_at(source_.folder);
    return disk && store && disk->device == store->device;
  }

  // Whether the failure may come from damage to the only copy, which the agent has served.
  bool suggests_damaged_copy(const Error& why) const {
    return why.code != ErrorCode::kDiskFull && why.code != ErrorCode::kExists && is_only_copy();
  }

  Status on_copied(Result<engine::FetchProgress> done) {
    is_copying_ = false;
    has_failed_at_target_ = !done && done.error().code == ErrorCode::kDiskFull;
    if (done) {
      done->elapsed = net::Loop::now() - began_;
      emit(events_.on_complete, *done);
    }

    const bool may_retry = !done && suggests_damaged_copy(done.error()) && !stop_.stop_requested();
    if (may_retry && !std::exchange(has_retried_, true)) return fetch_again();

    if (lost_) return *lost_;
    if (done) return {};
    if (has_failed_at_target_ && may_skip_store() && shares_disk_with_store())
      return done.error().reworded(
          done.error().message,
          ". The agent's store has it on the same disk; to keep only one copy, run `p2p rm ",
          content_.short_hex(), "` and pass --copy none");
    if (done.error().code == ErrorCode::kUsage && !request_.present.empty()) {
      // The copy has read outside the selection, so the target lacks files that its record lists.
      request_.present.clear();
      return fetch();
    }
    if (done.error().code != ErrorCode::kInterrupted || stop_.stop_requested()) return done.error();
    cut_off_timer_.arm(net::Loop::now() + kReasonTimeout);
    return {};
  }

  void close() override {
    stop_.request_stop();
    stop_early_.request_stop();
    jobs_.end();
    inner_.reset();
    discard_stores();
  }

  void discard_stores() {
    if (const auto store = std::exchange(store_, nullptr)) (void)store->discard();  // it is empty
    if (const auto store = std::exchange(early_, {}).store) (void)store->discard();
  }

  const CopySource source_;
  const Time began_ = net::Loop::now();
  std::unique_ptr<CachedHandle> inner_;
  std::shared_ptr<Store> store_;                    // of an update, until the copy begins
  bool checks_target_ = source_.reports_is_folder;  // at the first progress report
  bool is_copying_ = false, has_retried_ = false, has_failed_at_target_ = false;
  bool has_skipped_store_ = false;  // and not said so yet
  const std::shared_ptr<std::atomic<bool>> is_refused_ = std::make_shared<std::atomic<bool>>();
  std::optional<Error> lost_;
  net::Timer cut_off_timer_{loop_, [this] { check(agent_gone()); }};
  std::optional<engine::FetchProgress> fetched_;
  EarlyCopy early_;
  std::stop_source stop_, stop_early_;
  net::Inbox inbox_{loop_};
  net::DiskThread early_thread_;
  net::Lifetime jobs_;
};

}  // namespace

std::unique_ptr<engine::Handle> open_target_writer(net::Loop& loop, CopySource source,
                                                   engine::Request request, engine::Events events) {
  return std::make_unique<TargetWriter>(loop, std::move(source), std::move(request),
                                        std::move(events));
}

void log_skipped_store(const Manifest& manifest) {
  net::log_info("the agent's store has no space for ", manifest.name,
                ", so it goes only to the target, as with --copy none");
}

Result<std::optional<Part>> selected_part(const Manifest& manifest,
                                          const engine::Request& request) {
  if (request.part.empty()) return std::optional<Part>();
  if (request.is_content_selected()) return std::optional(whole_part(manifest));
  P2P_ASSIGN(Part part, choose_part(manifest, request.part));
  engine::warn_of_unmatched_patterns(manifest, request);
  return std::optional(std::move(part));
}

}  // namespace p2p::agent
