// Redirects p2p's state and cache folders while it lives, so that a test writes nothing at home.
#pragma once

#include <cstdlib>
#include <map>
#include <optional>
#include <string>

#include "tests/support/temp_folder.h"

namespace p2p::test {

class TempState {
 public:
  TempState() {
    for (const char* name : {"XDG_STATE_HOME", "XDG_CACHE_HOME"}) {
      const char* const value = std::getenv(name);
      earlier_[name] = value != nullptr ? std::optional<std::string>(value) : std::nullopt;
      setenv(name, folder_.path().c_str(), 1);
    }
  }
  ~TempState() {
    for (const auto& [name, value] : earlier_)
      value ? setenv(name.c_str(), value->c_str(), 1) : unsetenv(name.c_str());
  }

 private:
  TempFolder folder_;
  std::map<std::string, std::optional<std::string>> earlier_;
};

}  // namespace p2p::test
