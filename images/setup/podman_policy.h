// The policy in the registries.conf files of Podman and CRI-O. Only the entry with the longest
// matching prefix applies to an image, and a block stops the registry but not its mirrors.
#pragma once

#include <map>
#include <string>

namespace p2p::images::setup {

class PodmanPolicy {
 public:
  struct Rule {
    std::string file;  // for messages
    bool is_blocked = false;
    bool has_settings = false;  // of any kind, beside the mirror that this program added
  };
  // Replaces an earlier rule with the same prefix, as a later file does.
  void add(const std::string& prefix, const Rule& rule) { rules_[prefix] = rule; }

  // Both return the reason, or an empty string if no policy is in the way.
  std::string forbids_mirror(const std::string& prefix, const std::string& location) const;
  std::string forbids_new_entry(const std::string& registry) const;

 private:
  using Rules = std::map<std::string, Rule>;
  const Rules::value_type* rule_for(const std::string& name) const;

  Rules rules_;
};

}  // namespace p2p::images::setup
