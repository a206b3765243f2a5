#include "client/dry_run.h"

#include "client/call.h"
#include "engine/url/sync/checksum_comparison.h"
#include "net/jobs.h"
#include "net/log.h"

namespace p2p::client {
namespace {

// Runs the loop until the job fails, or `on_open` calls `end`. For a blob that is read, `on_open`
// runs only once it is complete and verified.
Status run_request(
    net::Loop& loop, const Job& job, const StartEngine& start_engine,
    const std::function<void(engine::AttemptDriver&, const engine::OnDone&)>& on_open) {
  std::unique_ptr<engine::LocalEngine> own;
  const auto find_own = [&]() -> Result<engine::Engine*> {
    if (!own) P2P_SET(own, start_engine(loop, job));
    return own.get();
  };

  std::unique_ptr<engine::AttemptDriver> handle;
  Status outcome;
  const engine::OnDone end = [&](const Status& how) {
    if (!handle) return;
    outcome = how;
    handle.reset();
    own ? own->stop({}, [&] { loop.stop(); }) : loop.post([&] { loop.stop(); });
  };

  engine::Events events{.on_open = [&] { on_open(*handle, end); }, .on_failed = end};
  if (job.is_blob && job.request.reads)
    events.on_complete = [use = std::exchange(events.on_open, nullptr)](const auto&) { use(); };
  handle = job.open(loop, job.routes(loop, find_own), std::move(events));
  on_interrupt(loop, [&] { end(interrupted_error("interrupted")); });
  loop.run();
  return outcome;
}

class FetchedChunks : public ChunkReader {
 public:
  FetchedChunks(std::shared_ptr<ByteSource> bytes, Layout layout)
      : bytes_(std::move(bytes)), layout_(layout) {}

  Status read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const override {
    return read_blocking(*bytes_, layout_.offset_of(chunk) + offset, out);
  }

 private:
  std::shared_ptr<ByteSource> bytes_;
  Layout layout_;
};

Status decide_by_reading(const std::shared_ptr<UpdatePlan>& plan, Job job,
                         const StartEngine& start_engine) {
  job.request.reads = true;
  if (!job.request.is_content_selected()) job.request.part = {};
  if (!job.request.is_content_selected() && !job.is_blob)
    job.request.demand = engine::Demand::kOnRead;
  net::Loop loop;
  const auto decide = [&](auto& handle, const engine::OnDone& end) {
    if (handle.manifest()->entries != plan->manifest().entries)
      return end(corrupt_error("the source has changed; run the command again"));
    const FetchedChunks chunks(handle.bytes(), plan->manifest().layout());
    net::run_job(
        loop, ".", net::Loop::Job::kLong, [plan, chunks] { return plan->decide(chunks); }, end);
  };
  return run_request(loop, job, start_engine, decide);
}

// An agent that could not get the manifest is not asked for the data.
Result<std::shared_ptr<const Manifest>> manifest_for_preview(Job& job,
                                                             const StartEngine& start_engine) {
  if (const auto* const link = job.request.link(); link != nullptr && link->known_manifest) {
    P2P_ASSIGN(Manifest known, decode_manifest(*link->known_manifest));
    return std::make_shared<const Manifest>(std::move(known));
  }
  P2P_ASSIGN(const FoundManifest found, fetch_manifest(job, start_engine));
  if (found.route == engine::Route::kOwnProcess) job.agent.reset();
  return found.manifest;
}

}  // namespace

Result<FoundManifest> fetch_manifest(Job job, const StartEngine& start_engine) {
  job.request.demand = engine::Demand::kManifest;
  FoundManifest found;
  net::Loop loop;
  P2P_TRY(run_request(loop, job, start_engine, [&](auto& handle, auto& end) {
    found = {handle.manifest(), handle.swarm(), handle.content(), handle.route()};
    end({});
  }));
  return found;
}

// Users of rsync write `-o DIR/` or `-o .` for the folder itself.
void warn_of_new_subfolder(const engine::Target& target, const Manifest& manifest) {
  const std::filesystem::path place = intended_place(target.output, manifest);
  if (manifest.root == Manifest::Root::kFolder && target.output && place != *target.output &&
      !Store::is_updated(place, target.placement))
    net::log_warn("creating ", place.string(), "; to update ", target.output->string(),
                  " itself, pass its name to -o without a trailing '/' or '.'");
}

Result<std::shared_ptr<UpdatePlan>> plan_update(Job job, const StartEngine& start_engine,
                                                bool may_download) {
  const engine::Target target = *std::exchange(job.request.target, std::nullopt);
  job.request.older = nullptr;
  job.request.pin = false;
  P2P_ASSIGN(const auto manifest, manifest_for_preview(job, start_engine));
  const std::filesystem::path path = intended_place(target.output, *manifest);
  P2P_TRY(check_unambiguous(target.output, *manifest, target.placement));
  warn_of_new_subfolder(target, *manifest);
  StoreOptions how{.placement = target.placement};
  how.placement.max_deletes = UINT64_MAX;
  if (!job.request.is_content_selected()) how.part = job.request.part;
  P2P_ASSIGN(const std::shared_ptr<UpdatePlan> plan, UpdatePlan::make(manifest, path, how));
  if (plan->undecided_chunks().none()) return plan;
  if (may_download) {
    P2P_TRY(decide_by_reading(plan, std::move(job), start_engine));
    return plan;
  }
  if (const auto* const url = std::get_if<engine::UrlSource>(&job.request.source))
    engine::compare_checksums(*url, job.request.part, *plan);
  engine::compare_versions(*plan);
  P2P_TRY(plan->end_decisions());
  return plan;
}

}  // namespace p2p::client
