#include "replica/kept_items.h"

#include <algorithm>
#include <utility>

namespace p2p::replica {

KeptItems::KeptItems(engine::LocalEngine& engine) : engine_(engine) {
  engine.watch_replicas(lifetime_.guard([this](const ContentId& id) {
    const auto item = items_.find(id);
    if (item == items_.end()) return;
    item->second.rehashed = Time::min();
    changed_.insert(id);
  }));
}

std::shared_ptr<void> KeptItems::keep(const ContentId& id, const std::string& owner) {
  const auto item = items_.try_emplace(id).first;
  const auto known = item->second.marks.try_emplace(owner).first;
  if (auto mark = known->second.lock()) return mark;

  const auto release = [this, item, known, in_engine = engine_.keep(id, owner)](void*) {
    item->second.marks.erase(known);
    if (item->second.marks.empty()) items_.erase(item);
  };
  std::shared_ptr<void> mark(this, release);
  known->second = mark;
  return mark;
}

bool KeptItems::is_intact(const ContentId& id) const {
  const auto entry = engine_.report(id);
  return entry && entry->record.is_complete() && !entry->record.is_seeded() &&
         entry->problem_kind == engine::Problem::Kind::kNone;
}

void KeptItems::watch(const ContentId& id) {
  // The item may have been damaged while the rest of its copy was fetched.
  if (!std::exchange(items_.at(id).is_watched, true)) changed_.insert(id);
}

std::set<ContentId> KeptItems::take_damaged() {
  std::set<ContentId> damaged;
  for (const ContentId& id : std::exchange(changed_, {})) {
    const auto item = items_.find(id);
    if (item == items_.end() || is_intact(id)) continue;
    if (std::exchange(item->second.is_watched, false)) damaged.insert(id);
  }
  return damaged;
}

void KeptItems::check_files(double share) {
  checks_due_ += static_cast<double>(items_.size()) * share;
  for (; checks_due_ >= 1 && !items_.empty(); --checks_due_) {
    auto next = items_.upper_bound(last_checked_);
    if (next == items_.end()) next = items_.begin();
    last_checked_ = next->first;
    engine_.check_files(last_checked_);
    changed_.insert(last_checked_);  // so that no loss depends on an event alone
  }
}

void KeptItems::on_rehashed(const ContentId& id, Time began) { items_.at(id).rehashed = began; }

bool KeptItems::was_rehashed_after(const ContentId& id, Time time) const {
  return items_.at(id).rehashed > std::max(time, net::Loop::now() - kMaxRehashAge);
}

}  // namespace p2p::replica
