#pragma once

#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "crypto/keyring.h"
#include "net/state/file_watch.h"

namespace p2p::net {

// Takes over changes of the key file while the loop runs. Make it before the file is read; empty
// where there is no file. A file that cannot be read changes nothing: it is reported, and read
// again until it is valid.
class KeyFileWatch {
 public:
  KeyFileWatch(Loop& loop, const std::string& path);
  void set_on_change(std::function<void(const Keyring&)> on_change) {
    on_change_ = std::move(on_change);
  }
  // Called after each read with the reason why the file is unusable, or with an empty string.
  void set_on_problem(std::function<void(const std::string&)> on_problem) {
    on_problem_ = std::move(on_problem);
  }
  // For a caller that read `in_use` before it made the watch: takes over any change since then.
  void catch_up(const Keyring& in_use);
  // Reads the file now, without waiting until it is seen to have changed.
  void take_keys();
  // Empty while the file is usable.
  const std::string& problem() const { return problem_; }

 private:
  void on_unusable(const std::string& problem);

  std::string path_;
  std::function<void(const Keyring&)> on_change_;
  std::function<void(const std::string&)> on_problem_;
  std::string problem_;
  Time remind_at_;
  Timer retry_timer_;
  std::optional<FileWatch> watch_;
};

}  // namespace p2p::net
