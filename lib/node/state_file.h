// StateFile: a file in which a tracker or member keeps a part of its control state. It is replaced
// as a whole, on a thread of its own. A failure is logged and retried, and stops nothing.
#pragma once

#include <filesystem>
#include <functional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "net/disk_thread.h"
#include "net/inbox.h"
#include "net/loop.h"
#include "net/service_health.h"
#include "net/state/saved_state.h"

namespace p2p::node {

inline constexpr std::uint64_t kMaxStateFileBytes = std::uint64_t{4} << 30;
// A caller of save() waits no longer for a slow disk.
inline constexpr Duration kStateWait = std::chrono::seconds(1);

class StateFile {
 public:
  // `encode` is called on the loop, and by the destructor. The folder is made if it is missing.
  StateFile(net::Loop& loop, std::filesystem::path path, std::function<Bytes()> encode);
  // Writes pending changes.
  ~StateFile();

  // See net::SavedState, which may call `decode` later.
  void load(std::function<Status(ByteView)> decode);
  // Renames the file to NAME.SUFFIX. Blocks.
  void set_aside(const std::string& suffix) const;
  // `then` runs once the present state is on disk, the write has failed, or kStateWait is over.
  void save(std::function<void()> then = nullptr);

  // Empty unless the last write has failed, or the file was found corrupt in the last hour.
  std::string problem() const;
  bool is_unreadable() const { return !file_.readable(); }

 private:
  using Callbacks = std::vector<std::function<void()>>;

  std::function<Status()> writer() const;
  void write();
  void on_written(Time began, const Status& written);
  static void run(Callbacks& callbacks);

  net::SavedState file_;
  const std::function<Bytes()> encode_;
  net::ServiceHealth health_;
  Time loaded_at_{};
  bool is_dirty_ = false;
  Time next_write_ = Time::min();  // kNever during a write
  Callbacks waiting_, writing_;
  net::Timer write_timer_, wait_timer_;
  net::Inbox inbox_;
  net::DiskThread thread_;
};

}  // namespace p2p::node
