// What the files of the runtimes have in common, for runtime_setup.cc and those beside it.
#pragma once

#include <algorithm>
#include <cstddef>
#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "images/name.h"
#include "images/setup/runtime_files.h"
#include "images/setup/runtime_setup.h"
#include "images/setup/runtime_toml.h"

namespace p2p::images::setup {

// Stands above a line that took the place of another, whose text follows here.
inline constexpr std::string_view kReplacedMark = "# `p2p images setup` replaced: ";

// k3s and RKE2 run a containerd of their own, and generate its configuration at each start.
inline constexpr const char* kK3sConfig = "/var/lib/rancher/k3s/agent/etc/containerd/config.toml";
inline constexpr const char* kRke2Config = "/var/lib/rancher/rke2/agent/etc/containerd/config.toml";

inline constexpr const char* kProgramFolders[] = {"/usr/bin/", "/usr/local/bin/", "/usr/sbin/",
                                                  "/usr/local/sbin/"};

Result<RuntimeNotes> set_up_containerd(RuntimeFiles& files, const MirrorSetup& setup);
Result<RuntimeNotes> take_out_of_containerd(RuntimeFiles& files, const MirrorSetup& setup);
// What containerd says of itself in config.toml, for runtime_status().
struct ContainerdFacts {
  std::vector<std::filesystem::path> files;         // that it reads when it starts
  std::vector<std::filesystem::path> edited_files;  // those with a change of this program
  std::vector<std::string> credentials;             // registries whose credentials stand in them
  bool reads_images = false;                        // its CRI plugin is not disabled
};
Result<ContainerdFacts> containerd_facts(RuntimeFiles& files, const MirrorSetup& setup);

Result<RuntimeNotes> set_up_podman(RuntimeFiles& files, const MirrorSetup& setup);
Result<RuntimeNotes> take_out_of_podman(RuntimeFiles& files, const MirrorSetup& setup);

inline constexpr const char* kDockerConfig = "/etc/docker/daemon.json";
inline constexpr const char* kDockerHostsRoot = "/etc/docker/certs.d";
Result<RuntimeNotes> set_up_docker(RuntimeFiles& files, const MirrorSetup& setup);
Result<RuntimeNotes> take_out_of_docker(RuntimeFiles& files, const MirrorSetup& setup);

// Whether the host's dockerd knows the capability "referrers" of hosts.toml.
enum class ReferrersSupport { kYes, kNo, kUnknown };
ReferrersSupport referrers_support_of_docker(const RuntimeFiles& files);

// Describes an entry of insecure-registries that may apply to the registry, or to any if that is
// empty. Returns an empty string if there is none.
Result<std::string> insecure_setting_of(RuntimeFiles& files, const std::string& registry);

// The hosts.toml files that containerd reads at each pull, and Docker from version 29 on.
inline constexpr const char* kHostsFile = "hosts.toml";
// The folder that counts for a registry: the first that exists in `roots`, in the order in which
// containerd looks; empty: there is none. One that has only the mirror gives way to a later one.
std::filesystem::path hosts_folder_of(RuntimeFiles& files,
                                      const std::vector<std::filesystem::path>& roots,
                                      const std::string& registry);
// Puts the mirror before the other hosts in the folder of each registry, which is made in the first
// root if there is none. Where it would bypass a policy it is taken out instead, and noted.
Status set_up_hosts(RuntimeFiles& files, const std::vector<std::filesystem::path>& roots,
                    const MirrorSetup& setup, RuntimeNotes& notes);
// Whether the folder lists a host that this program did not add.
Result<bool> has_other_hosts(RuntimeFiles& files, const std::filesystem::path& folder);
// The URLs of the hosts that this program has added in the folders of a root.
Result<std::vector<std::string>> mirrors_in_hosts(RuntimeFiles& files,
                                                  const std::filesystem::path& root);
Status take_out_of_folder(RuntimeFiles& files, const std::filesystem::path& folder);
// Of all folders of a root.
Status take_out_of_hosts(RuntimeFiles& files, const std::filesystem::path& root);

// Both describe a setting of a hosts.toml, or return an empty string if there is none.

// A setting that the mirror would bypass for this registry.
Result<std::string> restriction_in(RuntimeFiles& files, const std::filesystem::path& folder,
                                   const std::string& registry, const MirrorSetup& setup);
// A setting that turns TLS or its verification off, other than for the mirror. Without config_path,
// older versions read no folder of the root, so setting that would enable it.
Result<std::string> tls_exception_in(RuntimeFiles& files, const std::filesystem::path& root,
                                     const MirrorSetup& setup);

// For a list that has our mirror first, and cannot leave tags to the next one, unlike hosts.toml.
void note_bypassed_cache(const nlohmann::json& mirrors, const std::string& registry,
                         const std::string& file, const MirrorSetup& setup, RuntimeNotes& notes);

inline bool matches_any_pattern(const std::string& registry, const MirrorSetup& setup) {
  return std::ranges::any_of(setup.patterns, [&](const std::string& pattern) {
    return matches_pattern(registry, pattern);
  });
}

inline void note_skipped(RuntimeNotes& notes, const std::string& images, const std::string& why) {
  notes.skipped.push_back("images of " + images + " do not use the mirror: " + why);
}

// An empty text where the file is missing.
Result<TomlText> read_toml(RuntimeFiles& files, const std::filesystem::path& path);
// Puts `text` in the place of `before`, if it means `expected`. Else the error names the line that
// is in the way, and what the person has to add.
Status replace_toml(RuntimeFiles& files, const std::filesystem::path& path, const TomlText& before,
                    const std::string& text, const nlohmann::json& expected, std::size_t line,
                    const std::string& by_hand);

}  // namespace p2p::images::setup
