#include "engine/url/sync/sync_ledger.h"

#include <algorithm>
#include <utility>

namespace p2p::engine {

bool SyncLedger::Object::differs_from(const std::optional<Version>& earlier) const {
  if (!now || stage == Stage::kVanished) return earlier.has_value();
  return earlier ? earlier->tag != now->tag : now->bytes > 0;
}

// ---- events ----

void SyncLedger::on_changed(std::set<std::string> paths) {
  ++failed_attempts_;
  unnamed_failures_ += paths.empty();
  for (const std::string& path : paths) ++failures_[path];

  stale_ = std::move(paths);
  had_vanished_objects_ = std::ranges::count(objects_, Stage::kVanished, &Object::stage) > 0;
  objects_ = std::vector<Object>();
  is_listed_ = false;
}

void SyncLedger::on_listed(std::vector<Object> objects, std::uint64_t chunk_bytes) {
  is_listed_ = true;
  objects_ = std::move(objects);
  unusable_.clear();
  chunk_bytes_ = chunk_bytes;
  is_confirmed_ = false;

  for (Object& object : objects_) {
    if (!object.now || !object.last || stale_.contains(object.path)) spooled_.erase(object.path);
    if (!spooled_.contains(object.path)) continue;
    object.stage = Stage::kSpooled;
    object.now = object.last;
  }
}

void SyncLedger::on_read(std::size_t object, Version version) {
  objects_[object].stage = Stage::kSpooled;
  objects_[object].now = version;
  spooled_.insert(objects_[object].path);
}

void SyncLedger::on_unread(std::size_t object, ReadFailure why) {
  Object& one = objects_[object];
  if (why == ReadFailure::kUnusable) unusable_.insert(one.path);

  if (why != ReadFailure::kNotFound)
    one.stage = Stage::kLeftToDownload;
  else if (one.stage == Stage::kListed)
    one.stage = Stage::kNotFoundOnce;
  else
    one.stage = is_404_final(one) ? Stage::kMissing : Stage::kLeftToDownload;
}

void SyncLedger::on_confirmed(const std::set<std::string>& listed) {
  is_confirmed_ = true;
  for (Object& object : objects_)
    if (object.stage == Stage::kMissing && !listed.contains(object.path))
      object.stage = Stage::kVanished;
}

// ---- questions about one object ----

unsigned SyncLedger::failures_of(const std::string& path) const {
  const auto found = failures_.find(path);
  return found != failures_.end() ? found->second : 0;
}

bool SyncLedger::has_changed(const Object& object) const {
  return stale_.contains(object.path) || object.differs_from(object.last);
}

bool SyncLedger::is_last_chance(const Object& object) const {
  return std::max(failures_of(object.path), unnamed_failures_) + 1 >= kMaxObjectAttempts;
}

// An object is given up only after it has failed an attempt, since the listing that follows has
// whatever has replaced it.
bool SyncLedger::is_404_final(const Object& object) const {
  if (failed_attempts_ >= kMaxObjectAttempts) return true;
  if (!object.last) return failures_of(object.path) > 0;

  // The failure of an earlier version does not count, unless no attempt is left.
  if (object.differs_from(object.last)) return is_last_chance(object);
  return failures_of(object.path) > 0 || unnamed_failures_ > 0;
}

// ---- actions ----

SyncLedger::Action SyncLedger::next() const {
  if (!is_listed_) return after_failure();
  if (Read again = second_reads(); !again.objects.empty()) return again;
  if (Read read = first_reads(); !read.objects.empty()) return read;
  return after_reads();
}

SyncLedger::Action SyncLedger::after_failure() const {
  Fail changing{Fail::Reason::kKeepsChanging, {}};
  for (const std::string& path : stale_) {
    if (failures_of(path) < kMaxObjectAttempts) continue;
    // The spool would have coped with a producer, so its failure is the reason.
    if (unusable_.contains(path)) return Fail{Fail::Reason::kReadFailed, {path}};
    if (spooled_.contains(path)) return Fail{Fail::Reason::kNeverVerified, {path}};
    changing.names.push_back(path);
  }

  if (changing.names.empty() && unnamed_failures_ < kMaxObjectAttempts) return ListAgain();
  return changing;
}

SyncLedger::Read SyncLedger::second_reads() const {
  Read read;
  for (std::size_t i = 0; i < objects_.size(); ++i) {
    if (objects_[i].stage != Stage::kNotFoundOnce) continue;
    read.objects.push_back(i);
    read.pauses_first |= is_404_final(objects_[i]) && !had_vanished_objects_;
  }
  return read;
}

// A change spoils the chunks at both ends of its object, and moves the borders of all others. So
// the download would need parts of its small neighbours again, and these may change too by then.
SyncLedger::Read SyncLedger::first_reads() const {
  const std::uint64_t reach = 2 * chunk_bytes_;
  std::set<std::size_t> due;
  for (const bool is_forward : {true, false}) {
    std::uint64_t distance = reach;  // to the nearest change in this direction
    for (std::size_t step = 0; step < objects_.size(); ++step) {
      const std::size_t i = is_forward ? step : objects_.size() - 1 - step;
      const Object& object = objects_[i];
      const std::uint64_t bytes = object.now && object.was_needed ? object.now->bytes : 0;

      const bool is_changed = has_changed(object);
      const bool is_neighbour = distance < reach && bytes > 0 && bytes <= chunk_bytes_;
      const bool is_unread = object.now && object.stage == Stage::kListed;
      if (is_unread && (is_changed || is_neighbour)) due.insert(i);
      distance = is_changed ? 0 : distance + bytes;
    }
  }

  // The spool may run out of space.
  Read read{{due.begin(), due.end()}};
  std::ranges::sort(read.objects, {}, [&](std::size_t i) {
    return std::pair(!has_changed(objects_[i]), objects_[i].now->bytes);
  });
  return read;
}

SyncLedger::Action SyncLedger::after_reads() const {
  Fail missing{Fail::Reason::kMissing, {}}, vanished{Fail::Reason::kTooManyVanished, {}};
  std::uint64_t vanished_bytes = 0, listed_bytes = 0;
  for (const Object& object : objects_) {
    if (object.now) listed_bytes += object.now->bytes;
    if (object.stage == Stage::kMissing) {
      missing.names.push_back(object.path);
    } else if (object.stage == Stage::kVanished) {
      vanished.names.push_back(object.path);
      vanished_bytes += object.now->bytes;
    }
  }
  if (!missing.names.empty()) return is_confirmed_ ? Action(missing) : Action(Confirm());

  // Each listing may have other short-lived objects, so the next run would have them too. They must
  // not fail every sync, unless they are large enough to have been much of the data.
  if (vanished_bytes * 100 > listed_bytes * kMaxVanishedPercent) return vanished;
  return Commit();
}

}  // namespace p2p::engine
