#include "engine/download/repeat_fill.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/units.h"
#include "net/log.h"

namespace p2p::engine {
namespace {

constexpr std::uint32_t kComposeBatchBytes = 16 * 1024 * 1024;
constexpr std::size_t kMaxComposeThreads = 4;
// When no neighbour has had a source for this long, held chunks are fetched where they are.
constexpr Duration kSourceTimeout = std::chrono::seconds(3);

}  // namespace

std::unique_ptr<RepeatFill> RepeatFill::begin(node::SwarmSession& session,
                                              std::shared_ptr<const net::ContentIo> io,
                                              const Bitfield& have, const Bitfield& wanted,
                                              Checkpointer& disk,
                                              std::function<void(const Error&)> failed) {
  if (io->manifest->entries.size() < 2) return nullptr;
  Bitfield missing = wanted.size() == 0 ? Bitfield(have.size(), true) : wanted;
  missing -= have;
  RepeatCandidates candidates = repeat_candidates(*io->manifest, missing);
  if (candidates.chunks.none()) return nullptr;
  std::unique_ptr<RepeatFill> fill(
      new RepeatFill(session, std::move(io), std::move(missing), disk, std::move(failed)));
  session.fetch_repeats(
      std::move(candidates.chunks), peer::repeats_timeout(candidates.files),
      [self = fill.get(), stop = fill->stop_.get_token()](const RepeatList& list) {
        if (!stop.stop_requested()) self->on_list(list);
      });
  return fill;
}

RepeatFill::RepeatFill(node::SwarmSession& session, std::shared_ptr<const net::ContentIo> io,
                       Bitfield missing, Checkpointer& disk,
                       std::function<void(const Error&)> failed)
    : session_(session),
      io_(std::move(io)),
      missing_(std::move(missing)),
      disk_(disk),
      failed_(std::move(failed)),
      composable_(missing_.size()) {}

void RepeatFill::stop() {
  stop_.request_stop();
  if (plan_) plan_->reuse->let_go();
  io_.reset();
}

void RepeatFill::on_list(const RepeatList& list) {
  const peer::Swarm& swarm = session_.core().swarm();
  const ChunkIndex count = missing_.size();
  RepeatPlan::Chunks chunks{swarm.have(), missing_, Bitfield(count)};
  for (ChunkIndex chunk = 0; chunk < count; ++chunk)
    if (missing_.test(chunk) && !swarm.have().test(chunk) && !swarm.is_requested(chunk))
      chunks.open.set(chunk);
  // A chunk has one set of ranges, and a neighbour accepts only so many in all.
  std::size_t max_ranges = kMaxRanges;
  if (io_->reuse) {
    for (const PartialChunk& older : io_->reuse->partial()) {
      chunks.open.reset(older.chunk);
      max_ranges -= older.missing.size();
    }
  }
  plan_.emplace(*io_->manifest, list, chunks, io_->reader, max_ranges);
  const ReusePlan& reuse = *plan_->reuse;
  net::log_debug(format_bytes(reuse.known_bytes()), " duplicated in other files");
  io_->repeats->set(plan_->reuse);
  dependents_.resize(count);
  Bitfield held = reuse.whole();
  for (ChunkIndex chunk = 0; chunk < count; ++chunk) {
    const std::vector<ChunkIndex>& sources = plan_->sources[chunk];
    sources_left_.push_back(static_cast<std::uint32_t>(sources.size()));
    for (const ChunkIndex source : sources) dependents_[source].push_back(chunk);
    if (!sources.empty())
      held.set(chunk);
    else if (held.test(chunk))
      composable_.set(chunk);
  }
  session_.tell(&peer::Session::hold, std::move(held), reuse.partial());
  serve_readers();
  compose_next();
}

void RepeatFill::on_chunk(ChunkIndex chunk) {
  if (!plan_ || !is_active()) return;
  composable_.reset(chunk);
  for (const ChunkIndex dependent : std::exchange(dependents_[chunk], {})) {
    if (--sources_left_[dependent] > 0 || !is_held(dependent)) continue;
    if (plan_->reuse->whole().test(dependent))
      composable_.set(dependent);
    else
      session_.tell(&peer::Session::release, dependent, peer::ReleaseAs::kPartial);
  }
  compose_next();
}

void RepeatFill::set_reading(std::vector<ChunkIndex> chunks, bool only) {
  reading_ = std::move(chunks);
  only_reading_ = only;
  serve_readers();
  compose_next();
}

void RepeatFill::serve_readers() {
  if (!is_active()) return;
  std::set<ChunkIndex> more_urgent;
  const auto comes_first = [&](ChunkIndex source) {
    return session_.core().swarm().have().test(source) || more_urgent.contains(source);
  };
  std::vector<ChunkIndex> blocked;
  for (const ChunkIndex chunk : reading_) {
    if (is_held(chunk) && !(plan_ && std::ranges::all_of(plan_->sources[chunk], comes_first)))
      blocked.push_back(chunk);
    more_urgent.insert(chunk);
  }
  for (const ChunkIndex chunk : blocked)
    session_.tell(&peer::Session::release, chunk, peer::ReleaseAs::kWhole);
}

void RepeatFill::tick(Time now) {
  if (!is_active()) return;
  serve_readers();
  const peer::Swarm& swarm = session_.core().swarm();
  const bool is_starved =
      plan_ && swarm.hunger() == peer::Hunger::kStarved && swarm.next_nowhere(0).has_value();
  starved_since_ = is_starved ? std::min(starved_since_, now) : kNever;
  if (!is_starved || now - starved_since_ < kSourceTimeout) return;
  for (ChunkIndex chunk = 0; chunk < sources_left_.size(); ++chunk)
    if (sources_left_[chunk] > 0 && is_held(chunk) && swarm.is_at_fetcher(chunk))
      session_.tell(&peer::Session::release, chunk, peer::ReleaseAs::kWhole);
}

void RepeatFill::compose_next() {
  if (is_composing_ || composable_.none() || !is_active()) return;
  const std::size_t most = kComposeBatchBytes / io_->layout.chunk_bytes;
  std::vector<ChunkIndex> batch;
  for (const ChunkIndex chunk : reading_)
    if (batch.size() < most && chunk < composable_.size() && composable_.reset(chunk))
      batch.push_back(chunk);
  for (ChunkIndex chunk = composable_.next_set(0);
       !only_reading_ && chunk < composable_.size() && batch.size() < most;
       chunk = composable_.next_set(chunk + 1)) {
    composable_.reset(chunk);
    batch.push_back(chunk);
  }
  if (batch.empty()) return;
  Bitfield skipped(composable_.size(), true);
  for (const ChunkIndex chunk : batch) skipped.reset(chunk);
  HashJob job{.stop = stop_.get_token()};
  job.threads = static_cast<unsigned>(
      std::clamp<std::size_t>(batch.size() * kMaxComposeThreads / most, 1, kMaxComposeThreads));
  const auto composed = std::make_shared<Result<Bitfield>>(Bitfield());
  is_composing_ = true;
  disk_.run(
      net::Loop::Job::kSearch,
      [io = io_, reuse = plan_->reuse, skipped = std::move(skipped), job, composed] {
        *composed = reuse->compose(*io->manifest, skipped, *io->writer, job);
      },
      [this, batch = std::move(batch), composed] { on_composed(batch, *composed); });
}

void RepeatFill::on_composed(const std::vector<ChunkIndex>& batch,
                             const Result<Bitfield>& composed) {
  if (!composed) return failed_(composed.error());
  for (const ChunkIndex chunk : batch) {
    if (!is_active()) return;
    if (session_.core().swarm().have().test(chunk)) continue;
    if (composed->test(chunk)) composed_bytes_ += io_->layout.length_of(chunk);
    session_.on_chunk_composed(chunk, composed->test(chunk));
  }
  is_composing_ = false;
  compose_next();
}

}  // namespace p2p::engine
