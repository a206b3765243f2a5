#include "client/target_writer.h"

#include <utility>

#include "base/units.h"
#include "client/client.h"
#include "client/shared_disk.h"
#include "net/disk_thread.h"
#include "net/inbox.h"
#include "net/jobs.h"
#include "net/log.h"
#include "os/disk_space.h"
#include "os/state_file.h"
#include "storage/download/place.h"
#include "storage/update/update_plan.h"

namespace p2p::client {
namespace {

// When a read of the copy is cut off, the inner handle gets this long to report why.
constexpr Duration kReasonTimeout = std::chrono::seconds(2);

// Reports a full store if an update of this size fits only without its copy there. Blocks.
Status check_space_for_both(const CopySource& source, const std::filesystem::path& target,
                            std::uint64_t bytes, const std::stop_token& stop) {
  constexpr std::uint64_t kRecordBytes = kMiB;
  const auto disk = disk_space_at(target);
  if (bytes == 0 || !disk || !may_share_disk(source.folder, {target})) return {};

  const std::uint64_t needed = 2 * bytes + kRecordBytes;
  if (needed <= disk->free_bytes || wait_for_space(source.request_space, target, needed, stop))
    return {};
  return disk_full_error("no space for a copy in the store").on(Side::kStore);
}

engine::FetchProgress progress_of(const Manifest& manifest) {
  return {manifest.name, manifest.root == Manifest::Root::kFolder};
}

// After the comparison with the URL's objects. Blocks.
Status check_url_target(const engine::Target& target,
                        const std::shared_ptr<const Manifest>& manifest) {
  const std::filesystem::path place = intended_place(target.output, *manifest);
  if (target.placement.max_deletes != UINT64_MAX && Store::is_updated(place, target.placement)) {
    const auto plan = UpdatePlan::make(manifest, place, {.placement = target.placement});
    return plan ? Status() : plan.error();
  }
  const engine::FetchProgress known = progress_of(*manifest);
  return check_target(target, &known);
}

class TargetWriter final : public engine::ProxyHandle {
 public:
  TargetWriter(net::Loop& loop, CopySource source, engine::Request request,
               engine::AttemptNotes notes, engine::Events events)
      : ProxyHandle(loop, std::move(request), std::move(events)),
        source_(std::move(source)),
        notes_(std::move(notes)) {
    go_on(start());
  }
  ~TargetWriter() override { close(); }

  std::shared_ptr<ByteSource> bytes() override { return inner_ ? inner_->bytes() : nullptr; }

  void interrupt() override {
    stop_.request_stop();
    if (inner_) inner_->interrupt();
    if (!is_writing()) ProxyHandle::interrupt();
  }

  void abandon(const Error& why) override {
    if (inner_) inner_->abandon(why);
  }

 private:
  enum class Phase {
    kStarting,      // the content's name, and so its place, is not known yet
    kDownloading,   // into the store only
    kWritingEarly,  // a thread writes the target during the download
    kCopying,       // from the store
    kFinished,
  };

  // A job that writes the target must end before the request does.
  bool is_writing() const { return phase_ == Phase::kWritingEarly || phase_ == Phase::kCopying; }

  // The errors of the agent have their sides already.
  void go_on(const Status& step) {
    if (!step) check(step.error().on(Side::kTarget));
  }

  bool is_only_copy() const { return target_.copy == CopyMode::kNone; }

  Status start() {
    P2P_TRY(check_request(request_));
    P2P_TRY(check_target(target_, nullptr));
    if (is_only_copy() && request_.pin)
      return usage_error("--pin keeps a copy in the store, and cannot be used with --copy none");
    // The agent could not serve some files of a link from their target.
    if (notes_.expects_full_store && request_.part_of_content().empty())
      notes_.offer = offer_target(source_.folder, target_);
    const auto* const link = request_.link();
    if (link == nullptr || is_only_copy()) return fetch();
    content_ = link->content;
    if (!request_.part.empty() && !request_.pin) notes_.present = parts_at(target_, content_);
    if (!target_.placement.updates) return may_be_taken() ? request_manifest() : fetch();
    if (!link->known_manifest) return request_manifest();
    P2P_ASSIGN(Manifest known, decode_manifest(*link->known_manifest));
    open_update(std::make_shared<const Manifest>(std::move(known)));
    return {};
  }

