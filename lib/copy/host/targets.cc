#include "copy/host/targets.h"

#include <algorithm>
#include <utility>

namespace p2p::copy {
namespace {

constexpr std::size_t kSourcesAtOnce = 64;

}  // namespace

void CopyTargets::add(FetchJob job) {
  Slot& slot = slots_[job.source.name];
  if (slot.state == Slot::State::kIdle && !slot.next) queue_.push_back(&slot);
  slot.next = std::move(job);
  interrupt(slot);
  start_more();
}

void CopyTargets::start(CopyRoute& route, HostPort seeder) {
  route_ = &route;
  seeder_ = std::move(seeder);
  for (auto& [name, slot] : slots_)
    if (slot.state == Slot::State::kRunning) slot.target->on_source_moved(seeder_);
  start_more();
}

void CopyTargets::on_marker(const Marker& marker) {
  for (CopyTarget& target : targets_) target.on_marker(marker);
}

void CopyTargets::on_kept(const Kept& kept) {
  for (CopyTarget& target : targets_) target.on_kept(kept);
}

void CopyTargets::stop(std::function<void()> done) {
  on_stopped_ = std::move(done);
  for (auto& [name, slot] : slots_) interrupt(slot);
  start_more();
}

void CopyTargets::interrupt(Slot& slot) {
  if (slot.state != Slot::State::kRunning) return;
  slot.state = Slot::State::kStopping;
  if (!slot.target->interrupt()) on_end(slot, interrupted_error("interrupted"));
}

void CopyTargets::on_end(Slot& slot, Result<Done> done) {
  const bool was_interrupted =
      std::exchange(slot.state, Slot::State::kIdle) == Slot::State::kStopping;
  --at_work_;
  if (!done && !was_interrupted) return handlers_.on_failed(done.error());

  if (done) {
    slot.finished_round = done->round;
    slot.has_written |= done->has_written;
    slot.finished_bytes += slot.target->progress().bytes;
    done->bytes_fetched += std::exchange(slot.unreported_bytes, 0);
    handlers_.send(*done);
  } else {
    slot.unreported_bytes += slot.target->bytes_fetched();
  }
  if (slot.next) queue_.push_back(&slot);
  start_more();
}

void CopyTargets::start_more() {
  if (on_stopped_ && at_work_ == 0) on_stopped_();
  if (on_stopped_ || route_ == nullptr) return;

  for (; at_work_ < kSourcesAtOnce && !queue_.empty(); queue_.pop_front()) {
    Slot& slot = *queue_.front();
    FetchJob job = *std::exchange(slot.next, std::nullopt);
    // A revision may cross with the report that its round is done.
    if (job.source.round.number != slot.finished_round) run(slot, std::move(job));
  }
}

void CopyTargets::run(Slot& slot, FetchJob job) {
  if (slot.target != nullptr) slot.target->stop_serving();
  job.source.link.seeders = {seeder_};
  job.has_written = slot.has_written;
  job.agent_limits = route_->agent_limits();
  const auto find_tunnel = [this]() -> Result<HostPort> {
    P2P_SET(seeder_, handlers_.open_tunnel());
    return seeder_;
  };

  ++at_work_;
  slot.state = Slot::State::kRunning;
  slot.target = &targets_.emplace_back(
      loop_, *route_, std::move(job), home_,
      CopyTarget::Handlers{handlers_.send,
                           std::bind_front(&CopyTargets::on_end, this, std::ref(slot)),
                           find_tunnel});
}

Progress CopyTargets::progress() const {
  Progress sum;
  for (const auto& [name, slot] : slots_) {
    const Progress now = slot.state == Slot::State::kIdle ? Progress() : slot.target->progress();
    sum.bytes += slot.finished_bytes + now.bytes;
    sum.received += slot.finished_bytes + now.received;
    sum.total += slot.finished_bytes + now.total;
  }
  return sum;
}

bool CopyTargets::is_any_waiting() const {
  return std::ranges::any_of(slots_, [](const auto& each) {
    return each.second.state == Slot::State::kRunning && each.second.target->is_waiting();
  });
}

}  // namespace p2p::copy
