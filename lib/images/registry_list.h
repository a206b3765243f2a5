// RegistryList: the registries that an agent may contact, by name or by pattern. Thread-safe.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <vector>

#include "images/registry.h"

namespace p2p::images {

// For all patterns together. Further names count as not listed.
inline constexpr std::size_t kMaxMatchedRegistries = 256;
// A match that has never served an image may be a typo, which must not raise an alert for ever. It
// is forgotten after this long without a request.
inline constexpr Duration kUnprovenRegistryTime = std::chrono::minutes(1);

class RegistryList {
 public:
  RegistryList(const std::vector<RegistryAddress>& addresses,
               std::shared_ptr<origin::Client> client);

  // Null if it is not listed, and for imports. A name counts before a pattern.
  std::shared_ptr<Registry> find(const std::string& name, Time now);
  std::vector<std::shared_ptr<Registry>> all(Time now) const;
  bool has_imports() const { return has_imports_; }

 private:
  struct Match {
    std::shared_ptr<Registry> registry;
    Time last_used;
    bool is_forgotten(Time now) const;
  };

  const std::shared_ptr<origin::Client> client_;
  std::map<std::string, std::shared_ptr<Registry>> named_;
  std::vector<std::string> patterns_;
  bool has_imports_ = false;

  mutable std::mutex mutex_;
  std::map<std::string, Match> matches_;  // guarded by mutex_
};

}  // namespace p2p::images