  // The agent checks this for a new copy; see AttemptNotes::planned_copy.
  bool checks_space_for_both() const {
    return notes_.expects_full_store && target_.placement.updates;
  }

  // Fails the request before its download evicts or pins anything.
  void check_after_comparison(engine::UrlSource& url) const {
    url.compare = [compare = url.compare, source = source_, target = target_,
                   checks_space = checks_space_for_both()](
                      const ObjectList& objects, const std::stop_token& stop) -> Result<Bitfield> {
      P2P_ASSIGN(Bitfield held, compare(objects, stop));
      P2P_TRY(check_url_target(target, objects.manifest));
      if (!checks_space) return held;

      std::uint64_t bytes = 0;
      for (ChunkIndex i = held.next_clear(0); i < held.size(); i = held.next_clear(i + 1))
        bytes += objects.manifest->entries[i].size_bytes;
      P2P_TRY(check_space_for_both(source, intended_place(target.output, *objects.manifest), bytes,
                                   stop));
      return held;
    };
  }

  // A file goes into an existing folder, and a folder does not. The download must not evict other
  // contents before that is known.
  bool may_be_taken() const {
    const engine::Target& target = target_;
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
      if (target_.placement.updates) return open_update(manifest);
      const engine::FetchProgress known = progress_of(*manifest);
      const Status is_free = check_target(target_, &known);
      go_on(is_free ? fetch() : is_free);
    };
    events.on_waiting = events_.on_waiting;
    events.on_failed = [this](const Error& why) { check(why); };
    inner_ = source_.open(request, {}, std::move(events));
    return {};
  }

  void open_update(const std::shared_ptr<const Manifest>& manifest) {
    if (!engine::is_large(*manifest)) notes_.offer.reset();
    run_job(
        loop_,
        [job = CopyOut{.content = content_,
                       .manifest = manifest,
                       .target = target_,
                       .part = request_.part,
                       .request_space = source_.request_space},
         source = source_, checks_space = checks_space_for_both(),
         is_offered = notes_.offer.has_value(),
         stop = stop_.get_token()]() -> Result<std::shared_ptr<Store>> {
          if (!Store::is_updated(intended_place(job.target.output, *job.manifest),
                                 job.target.placement))
            return std::shared_ptr<Store>();
          if (is_offered) {
            P2P_ASSIGN(std::shared_ptr<Store> store,
                       engine::open_target(job.target, job.manifest, job.content,
                                           only_copy_options(source.request_space, stop)));
            return store;
          }
          P2P_ASSIGN(auto store, open_target(job, stop));
          if (!checks_space) return store;

          const Bitfield missing = missing_at_target(*store, *job.manifest);
          const Status fits = check_space_for_both(
              source, store->target(), bytes_of_chunks(job.manifest->layout(), missing), stop);
          if (fits) return store;
          (void)store->discard();
          return fits.error();
        },
        jobs_.guard([this, manifest](Result<std::shared_ptr<Store>> store) {
          if (!store) return go_on(store.error());
          store_ = *std::move(store);
          // The target is missing, so whatever is there after the download has appeared since.
          if (!store_) target_.placement.deletes = false;
          if (store_ && notes_.offer) notes_.offer->may_clone = false;
          go_on(store_ ? fetch_missing(manifest) : fetch());
        }));
  }

  Status fetch_missing(const std::shared_ptr<const Manifest>& manifest) {
    const Bitfield missing = missing_at_target(*store_, *manifest);
    if (missing.none() && !request_.pin) {
      manifest_ = manifest;
      P2P_ASSIGN(part_, selected_part(*manifest, request_));
      emit(events_.on_open);
      engine::FetchProgress done = progress_of(*manifest);
      done.bytes_verified = done.bytes_reused = done.bytes_total = manifest->layout().total_bytes;
      return copy(done);
    }
    for (ChunkIndex first = missing.next_set(0); first < missing.size() && !request_.pin;
         first = missing.next_set(notes_.chunk_ranges.back().second))
      notes_.chunk_ranges.emplace_back(first, missing.next_clear(first));
    const UpdatePlan* const update = store_->update();
    if (update != nullptr && request_.pin) notes_.proven = update->proven_ranges();
    const auto open = update != nullptr && !request_.older
                          ? update->older_version(missing, request_.pin)
                          : nullptr;
    if (open) older_ = [open]() -> Result<std::vector<OldSource>> { return open().value_or({}); };
    return fetch(manifest);
  }

