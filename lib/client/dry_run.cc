#include "client/dry_run.h"

#include "engine/sync/checksum_comparison.h"
#include "net/jobs.h"
#include "net/log.h"

namespace p2p::client {
namespace {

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
