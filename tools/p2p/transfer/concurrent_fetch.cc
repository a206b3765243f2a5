#include "tools/p2p/transfer/concurrent_fetch.h"

#include "absl/strings/str_cat.h"
#include "net/log.h"
#include "net/stepped_loop.h"
#include "origin/caller.h"
#include "os/state_file.h"
#include "storage/download/part_record.h"
#include "storage/download/place.h"
#include "tools/p2p/progress_line.h"

namespace p2p::cli {
namespace {

constexpr Duration kMaxTurnPause = std::chrono::milliseconds(200);

Result<AlreadyFetched> look_up_place(Job job, const NetworkOptions& options) {
  const engine::Target target = *std::exchange(job.request.target, std::nullopt);
  job.request.older = nullptr;
  job.request.pin = false;
  P2P_ASSIGN(const FoundManifest found, fetch_manifest(std::move(job), options));
  return AlreadyFetched{found, intended_place(target.output, *found.manifest)};
}

// The comparison of a dry run. A download is needed only for the files that stay undecided.
Result<bool> has_no_changes(const Job& job, const NetworkOptions& options, bool may_download) {
  const auto changes = [&](bool downloads) -> Result<UpdateCounts> {
    Job preview = job;
    track_objects(preview.request);
    P2P_ASSIGN(const auto plan,
               plan_update(std::move(preview), engine_starter(options), downloads));
    return plan->counts();
  };

  P2P_ASSIGN(UpdateCounts counts, changes(false));
  const bool is_undecided =
      counts.unverified > 0 && counts == UpdateCounts{.unverified = counts.unverified};
  if (is_undecided && may_download) P2P_SET(counts, changes(true));
  return counts == UpdateCounts();
}

// Returns the target if an update with the job's placement would not change it.
Result<std::optional<AlreadyFetched>> compare_result(Job job, const NetworkOptions& options,
                                                     bool may_download) {
  const std::optional<AlreadyFetched> differs;
  engine::Target& target = *job.request.target;
  // --overwrite also removes the files outside a selection, which a comparison skips.
  if ((target.output && !may_exist(*target.output)) ||
      (target.overwrite && !job.request.part.empty()))
    return differs;
  P2P_ASSIGN(AlreadyFetched result, look_up_place(job, options));
  if (!may_exist(result.path)) return differs;

  if (auto* const link = job.request.link())
    link->known_manifest = std::make_shared<const Bytes>(encode_manifest(*result.found.manifest));
  target.placement.updates = true;
  target.placement.deletes |= target.overwrite;
  P2P_ASSIGN(const bool is_equal, has_no_changes(job, options, may_download));
  return is_equal ? std::optional(std::move(result)) : differs;
}

// Whether the path can be a copy of some content, so that it is worth a search for the manifest.
bool may_be_copy(const std::filesystem::path& path) {
  std::error_code ignored;
  return std::filesystem::is_directory(path, ignored) ||
         std::filesystem::is_regular_file(std::filesystem::symlink_status(path, ignored));
}

}  // namespace

Result<bool> await_holder(const FetchTurn& turn, Duration timeout,
                          const std::function<bool()>& is_over) {
  std::int64_t heartbeat = turn.heartbeat();
  Time heard = net::Loop::now();
  for (net::SteppedLoop loop; !is_over();) {
    const Time now = net::Loop::now();
    if (std::exchange(heartbeat, turn.heartbeat()) != turn.heartbeat()) heard = now;
    if (timeout > Duration::zero() && now - heard > timeout + kTurnHeartbeatInterval) return false;
    P2P_TRY(loop.run_until(now + kMaxTurnPause * Secret::random().view()[0] / 256,
                           [] { return false; }));
  }
  return true;
}

std::string variant_of(const engine::UrlSource* url) {
  std::string variant;
  if (url != nullptr && url->sha256) absl::StrAppend(&variant, " ", url->sha256->hex());
  // A header or a login may select other bytes at the same URL.
  if (url != nullptr && url->caller)
    absl::StrAppend(
        &variant, " ", url->caller->endpoint, " ",
        origin::identity_of(*url->caller, {url->caller->login, url->caller->default_login}).hex());
  return variant;
}

std::unique_ptr<FetchTurn> turn_for(const Job& job, const std::string& source_text) {
  const engine::Target& target = *job.request.target;
  const auto* const link = job.request.link();
  const auto* const url = std::get_if<engine::UrlSource>(&job.request.source);
  const std::string source = link != nullptr  ? link->content.hex()
                             : url != nullptr ? url->url
                                              : source_text;
  const std::string variant = absl::StrCat(static_cast<int>(target.placement.restore), " ",
                                           target.placement.allocates, variant_of(url));
  return std::make_unique<FetchTurn>(target.output.value_or("."), source, job.request.part,
                                     variant);
}

Result<std::optional<AlreadyFetched>> wait_for_turn(
    FetchTurn& turn, Job& job, const NetworkOptions& options,
    const std::function<void(const engine::FetchWait&)>& on_wait) {
  const std::optional<AlreadyFetched> must_write;
  Placement& placement = job.request.target->placement;
  const bool needs_free_place = !placement.updates && !job.request.target->overwrite;
  std::optional<FetchTurn::Placed> placed;
  const auto is_over = [&] {
    if (const auto result = needs_free_place ? turn.listen() : std::nullopt) placed = result;
    return (placed && placed->has_same_selection) || turn.try_take();
  };
  bool is_ready = is_over();
  if (is_ready && !placed) return must_write;
  on_wait({"waiting for another process that fetches the same source to the same place"});
  for (;; is_ready = false) {
    if (!is_ready) P2P_SET(is_ready, await_holder(turn, job.request.timeout, is_over));
    if (!is_ready) {
      net::log_warn("the other process makes no progress; continuing without it");
      turn.release();
      return must_write;
    }
    if (!placed) break;
    P2P_ASSIGN(AlreadyFetched result, look_up_place(job, options));
    const bool is_there = placed->is_at(result.path);
    if (is_there && placed->has_same_selection) return std::optional(std::move(result));
    if (is_there) {
      // The record of a link's part lets any fetch add to it.
      if (!PartRecord::find(result.path)) placement.updates = placement.only_adds = true;
      return must_write;
    }
    if (!std::exchange(placed, std::nullopt)->has_same_selection) break;
  }
  if (placement.updates) return must_write;
  // The holder may have been killed after its last write.
  const auto compared = compare_result(job, options, job.agent.has_value());
  return compared || compared.error().code == ErrorCode::kInterrupted ? compared : must_write;
}

Result<AlreadyFetched> find_equal_target(Job job, const NetworkOptions& options,
                                         const Error& refusal) {
  engine::Target& target = *job.request.target;
  if (refusal.code != ErrorCode::kExists || refusal.cause == Cause::kInUse ||
      target.placement.updates || target.overwrite || !may_be_copy(target.output.value_or(".")))
    return refusal;

  ProgressLine line;
  line.draw("comparing the existing target with the content");
  // A file that the content lacks is a difference too.
  target.placement.deletes = target.placement.is_exact = target.placement.allows_empty = true;
  // The hashes of a link decide without a download, unless a chunk reaches beyond the selection.
  const bool may_download = job.is_blob || !job.request.part.empty();
  const auto compared = compare_result(std::move(job), options, may_download);
  // A fetch into a recorded part has read its files already, and found a difference.
  if (compared && *compared && !PartRecord::find((*compared)->path)) return **compared;
  if (compared || compared.error().code == ErrorCode::kExists) return refusal;

  if (compared.error().code == ErrorCode::kInterrupted) return compared.error();
  return refusal.reworded(
      refusal.message, ". It could not be compared with the content: ", compared.error().message);
}

}  // namespace p2p::cli