  Status fetch(std::shared_ptr<const Manifest> known = nullptr) {
    engine::Events events = events_;
    events.on_open = [this] {
      describe_as(*inner_);
      if (const Status is_free = on_named(progress_of(*manifest_)); !is_free) return go_on(is_free);
      begin_early_copy();
      if (const auto handler = std::exchange(events_.on_open, nullptr)) handler();
    };
    events.on_progress = [this](const engine::FetchProgress& now) {
      go_on(on_named(now));
      if (const auto handler = events_.on_progress) handler(now);
    };
    events.on_complete = [this](const engine::FetchProgress& done) {
      content_ = inner_->content();
      fetched_ = done;
      if (!is_writing()) go_on(copy(done));
    };
    events.on_failed = [this](const Error& why) {
      lost_ = why;
      stop_early_.request_stop();
      // A copy from the cache's files can finish alone.
      if (!is_writing()) go_on(why);
    };

    const bool has_compared = store_ || (request_.compares() && target_.placement.updates);
    // A large update has not checked the space for both copies, since it expects to need one.
    if (notes_.expects_full_store && (!has_compared || (store_ && notes_.offer)))
      notes_.planned_copy = plan_copy(source_.folder, target_);
    fetched_.reset();
    engine::Request request = request_;
    request.target = target_;
    if (older_) request.older = older_;
    if (request.compares()) check_after_comparison(*request.url());
    inner_ = source_.open(std::move(request), notes_, std::move(events));
    inner_->known_manifest = known;
    if (older_ && store_ && notes_.offer) inner_->older_root = store_->target();
    inner_->on_needs_target = [this, known] {
      const ConnectTarget connect = inner_->target_channel();
      if (!connect || (!is_only_copy() && !notes_.offer)) return;
      target_.copy = CopyMode::kNone;
      run_early(std::bind_front(serve_only_copy, target_, request_.part_of_content(),
                                OpenedTarget{std::exchange(store_, nullptr), known},
                                source_.request_space, connect));
    };
    return {};
  }

  Status on_named(const engine::FetchProgress& known) {
    if (phase_ != Phase::kStarting) return {};
    phase_ = Phase::kDownloading;
    return check_target(target_, &known);
  }

  CopyOut copy_job() const { return {content_, manifest_, target_, request_.part_of_content()}; }

  void begin_early_copy() {
    const CopyMode mode = target_.copy;
    if (store_ || (mode != CopyMode::kAuto && mode != CopyMode::kCopy) ||
        manifest_->layout().total_bytes < kMinEarlyCopyBytes)
      return;
    if (const ConnectTarget connect = inner_->target_channel())
      run_early(std::bind_front(copy_during_download, copy_job(), request_.older, source_.folder,
                                connect));
  }

  // The job ends with the request. It has a thread of its own, since it mostly waits.
  void run_early(std::function<Result<EarlyCopy>(const std::stop_token&)> job) {
    phase_ = Phase::kWritingEarly;
    const auto done = inbox_.sender<Result<EarlyCopy>>(
        [this](Result<EarlyCopy> early) { go_on(on_early_copy(std::move(early))); });
    early_thread_.post(
        [job = std::move(job), done, stop = stop_early_.get_token()] { done(job(stop)); }, [] {});
  }

  Status on_early_copy(Result<EarlyCopy>&& early) {
    phase_ = Phase::kDownloading;
    if (!early) {
      // The agent repeats an error of the target, but without its cause.
      const Error& why = early.error();
      const bool is_consequence = lost_ && (why.code != lost_->code || lost_->side == Side::kAgent);
      return is_consequence ? *lost_ : why;
    }

    early_ = *std::move(early);
    if (fetched_ && inner_) return copy(*fetched_);
    if (!lost_) return {};
    // The agent has ended after its commit.
    if (early_.is_placed && manifest_ && inner_) return copy(progress_of(*manifest_));
    return *lost_;
  }

