#pragma once

#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "crypto/keyring.h"
#include "net/file_watch.h"

namespace p2p::net {

// Takes over changes of the key file while the loop runs. Make it before the file is read; empty
// where there is no file. A file that cannot be read changes nothing.
class KeyFileWatch {
 public:
  KeyFileWatch(Loop& loop, const std::string& path);
  void set_on_change(std::function<void(const Keyring&)> on_change) {
    on_change_ = std::move(on_change);
  }
  // Reads the file now, without waiting until it is seen to have changed.
  void take_keys();

 private:
  std::string path_;
  std::function<void(const Keyring&)> on_change_;
  std::optional<FileWatch> watch_;
};

}  // namespace p2p::net
