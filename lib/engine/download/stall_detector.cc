#include "engine/download/stall_detector.h"

#include <algorithm>

#include "base/counted.h"
#include "base/units.h"
#include "peer/origin_fallback.h"
#include "peer/session.h"

namespace p2p::engine {
namespace {

// Waits shorter than this are not shown.
constexpr Duration kSilentWait = std::chrono::seconds(1);
// A request with a shorter timeout wants a quick result, and does not wait for dials to dead hosts.
constexpr Duration kMinTimeoutForAllHolders = std::chrono::seconds(10);

}  // namespace

StallDetector::StallDetector(Duration stall_timeout, Time now)
    : stall_timeout_(stall_timeout),
      started_(now),
      now_(now),
      transfer_started_(now),
      last_hopeful_(now),
      last_progress_(now),
      last_data_(now) {}

void StallDetector::observe(Observation seen, Time now) {
  const bool needs_source = seen.phase == Phase::kManifest || seen.phase == Phase::kTransfer;
  const bool starts_transfer = seen_.phase < Phase::kTransfer && seen.phase >= Phase::kTransfer;
  if (starts_transfer) transfer_started_ = last_hopeful_ = now;
  if (seen.verified_chunks > seen_.verified_chunks) last_data_ = now;

  const bool expects_data = needs_source && !seen.awaits_quota;
  const bool starts_new_wait = starts_transfer || (seen.origin_failure && !seen_.origin_failure);
  const bool has_progressed = seen.received_bytes - bytes_at_progress_ >= kMinProgressBytes;
  if (!expects_data || starts_new_wait || has_progressed) {
    last_progress_ = now;
    bytes_at_progress_ = seen.received_bytes;
  } else if (seen.is_queued) {
    last_progress_ += (now - now_) - (now - now_) / peer::kDeferredStallFactor;
  }
  const Duration silence = now - last_progress_;
  const bool has_stalled =
      silence >= stall_timeout_ || (seen.origin_failure && silence >= kFailedOriginStall);
  is_hopeful_ = !needs_source || seen.has_live_source || (seen.has_source && !has_stalled);
  // Evidence expires while this process is paused, and the next may be waiting in a socket.
  if (is_hopeful_ || seen_.has_live_source) last_hopeful_ = now;
  if (seen.has_source && seen.verified_chunks > verified_at_corruption_) corruption_.clear();
  if (seen.is_refused) first_refusal_ = std::min(first_refusal_, now);
  seen_ = std::move(seen);
  now_ = now;
}

void StallDetector::on_corrupt(std::string what, std::uint32_t verified_chunks) {
  corruption_ = std::move(what);
  verified_at_corruption_ = verified_chunks;
}

std::optional<Error> StallDetector::verdict(Duration timeout, Time since, bool is_resumable) const {
  if (is_hopeful_ || seen_.awaits_origin) return std::nullopt;
  const Duration waited = now_ - std::max(last_hopeful_, since);
  const bool has_expired = timeout > Duration::zero() && waited >= timeout;
  if (seen_.origin_failure) {
    // An origin that is busy or down may recover, and is tried again meanwhile.
    const bool may_recover =
        seen_.origin_failure->code == ErrorCode::kUnreachable &&
        (timeout == Duration::zero() || now_ - std::max(last_data_, since) < timeout);
    if (may_recover) return std::nullopt;
    // Waiting for peers does not help with a version that none has offered.
    const bool is_final = seen_.origin_failure->cause == Cause::kSourceChanged && seen_.peers == 0;
    if (is_final || waited >= kRefusedTimeout || (has_expired && seen_.reads_origin))
      return seen_.origin_failure;
  }
  if (first_refusal_ != kNever && !search_.has_met_peer &&
      (search_.have_all_failed || now_ - first_refusal_ >= kRefusedTimeout))
    return refused_error("access denied: ", search_.outcome(), search_.key_advice());
  if (!corruption_.empty() && (has_expired || waited >= kCorruptTimeout))
    return corrupt_error(
        "the content cannot be completed: ", corruption_,
        ", and no other peer has the missing data. ",
        is_resumable
            ? "Verified data is kept; run the same command again when an intact copy is seeded"
            : "Seed an intact copy, and try again");
  if (!has_expired || (seen_.has_untried_source && timeout >= kMinTimeoutForAllHolders))
    return std::nullopt;
  if (seen_.reads_origin)
    return unreachable_error(Cause::kTimeout, "the origin has stalled for ",
                             format_duration(now_ - last_progress_),
                             seen_.last_error.empty() ? "" : "; last error: ", seen_.last_error);
  const std::string why =
      source_change_.empty()
          ? absl::StrCat(
                search_.outcome(), ". ", search_.advice(),
                is_resumable ? " Verified data is kept; run the same command again to resume." : "")
          : source_change_ + ". Seed them again, and fetch by the new link.";
  return unreachable_error(Cause::kTimeout, "timed out after ", format_duration(timeout),
                           " (--stall-timeout) waiting for a peer with the missing data: ", why);
}

std::optional<Error> StallDetector::read_verdict(bool is_offered, Duration timeout,
                                                 Time& since) const {
  if (seen_.awaits_origin || seen_.has_live_source || (is_hopeful_ && is_offered)) {
    since = now_;
    return std::nullopt;
  }
  if (auto why = verdict(timeout, since, false)) return why;
  if (timeout == Duration::zero() || now_ - since < timeout) return std::nullopt;
  return unreachable_error(Cause::kTimeout, "timed out after ", format_duration(timeout),
                           " waiting for a peer with the data being read");
}

std::optional<FetchWait> StallDetector::waiting(Duration timeout, Time since) const {
  using Wait = FetchWait;
  if (now_ - started_ < kSilentWait || seen_.phase == Phase::kCopying) return std::nullopt;
  if (seen_.phase == Phase::kFinishing) return Wait{"download complete; syncing to disk"};
  if (seen_.phase == Phase::kAccessCheck) return Wait{"checking access to the objects"};
  if (seen_.phase == Phase::kOpening) return Wait{"checking the data already on disk"};
  const bool has_manifest = seen_.phase != Phase::kManifest;
  if (is_hopeful_) {
    if (now_ - transfer_started_ < kSilentWait) return std::nullopt;
    if (seen_.has_live_source && !seen_.is_queued && (has_manifest || !seen_.has_source))
      return Wait{"waiting for its turn", "the source is sending to other hosts"};
    if (!has_manifest) return Wait{"fetching the manifest from " + counted(seen_.peers, "peer")};
    if (seen_.awaits_quota) return Wait{"waiting for the next window of the server's rate limit"};
    if (seen_.is_queued) return Wait{"queued behind other downloads on this host"};
    return Wait{counted(seen_.peers, "peer") + " connected, but no data is arriving"};
  }
  if (seen_.origin_failure) return Wait{"the origin failed; looking for peers", search_.text()};
  Wait wait{has_manifest ? "no peer has the missing data" : "looking for peers", search_.text()};
  if (timeout > Duration::zero())
    wait.gives_up_in =
        std::max(Duration::zero(), timeout - (now_ - std::max(last_hopeful_, since)));
  return wait;
}

StallDetector::Observation observe_session(const peer::Session& session, Phase phase, Time now) {
  return {.phase = phase,
          .received_bytes = session.received_bytes() + session.manifest_bytes(),
          .verified_chunks = session.running() ? session.swarm().have().count() : 0,
          .peers = session.neighbours(),
          .has_source = session.has_useful_neighbour(),
          .is_queued = session.running() && session.swarm().is_deferred(),
          .has_live_source = session.has_live_source(now),
          .has_untried_source =
              session.hunger() == peer::Hunger::kStarved && session.has_untried_source()};
}

}  // namespace p2p::engine