  // Whether the target is about to have a whole content that the store lacks. For `--copy none`,
  // the source of the copy may be an updated target, which the new one then replaces.
  bool offers_target(const CopyOut& job) const {
    const engine::Target& target = target_;
    if (request_.pin || !request_.part.empty() || !target.placement.skipped.empty()) return false;
    if (is_only_copy()) return job.is_seeded;

    const bool is_in_store = !job.data.empty() && !job.is_seeded;
    return target.copy == CopyMode::kAuto && job.store && target.placement.updates && !is_in_store;
  }

  Status copy(const engine::FetchProgress& fetched) {
    if (early_.is_placed) {
      engine::FetchProgress done = fetched;
      report_placed(*std::exchange(early_, {}).store, target_, done);
      return on_copied(done);
    }
    CopyOut job = copy_job();
    job.data = fetched.path;
    if (is_only_copy()) job.target.copy = CopyMode::kAuto;  // the host has the content elsewhere
    if (inner_) P2P_TRY(inner_->locate(job));
    job.store = std::exchange(early_.store ? early_.store : store_, nullptr);
    job.written = std::exchange(early_.written, {});
    phase_ = Phase::kCopying;
    run_job(
        loop_,
        [job, done = fetched, serve = offers_target(job) ? source_.serve_target : nullptr,
         on_placed = source_.on_placed,
         stop = stop_.get_token()]() mutable -> Result<engine::FetchProgress> {
          const bool overwrites =
              job.target.overwrite && may_exist(intended_place(job.target.output, *job.manifest));
          P2P_TRY(copy_out(job, stop, done));
          // The fetch has succeeded, whether or not the agent can read the target.
          if (const Status served = serve ? serve(*job.manifest, done.path, stop) : Status();
              !served)
            net::log_debug("the agent does not serve ", done.path.string(), ": ",
                           served.error().message);
          // A release ends with its pin.
          if (on_placed && !job.target.placement.is_release)
            on_placed(job.content, done.path, overwrites || done.updated);
          return done;
        },
        jobs_.guard(
            [this](Result<engine::FetchProgress> done) { go_on(on_copied(std::move(done))); }));
    return {};
  }

  bool is_full_beside_store(const Error& why) const {
    const bool is_full = why.code == ErrorCode::kDiskFull && why.side != Side::kStore;
    return is_full && notes_.expects_full_store && may_share_disk(source_.folder, target_);
  }

  Status on_copied(Result<engine::FetchProgress> done) {
    phase_ = Phase::kFinished;
    if (done) {
      done->elapsed = net::Loop::now() - began_;
      emit(events_.on_complete, *done);
    }

    if (lost_) return *lost_;
    if (done) return {};
    if (is_full_beside_store(done.error()))
      return done.error().reworded(
          done.error().message,
          ". The agent's store has it on the same disk; to keep only one copy, run `p2p rm ",
          content_.short_hex(), "` and pass --copy none");
    if (done.error().code == ErrorCode::kUsage && !notes_.present.empty()) {
      // The copy has read outside the selection, so the target lacks files that its record lists.
      notes_.present.clear();
      phase_ = Phase::kDownloading;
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
    // It is empty, unless it has resumed an only copy.
    if (const auto store = std::exchange(store_, nullptr); store && !notes_.offer)
      (void)store->discard();
    if (const auto store = std::exchange(early_, {}).store) (void)store->discard();
  }

  const CopySource source_;
  engine::AttemptNotes notes_;
  engine::Target target_ = *request_.target;
  const Time began_ = net::Loop::now();
  std::unique_ptr<CachedHandle> inner_;
  std::shared_ptr<Store> store_;  // of an update, until the copy begins
  OpenOldSources older_;          // the target of that update
  Phase phase_ = Phase::kStarting;
  std::optional<Error> lost_;  // the failure of `inner_`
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
                                                   engine::Request request,
                                                   engine::AttemptNotes notes,
                                                   engine::Events events) {
  return std::make_unique<TargetWriter>(loop, std::move(source), std::move(request),
                                        std::move(notes), std::move(events));
}

Result<std::optional<Part>> selected_part(const Manifest& manifest,
                                          const engine::Request& request) {
  if (request.part.empty()) return std::optional<Part>();
  if (request.is_content_selected()) return std::optional(whole_part(manifest));
  P2P_ASSIGN(Part part, choose_part(manifest, request.part));
  engine::warn_of_unmatched_patterns(manifest, request);
  return std::optional(std::move(part));
}

}  // namespace p2p::client
