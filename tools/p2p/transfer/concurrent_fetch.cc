#include "tools/p2p/transfer/concurrent_fetch.h"

#include "absl/strings/str_cat.h"
#include "net/log.h"
#include "net/stepped_loop.h"
#include "origin/caller.h"
#include "os/state_file.h"
#include "storage/download/part_record.h"
#include "storage/download/place.h"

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

// Returns the target if it equals what the job would put there.
Result<std::optional<AlreadyFetched>> compare_result(Job job, const NetworkOptions& options) {
  engine::Target& target = *job.request.target;
  // --overwrite also removes the files outside a selection, which a comparison skips.
  if ((target.output && !may_exist(*target.output)) ||
      (target.overwrite && !job.request.part.empty()))
    return std::optional<AlreadyFetched>();
  P2P_ASSIGN(AlreadyFetched result, look_up_place(job, options));
  if (!may_exist(result.path)) return std::optional<AlreadyFetched>();
  target.placement.updates = true;
  target.placement.deletes = target.overwrite;
  track_objects(job.request);
  P2P_ASSIGN(const auto plan, plan_update(job, engine_starter(options), job.agent.has_value()));
  const bool is_equal = plan->root() && plan->lines().empty() && plan->notes().empty();
  return is_equal ? std::optional(std::move(result)) : std::nullopt;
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
    if (is_there && placed->lacks_objects)
      return corrupt_error(
          "the other process has not found all listed objects; run the command again with "
          "--update");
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
  const auto compared = compare_result(job, options);
  return compared || compared.error().code == ErrorCode::kInterrupted ? compared : must_write;
}

}  // namespace p2p::cli
