#include "engine/sync/sync_ledger.h"

#include <algorithm>
#include <utility>

namespace p2p::engine {

bool SyncLedger::Object::differs_from(const std::optional<Version>& earlier) const {
  if (!now || stage == Stage::kMissing) return earlier.has_value();
  return earlier ? earlier->tag != now->tag : now->bytes > 0;
}

// ---- events ----

void SyncLedger::on_changed(std::set<std::string> paths) {
  ++failed_attempts_;
  unnamed_failures_ += paths.empty();
  for (const std::string& path : paths) ++failures_[path];

  stale_ = std::move(paths);
  has_missed_objects_ = std::ranges::count(objects_, Stage::kMissing, &Object::stage) > 0;
  objects_ = std::vector<Object>();
  is_listed_ = false;
}

void SyncLedger::on_listed(std::vector<Object> objects, std::uint64_t chunk_bytes, Skips skips) {
  is_listed_ = true;
  objects_ = std::move(objects);
  unusable_.clear();
  chunk_bytes_ = chunk_bytes;
  skips_ = skips;
  server_ = Server::kUnprobed;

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
    one.stage = may_skip(one) ? Stage::kMissing : Stage::kLeftToDownload;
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

// An object is skipped only after it has failed an attempt, since the listing that follows has
// whatever has replaced it.
bool SyncLedger::may_skip(const Object& object) const {
  if (skips_ == Skips::kNone) return false;
  if (skips_ == Skips::kChanged) return object.differs_from(object.last);
  if (failed_attempts_ >= kMaxObjectAttempts || unnamed_failures_ > 0) return true;

  // The failure of an earlier version does not count, unless no attempt is left.
  const bool is_other_version = object.last && object.differs_from(object.last);
  return is_other_version ? is_last_chance(object) : failures_of(object.path) > 0;
}

// The first listing lacks this version, and no attempt has failed for it.
bool SyncLedger::is_short_lived(const Object& object) const {
  const bool is_new = !object.first || object.first->tag != object.now->tag;
  return is_new && failures_of(object.path) == 0;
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
    const bool is_decisive = skips_ == Skips::kNone || may_skip(objects_[i]);
    read.pauses_first |= is_decisive && !has_missed_objects_;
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
  std::vector<std::string> missing, lasting;
  std::vector<std::size_t> others;
  std::uint64_t missing_bytes = 0, other_bytes = 0;
  for (std::size_t i = 0; i < objects_.size(); ++i) {
    const Object& object = objects_[i];
    if (object.stage == Stage::kMissing) {
      missing.push_back(object.path);
      missing_bytes += object.now->bytes;
      if (!is_short_lived(object)) lasting.push_back(object.path);
    } else if (object.now && object.now->bytes > 0) {
      others.push_back(i);
      other_bytes += object.now->bytes;
    }
  }
  if (missing.empty()) return Commit();

  // A server that finds none of its objects says nothing about any of them.
  if (server_ == Server::kFindsNothing) return Fail{Fail::Reason::kReadFailed, missing};
  if (server_ == Server::kUnprobed) {
    Probe probe;
    for (std::size_t i = 0; i < others.size(); i += 1 + others.size() / kMaxServerProbes)
      probe.objects.push_back(others[i]);
    return probe;
  }

  // Each listing has had other short-lived objects, so the next run would have them too. They must
  // not block --delete for ever, unless they are large enough to have replaced much of the data.
  if (lasting.empty()) {
    const bool are_small = missing_bytes < other_bytes * kMaxSkippedPercent / 100;
    return are_small && failed_attempts_ >= kMaxObjectAttempts ? Commit() : Commit{missing};
  }

  const std::size_t most =
      std::max(kMaxSkippedObjects, (lasting.size() + others.size()) * kMaxSkippedPercent / 100);
  if (lasting.size() > most || missing_bytes > other_bytes)
    return Fail{Fail::Reason::kTooManyMissing, lasting};
  return Commit{missing};
}

}  // namespace p2p::engine
