#include "tools/p2p/transfer/update_preview.h"

#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "agent/fetch_json.h"
#include "base/counted.h"
#include "engine/sync/checksum_comparison.h"
#include "net/jobs.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "origin/url.h"
#include "storage/download/place.h"
#include "storage/download/store.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"
#include "tools/p2p/transfer/fetch_progress.h"

namespace p2p::cli {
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
                         const NetworkOptions& options) {
  job.request.reads = true;
  if (!job.request.is_content_selected()) job.request.part = {};
  if (!job.request.is_content_selected() && !job.is_blob)
    job.request.demand = engine::Demand::kOnRead;
  net::Loop loop;
  const auto decide = [&](auto& handle, const EndRequest& end) {
    if (handle.manifest()->entries != plan->manifest().entries)
      return end(corrupt_error("the source has changed; run the command again"));
    const FetchedChunks chunks(handle.bytes(), plan->manifest().layout());
    net::run_job(
        loop, ".", net::Loop::Job::kLong, [plan, chunks] { return plan->decide(chunks); }, end);
  };
  return run_request(loop, job, options, decide);
}

// An agent that could not get the manifest is not asked for the data.
Result<std::shared_ptr<const Manifest>> manifest_for_preview(Job& job,
                                                             const NetworkOptions& options) {
  if (const auto* const link = job.request.link(); link != nullptr && link->known_manifest) {
    P2P_ASSIGN(Manifest known, decode_manifest(*link->known_manifest));
    return std::make_shared<const Manifest>(std::move(known));
  }
  P2P_ASSIGN(const FoundManifest found, fetch_manifest(job, options));
  if (found.route == engine::Route::kOwnProcess) job.agent.reset();
  return found.manifest;
}

void print_change(const UpdatePlan::Line& line, bool as_json) {
  if (!as_json)
    return print(absl::StrFormat("%-8s %s%s\n", word_for(line.change),
                                 net::terminal_text(line.path),
                                 line.detail.empty() ? "" : " (" + line.detail + ")"));
  nlohmann::json json = {
      {"event", "change"}, {"change", word_for(line.change)}, {"path", line.path}};
  if (!line.detail.empty()) json["detail"] = line.detail;
  print_json(json);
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

bool rehash_against_origin(const Job& job, NetworkOptions& options) {
  const auto* const url = std::get_if<engine::UrlSource>(&job.request.source);
  const bool has_copies = job.agent || options.trusts_peers || !options.cluster_key.empty();
  if (!has_copies || url == nullptr || !origin::scheme_traits(url->url).is_object_store ||
      engine::is_verifiable(*url, job.request.part))
    return true;
  if (job.agent)
    net::log_warn(
        "could not get a checksum for all objects, so files may be compared only with "
        "the agent's unverified copy. Pass --no-agent to compare them with the origin");
  else
    options = {.limits = options.limits, .origin_connections = options.origin_connections};
  return !job.agent;
}

Result<std::shared_ptr<UpdatePlan>> plan_update(Job job, const NetworkOptions& options,
                                                bool may_download) {
  const engine::Target target = *std::exchange(job.request.target, std::nullopt);
  job.request.older = nullptr;
  job.request.pin = false;
  P2P_ASSIGN(const auto manifest, manifest_for_preview(job, options));
  const std::filesystem::path path = intended_place(target.output, *manifest);
  P2P_TRY(check_unambiguous(target.output, *manifest, target.placement));
  warn_of_new_subfolder(target, *manifest);
  StoreOptions how{.placement = target.placement};
  how.placement.max_deletes = UINT64_MAX;
  if (!job.request.is_content_selected()) how.part = job.request.part;
  P2P_ASSIGN(const std::shared_ptr<UpdatePlan> plan, UpdatePlan::make(manifest, path, how));
  if (plan->undecided_chunks().none()) return plan;
  if (may_download) {
    P2P_TRY(decide_by_reading(plan, std::move(job), options));
    return plan;
  }
  if (const auto* const url = std::get_if<engine::UrlSource>(&job.request.source))
    engine::compare_checksums(*url, job.request.part, *plan);
  engine::compare_versions(*plan);
  P2P_TRY(plan->end_decisions());
  return plan;
}

Status preview_update(Job job, const NetworkOptions& options, bool as_json) {
  const std::uint64_t max_deletes = job.request.target->placement.max_deletes;
  const auto* const url = std::get_if<engine::UrlSource>(&job.request.source);
  const bool may_download = url == nullptr || !origin::scheme_traits(url->url).lists_files ||
                            job.request.target->placement.rehashes;
  const bool goes_by_versions =
      !may_download && engine::weak_checksum_of(*url) == WeakChecksum::kClientMd5;
  P2P_ASSIGN(const auto plan, plan_update(std::move(job), options, may_download));
  const std::string path = plan->target();
  for (const std::string& note : notes_of(*plan, max_deletes)) net::log_warn(note);
  for (const UpdatePlan::Line& line : plan->lines()) print_change(line, as_json);
  const UpdateCounts counts = plan->counts();
  if (counts.unverified > 0)
    net::log_warn(counted(counts.unverified, "file"), " in ", path,
                  " could not be compared without a download, and may differ; "
                  "pass --rehash to download and compare");
  if (goes_by_versions && counts.replaced > 0)
    net::log_info(
        "a blob also counts as replaced if only its metadata has changed; "
        "pass --rehash to download and compare");
  if (as_json) {
    nlohmann::json updated = counts;
    updated["unverified"] = counts.unverified;
    print_json({{"event", "done"}, {"dry_run", true}, {"path", path}, {"updated", updated}});
    return {};
  }
  P2P_TRY(flush_answer());
  if (net::logs(net::LogLevel::kInfo))
    tell(counts == UpdateCounts() ? path + " is up to date"
                                  : absl::StrCat("dry run, nothing was changed in ", path,
                                                 "; pending: ", update_text(counts)));
  return {};
}

}  // namespace p2p::cli
