#include "net/key_file_watch.h"

#include "net/log.h"
#include "os/key_file.h"

namespace p2p::net {

KeyFileWatch::KeyFileWatch(Loop& loop, const std::string& path) : path_(path) {
  if (!path.empty()) watch_.emplace(loop, path, [this] { take_keys(); });
}

void KeyFileWatch::take_keys() {
  if (!on_change_ || path_.empty()) return;
  const Result<Keyring> keys = read_cluster_keys(path_);
  if (!keys) return log_warn("the cluster keys stay as they were: " + keys.error().message);
  on_change_(*keys);
  std::string names;
  for (std::size_t i = 0; i < keys->size(); ++i) names += " " + hint_text(keys->hint(i));
  log_info("the cluster keys are now" + names);
}

}  // namespace p2p::net
