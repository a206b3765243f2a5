// Sets up the container runtimes of a host to ask the registry mirror of its p2p agent first. Each
// goes on by the registry itself where the mirror does not answer or does not have an image.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "images/setup/runtime_files.h"

namespace p2p::images::setup {

enum class Runtime { kContainerd, kPodman, kDocker };

// As people know it: "Podman and CRI-O" read the same files.
std::string_view name_of(Runtime runtime);

struct FoundRuntime {
  Runtime runtime;
  std::string trace;  // the path that shows that it is there
};
// Those whose program, socket or configuration folder is beneath the root.
std::vector<FoundRuntime> find_runtimes(const std::filesystem::path& root);

struct MirrorSetup {
  std::string mirror;                            // ADDR:PORT, which speaks plain HTTP
  std::vector<std::string> registries;           // as image names have them: docker.io, HOST:5000
  std::map<std::string, std::string> urls = {};  // of those that were given as HOST=URL
  bool prunes = false;  // removes the mirror from registries that are not listed
  // Paths on the host. Empty: the defaults of containerd, k3s and RKE2. With `containerd_hosts`,
  // config.toml is never changed.
  std::filesystem::path containerd_config = {}, containerd_hosts = {};
  std::vector<std::string> patterns = {};  // "*.pkg.dev"; they are not among `registries`
  bool reads_roots_home = true;    // for the policy of its Podman; only a status may go without
  bool has_replica_space = false;  // the host's agent is known to keep replicas
};
// Takes what --images and --registry of the agent take: HOST, HOST=URL or a pattern.
Result<MirrorSetup> parse_mirror_setup(const std::string& mirror,
                                       const std::vector<std::string>& registries);

// What is to be said of a runtime once its files are written.
struct RuntimeNotes {
  std::vector<std::string> lines;
  std::string command;               // which makes it read them; empty: it reads them at each pull
  std::vector<std::string> skipped;  // what was not set up because it would weaken a policy
  bool may_ignore_mirror = false;    // an entry of `skipped` concerns all registries
};

// Prepares the changes in `files`; none where the runtime is set up already. An error names the
// file and its line, and then nothing must be written.
Result<RuntimeNotes> set_up_runtime(Runtime runtime, RuntimeFiles& files, const MirrorSetup& setup);
// Takes out again what set_up_runtime() put in, whatever has changed around it.
Result<RuntimeNotes> take_out_of_runtime(Runtime runtime, RuntimeFiles& files,
                                         const MirrorSetup& setup);

struct RuntimeStatus {
  Runtime runtime;
  bool is_set_up = false;  // its files are; what the sentence says may still be in the way
  std::string sentence;
  bool needs_restart = false;  // containerd runs with an older configuration
  bool has_entries = false;    // its files have entries of a set-up, for any registries
};
// Whether each runtime of the host asks the mirror, as its files and the time of its start tell.
std::vector<RuntimeStatus> runtime_status(const std::filesystem::path& root, MirrorSetup setup);

inline constexpr const char* kRestartContainerd = "systemctl restart containerd";
// Whether containerd was started before an earlier set-up changed its configuration. False if
// neither its socket nor its process is visible beneath the root.
bool containerd_awaits_restart(const std::filesystem::path& root, const MirrorSetup& setup);

}  // namespace p2p::images::setup
