#include "images/registry_list.h"

#include <algorithm>

namespace p2p::images {

RegistryList::RegistryList(const std::vector<RegistryAddress>& addresses,
                           std::shared_ptr<origin::Client> client)
    : client_(std::move(client)) {
  for (const RegistryAddress& address : addresses)
    if (address.is_import())
      has_imports_ = true;
    else if (is_registry_pattern(address.name))
      patterns_.push_back(address.name);
    else
      named_[address.name] = std::make_shared<Registry>(address, client_);
}

bool RegistryList::Match::is_forgotten(Time now) const {
  return now - last_used > kUnprovenRegistryTime && registry.use_count() == 1 &&
         !registry->has_served();
}

std::shared_ptr<Registry> RegistryList::find(const std::string& name, Time now) {
  if (const auto found = named_.find(name); found != named_.end()) return found->second;
  if (std::ranges::none_of(patterns_, std::bind_front(matches_pattern, name))) return nullptr;

  // A registry waits for its threads when it is destroyed, so that happens after the unlock.
  std::map<std::string, Match> forgotten;
  const std::lock_guard lock(mutex_);
  if (!matches_.contains(name)) {
    for (auto next = matches_.begin(); next != matches_.end();)
      if (const auto each = next++; each->second.is_forgotten(now))
        forgotten.insert(matches_.extract(each));
    if (matches_.size() == kMaxMatchedRegistries) return nullptr;
    const RegistryAddress address{.name = name, .url = "https://" + name, .is_from_pattern = true};
    matches_[name].registry = std::make_shared<Registry>(address, client_);
  }

  Match& match = matches_.at(name);
  match.last_used = now;
  return match.registry;
}

std::vector<std::shared_ptr<Registry>> RegistryList::all(Time now) const {
  const std::lock_guard lock(mutex_);
  std::vector<std::shared_ptr<Registry>> registries;
  registries.reserve(named_.size() + matches_.size());
  for (const auto& [name, registry] : named_) registries.push_back(registry);
  for (const auto& [name, match] : matches_)
    if (!match.is_forgotten(now)) registries.push_back(match.registry);
  return registries;
}

}  // namespace p2p::images
