#include "net/state/key_file_watch.h"

#include <filesystem>

#include "net/log.h"
#include "net/service_health.h"
#include "os/key_file.h"

namespace p2p::net {
namespace {

// A pipe gives its keys only once, and opening it again may block.
bool can_read_again(const std::string& path) {
  std::error_code ignored;
  return !path.empty() && !std::filesystem::is_fifo(path, ignored);
}

}  // namespace

KeyFileWatch::KeyFileWatch(Loop& loop, const std::string& path)
    : path_(path), retry_timer_(loop, [this] { take_keys(); }) {
  if (!path.empty()) watch_.emplace(loop, path, [this] { take_keys(); });
}

void KeyFileWatch::catch_up(const Keyring& in_use) {
  if (!can_read_again(path_)) return;
  const Result<Keyring> keys = read_cluster_keys(path_);
  if (!keys || keys->secrets() != in_use.secrets()) take_keys();
}

// The cause may pass without a change of the file, as a lack of descriptors does.
void KeyFileWatch::on_unusable(const std::string& problem) {
  const Time now = Loop::now();
  retry_timer_.arm(now + kFileWatchPeriod);
  if (std::exchange(problem_, problem) == problem && now < remind_at_) return;
  remind_at_ = now + ServiceHealth::kReminderInterval;
  log_warn("cannot reload the cluster keys, keeping the current ones: " + problem);
}

void KeyFileWatch::take_keys() {
  if (!on_change_ || !can_read_again(path_)) return;
  const Result<Keyring> keys = read_cluster_keys(path_);
  if (on_problem_) on_problem_(keys ? "" : keys.error().message);
  if (!keys) return on_unusable(keys.error().message);
  problem_.clear();
  retry_timer_.arm(kNever);
  on_change_(*keys);
  std::string names;
  for (std::size_t i = 0; i < keys->size(); ++i) names += " " + hint_text(keys->hint(i));
  log_info("reloaded the cluster keys:" + names);
}

}  // namespace p2p::net
