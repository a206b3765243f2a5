#include "storage/files/open_files.h"

#include <mutex>
#include <utility>

namespace p2p {

struct AllOpenFiles {
  using List = std::list<OpenFiles::Kept>;

  // Takes the last ones out until this many are left. They are closed when the list is destroyed,
  // without the mutex: a close may wait for a disk.
  List shrink(std::size_t left) {
    List closed;
    while (recent.size() > left) {
      recent.back().owner->own_.erase(recent.back().key);
      closed.splice(closed.end(), recent, std::prev(recent.end()));
    }
    return closed;
  }

  std::mutex mutex;
  // All guarded by mutex.
  std::size_t budget = kDefaultOpenFiles;
  List recent;  // the most recently used first
};

namespace {

AllOpenFiles& all() {
  static AllOpenFiles* const only = new AllOpenFiles;  // threads may still read when a process ends
  return *only;
}

}  // namespace

void set_open_file_budget(std::size_t descriptors) {
  AllOpenFiles::List closed;
  const std::lock_guard lock(all().mutex);
  all().budget = descriptors;
  closed = all().shrink(descriptors);
}

OpenFiles::~OpenFiles() { keep_none(); }

void OpenFiles::keep_none() {
  keeps_ = false;
  std::list<Kept> closed;
  const std::lock_guard lock(all().mutex);
  for (const auto& [key, kept] : own_) closed.splice(closed.end(), all().recent, kept);
  own_.clear();
}

std::shared_ptr<const Fd> OpenFiles::find(Key key) {
  const std::lock_guard lock(all().mutex);
  const auto found = own_.find(key);
  if (found == own_.end()) return nullptr;
  found->second->was_used = true;
  all().recent.splice(all().recent.begin(), all().recent, found->second);
  return found->second->fd;
}

std::shared_ptr<const Fd> OpenFiles::keep(Key key, std::shared_ptr<const Fd> fd) {
  if (!keeps_) return fd;
  std::list<Kept> closed;
  const std::lock_guard lock(all().mutex);
  if (const auto found = own_.find(key); found != own_.end()) return found->second->fd;
  all().recent.push_front({this, key, fd});
  own_[key] = all().recent.begin();
  closed = all().shrink(all().budget);
  return fd;
}

void OpenFiles::close(Key key) {
  std::list<Kept> closed;
  const std::lock_guard lock(all().mutex);
  const auto found = own_.find(key);
  if (found == own_.end()) return;
  closed.splice(closed.end(), all().recent, found->second);
  own_.erase(found);
}

std::map<MountPoint, std::function<void()>> OpenFiles::take_idle() {
  std::map<MountPoint, std::list<Kept>> idle;
  const std::lock_guard lock(all().mutex);
  for (auto next = all().recent.begin(); next != all().recent.end();) {
    const auto kept = next++;
    if (std::exchange(kept->was_used, false)) continue;
    kept->owner->own_.erase(kept->key);
    std::list<Kept>& of_mount = idle[kept->owner->mount];
    of_mount.splice(of_mount.end(), all().recent, kept);
  }

  std::map<MountPoint, std::function<void()>> jobs;
  for (auto& [where, files] : idle)
    jobs[where] = [own = std::make_shared<std::list<Kept>>(std::move(files))] { own->clear(); };
  return jobs;
}

void OpenFiles::close_all() {
  std::list<Kept> closed;
  const std::lock_guard lock(all().mutex);
  closed = all().shrink(0);
}

}  // namespace p2p
