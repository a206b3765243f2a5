// OpenFiles: open descriptors that can be had again, of whoever reads and writes many files. All of
// a process share one budget: past it the one that was used longest ago is closed, whose ever it
// is.
#pragma once

#include <cstddef>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <unordered_map>

#include "os/mounts.h"
#include "os/rooted.h"

namespace p2p {

// Until somebody sets it. Enough to have the files of a chunk open that several threads are at.
inline constexpr std::size_t kDefaultOpenFiles = 256;
// How many all together may keep open. What is being read or written stays open besides: as many as
// there are threads at it.
void set_open_file_budget(std::size_t descriptors);

class OpenFiles {
 public:
  using Key = std::size_t;

  OpenFiles() = default;
  OpenFiles(const OpenFiles&) = delete;
  // Closes its own.
  ~OpenFiles();

  // All thread-safe. Null: it is not open, or not any more.
  std::shared_ptr<const Fd> find(Key key);
  // Keeps it open under the key, unless another has done so meanwhile; returns that which is kept.
  std::shared_ptr<const Fd> keep(Key key, std::shared_ptr<const Fd> fd);
  void close(Key key);
  // Closes its own, and keeps none from now on. Not while others use it.
  void keep_none();
  // Of all in the process: there are no more descriptors to be had.
  static void close_all();
  // Gives up the descriptors in the process that were not used since the last call. Returns a job
  // for each file system, which closes them and may block.
  static std::map<MountPoint, std::function<void()>> take_idle();

  MountPoint mount;  // of its files; set before the first is kept

  struct Kept {
    OpenFiles* owner;
    Key key;
    std::shared_ptr<const Fd> fd;
    bool was_used = true;
  };

 private:
  friend struct AllOpenFiles;
  bool keeps_ = true;
  std::unordered_map<Key, std::list<Kept>::iterator> own_;  // guarded by the mutex of all
};

}  // namespace p2p
