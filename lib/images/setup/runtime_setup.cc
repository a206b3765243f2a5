#include "images/setup/runtime_setup.h"

#include <algorithm>
#include <cctype>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "base/endpoint.h"
#include "images/name.h"
#include "images/setup/runtime_parts.h"

namespace p2p::images::setup {
namespace {

namespace fs = std::filesystem;

// A DNS name has up to 253 characters, and a port five.
constexpr std::size_t kMaxRegistryBytes = 260;

struct Driver {
  Runtime runtime;
  std::string_view name;
  Result<RuntimeNotes> (*set_up)(RuntimeFiles&, const MirrorSetup&);
  Result<RuntimeNotes> (*take_out)(RuntimeFiles&, const MirrorSetup&);
};

const Driver& driver_of(Runtime runtime) {
  static constexpr Driver kDrivers[] = {
      {Runtime::kContainerd, "containerd", set_up_containerd, take_out_of_containerd},
      {Runtime::kPodman, "Podman and CRI-O", set_up_podman, take_out_of_podman},
      {Runtime::kDocker, "Docker", set_up_docker, take_out_of_docker}};
  return *std::ranges::find(kDrivers, runtime, &Driver::runtime);
}

// What shows that a runtime is there, the surest first.
struct Traces {
  Runtime runtime;
  std::vector<const char*> sockets, programs, folders;
};

std::string trace_of(const Traces& traces, const fs::path& root) {
  std::error_code failure;
  std::vector<std::string> places(traces.sockets.begin(), traces.sockets.end());
  for (const char* program : traces.programs)
    for (const char* folder : kProgramFolders) places.push_back(absl::StrCat(folder, program));
  places.insert(places.end(), traces.folders.begin(), traces.folders.end());
  for (const std::string& place : places)
    if (const fs::path path = root / fs::path(place).relative_path(); fs::exists(path, failure))
      return path.string();
  return {};
}

// The name of a folder, too: so nothing but what a host and a port have.
bool is_registry(std::string_view name) {
  const auto fits = [](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) ||
           std::string_view("-.:_[]").find(c) != std::string_view::npos;
  };
  const bool is_reserved = name.starts_with('.') || name.starts_with('_');  // "..", "_default"
  return !name.empty() && name.size() <= kMaxRegistryBytes && !is_reserved &&
         std::ranges::all_of(name, fits);
}

}  // namespace

std::string_view name_of(Runtime runtime) { return driver_of(runtime).name; }

std::vector<FoundRuntime> find_runtimes(const fs::path& root) {
  const Traces all[] = {{Runtime::kContainerd,
                         {"run/containerd/containerd.sock"},
                         {"containerd"},
                         {"etc/containerd", kK3sConfig, kRke2Config}},
                        {Runtime::kPodman,
                         {"run/podman/podman.sock", "run/crio/crio.sock"},
                         {"podman", "crio", "buildah", "skopeo"},
                         {"etc/containers"}},
                        {Runtime::kDocker, {"run/docker.sock"}, {"dockerd"}, {"etc/docker"}}};
  std::vector<FoundRuntime> found;
  for (const Traces& traces : all)
    if (std::string trace = trace_of(traces, root); !trace.empty())
      found.push_back({traces.runtime, std::move(trace)});
  return found;
}

Result<MirrorSetup> parse_mirror_setup(const std::string& mirror,
                                       const std::vector<std::string>& registries) {
  MirrorSetup setup;
  const auto place = Endpoint::parse(mirror);
  if (!place || !place->is_dialable())
    return usage_error("invalid mirror address '", mirror,
                       "'; expected ADDR:PORT, like 127.0.0.1:7949");
  setup.mirror = place->to_string();
  for (const std::string& each : registries) {
    const std::string name = each.substr(0, each.find('='));
    if (name.find('*') != name.npos) {
      P2P_TRY(parse_registry_address(each));
      setup.patterns.push_back(name);
      continue;
    }
    if (!is_registry(name))
      return usage_error("invalid registry '", name, "'; write it as in an image name, ",
                         "like quay.io or registry.example:5000");
    if (std::ranges::count(setup.registries, name) == 0) setup.registries.push_back(name);
    if (name != each) setup.urls.emplace(name, each.substr(name.size() + 1));
  }
  if (setup.registries.empty() && setup.patterns.empty())
    return usage_error("no registry to set up; pass --registry HOST");
  return setup;
}

Result<RuntimeNotes> set_up_runtime(Runtime runtime, RuntimeFiles& files,
                                    const MirrorSetup& setup) {
  if (runtime == Runtime::kContainerd) return driver_of(runtime).set_up(files, setup);

  // With a pattern, Podman would not tell the mirror the registry, and dockerd would ignore its
  // registry-mirrors and insecure-registries.
  MirrorSetup named = setup;
  named.patterns.clear();
  P2P_ASSIGN(RuntimeNotes notes, driver_of(runtime).set_up(files, named));
  for (const std::string& pattern : setup.patterns)
    note_skipped(notes, pattern, "only containerd takes a pattern; pass each --registry by name");
  return notes;
}

Result<RuntimeNotes> take_out_of_runtime(Runtime runtime, RuntimeFiles& files,
                                         const MirrorSetup& setup) {
  return driver_of(runtime).take_out(files, setup);
}

Result<TomlText> read_toml(RuntimeFiles& files, const fs::path& path) {
  P2P_ASSIGN(const std::optional<std::string> text, files.read(path));
  return TomlText::parse(text.value_or(""), files.shown(path).string());
}

Status replace_toml(RuntimeFiles& files, const fs::path& path, const TomlText& before,
                    const std::string& text, const nlohmann::json& expected, std::size_t line,
                    const std::string& by_hand) {
  const auto after = TomlText::parse(text, before.shown());
  if (!after || after->tree() != expected)
    return malformed_error(before.shown(), ":", std::max<std::size_t>(line, 1),
                           ": `p2p images setup` cannot extend this TOML syntax; ",
                           "add this yourself: ", by_hand);
  files.replace(path, text);
  return {};
}

}  // namespace p2p::images::setup
