// containerd's config.toml: where its CRI plugin finds the hosts.toml of each registry. As
// docs/hosts.md and the code of versions 1.6 to 2.3 have it.
#include <glob.h>

#include <algorithm>
#include <set>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "images/setup/hosts_policy.h"
#include "images/setup/runtime_parts.h"

namespace p2p::images::setup {
namespace {

namespace fs = std::filesystem;

constexpr const char* kConfig = "/etc/containerd/config.toml";
constexpr const char* kHostsRoot = "/etc/containerd/certs.d";
constexpr const char* kRestart = "systemctl restart containerd";
// Files that one names by `imports`, and they in turn.
constexpr std::size_t kMaxConfigFiles = 1000;

// The name that each version of the file has for the plugin that pulls images.
std::string plugin_of(std::int64_t version) {
  if (version <= 1) return "cri";
  return version == 2 ? "io.containerd.grpc.v1.cri" : "io.containerd.cri.v1.images";
}

struct ConfigFile {
  fs::path path;
  TomlText toml;
  std::string plugin;
  KeyPath registry() const { return {"plugins", plugin, "registry"}; }
};

struct Config {
  // In the order in which containerd reads them: what a later one says of a plugin counts.
  std::vector<ConfigFile> files;
  std::size_t deciding = 0;  // the last that says something of the plugin, or the first
  std::string config_path;   // as it counts; empty: it is not set

  const ConfigFile& decides() const { return files[deciding]; }
};

// The host's files that one entry of `imports` names.
std::vector<fs::path> imported(const RuntimeFiles& files, const fs::path& from,
                               const std::string& entry) {
  const fs::path path = (from.parent_path() / entry).lexically_normal();
  if (entry.find('*') == entry.npos) return {path};
  std::vector<fs::path> found;
  glob_t names{};
  if (glob(files.shown(path).c_str(), 0, nullptr, &names) == 0)
    for (std::size_t i = 0; i < names.gl_pathc; ++i)
      found.push_back("/" / fs::path(names.gl_pathv[i]).lexically_relative(files.root()));
  globfree(&names);
  return found;
}

std::int64_t version_of(const TomlText& toml, std::int64_t otherwise) {
  const nlohmann::json& version = toml.at({"version"});
  return version.is_number_integer() ? version.get<std::int64_t>() : otherwise;
}

Result<Config> read_config(RuntimeFiles& files) {
  Config config;
  std::set<fs::path> seen;
  std::vector<fs::path> pending = {kConfig};
  std::int64_t version = 1;
  for (std::size_t next = 0; next < pending.size(); ++next) {
    const fs::path path = pending[next];
    if (!seen.insert(path).second) continue;
    if (seen.size() > kMaxConfigFiles)
      return Error{ErrorCode::kLimit,
                   absl::StrCat(files.shown(kConfig).string(), " imports more than ",
                                kMaxConfigFiles, " files")};
    P2P_ASSIGN(TomlText toml, read_toml(files, path));
    if (next == 0) version = version_of(toml, 1);
    const nlohmann::json& imports = toml.at({"imports"});
    if (imports.is_array())
      for (const nlohmann::json& entry : imports)
        if (entry.is_string())
          for (fs::path& each : imported(files, path, entry.get<std::string>()))
            pending.push_back(std::move(each));
    std::string plugin = plugin_of(version_of(toml, version));
    config.files.push_back({path, std::move(toml), std::move(plugin)});
  }
  for (std::size_t i = 0; i < config.files.size(); ++i) {
    const ConfigFile& file = config.files[i];
    if (!file.toml.at({"plugins", file.plugin}).is_null()) config.deciding = i;
    KeyPath key = file.registry();
    key.push_back("config_path");
    if (const std::string value = file.toml.text_at(key); !value.empty())
      config.config_path = value;
  }
  return config;
}

bool is_disabled(const Config& config) {
  for (const ConfigFile& file : config.files)
    for (const nlohmann::json& name : file.toml.at({"disabled_plugins"}))
      for (const std::int64_t version : {1, 2, 3})
        if (name == plugin_of(version)) return true;
  return false;
}

// containerd does not load its CRI plugin where these stand beside config_path.
Status check_for_conflicts(const Config& config) {
  const auto conflict = [](const ConfigFile& file, std::size_t line, const std::string& what) {
    return Error{ErrorCode::kUsage,
                 absl::StrCat(file.toml.shown(), ":", line, ": containerd does not load its CRI ",
                              "plugin with both ", what, " and config_path, which the mirror ",
                              "needs: move what is said here to ", kHostsRoot,
                              "/REGISTRY/hosts.toml, then run this again")};
  };
  for (const ConfigFile& file : config.files) {
    KeyPath mirrors = file.registry();
    mirrors.push_back("mirrors");
    if (const nlohmann::json& each = file.toml.at(mirrors); each.is_object() && !each.empty())
      return conflict(file, file.toml.line_of(mirrors), "registry.mirrors");
    KeyPath configs = file.registry();
    configs.push_back("configs");
    if (file.toml.at(configs).is_object())
      for (const auto& [registry, settings] : file.toml.at(configs).items())
        if (settings.is_object() && settings.contains("tls")) {
          configs.insert(configs.end(), {registry, "tls"});
          return conflict(file, file.toml.line_of(configs), "registry.configs.*.tls");
        }
  }
  return {};
}

std::vector<fs::path> roots_of(const std::string& config_path) {
  std::vector<fs::path> roots;
  for (const absl::string_view each : absl::StrSplit(config_path, ':', absl::SkipEmpty()))
    roots.emplace_back(std::string(each));
  if (roots.empty()) roots.emplace_back(kHostsRoot);
  return roots;
}

// Sets config_path in the file that decides.
Status set_config_path(RuntimeFiles& files, const Config& config, const std::string& value) {
  const fs::path path = config.decides().path;
  // A file that says nothing may get the version that all of containerd 1.3 to 2.3 read.
  if (config.files[0].toml.tree().empty()) {
    const TomlText& toml = config.files[0].toml;
    nlohmann::json expected;
    expected["version"] = 2;
    P2P_TRY(replace_toml(
        files, path, toml,
        toml.with_section(toml.lines().size(), {std::string(kSetupMark), "version = 2"}), expected,
        1, "version = 2"));
    P2P_ASSIGN(const Config changed, read_config(files));
    return set_config_path(files, changed, value);
  }

  const TomlText& toml = config.decides().toml;
  const KeyPath section = config.decides().registry();
  KeyPath key = section;
  key.push_back("config_path");
  const std::string line = "config_path = " + toml_quoted(value);
  const std::string header =
      absl::StrCat("[plugins.", toml_quoted(config.decides().plugin), ".registry]");
  nlohmann::json expected = toml.tree();
  expected["plugins"][config.decides().plugin]["registry"]["config_path"] = value;

  std::string text;
  if (const std::size_t number = toml.line_of(key); number != 0) {
    // Its old line stays in a comment, for --undo.
    const std::string& old = toml.lines()[number - 1];
    const std::string indent = old.substr(0, old.find_first_not_of(" \t"));
    text = toml.with(
        number - 1, number,
        {absl::StrCat(indent, std::string(kReplacedMark), toml.line(number - 1)), indent + line});
  } else {
    const auto same = std::find_if(toml.sections().begin(), toml.sections().end(),
                                   [&](const TomlSection& each) { return each.path == section; });
    if (same == toml.sections().end()) {
      text = toml.with_section(toml.lines().size(), {std::string(kSetupMark), header, "  " + line});
    } else {
      const std::string& above = toml.lines()[same->header];
      const std::string indent = above.substr(0, above.find('[')) + "  ";
      text = toml.with(same->header + 1, same->header + 1,
                       {indent + std::string(kSetupMark), indent + line});
    }
  }
  return replace_toml(files, path, toml, text, expected, toml.line_near(key),
                      absl::StrCat(line, " in ", header));
}

// Of a list of folders, containerd 2.1 to 2.3 take the whole for the name of one, unless
// use_local_image_pull is set. So folders without a registry leave the list.
Result<std::vector<fs::path>> used_roots(RuntimeFiles& files, const std::vector<fs::path>& roots) {
  std::vector<fs::path> used;
  for (const fs::path& root : roots) {
    P2P_ASSIGN(const std::vector<std::string> names, files.list(root));
    if (!names.empty()) used.push_back(root);
  }
  if (used.empty()) used.push_back(roots.front());
  return used;
}

// Without config_path, newer versions also read Docker's folders. Describes a restriction there
// that config_path, or a new folder of ours, would hide.
Result<std::string> restriction_of_docker(RuntimeFiles& files, const MirrorSetup& setup) {
  P2P_ASSIGN(const std::vector<std::string> names, files.list(kDockerHostsRoot));
  for (const std::string& name : names) {
    if (!hosts_folder_of(files, {kHostsRoot}, name).empty()) continue;
    P2P_ASSIGN(std::string found,
               restriction_in(files, fs::path(kDockerHostsRoot) / name, name, {setup.mirror, {}}));
    if (!found.empty()) return found;
  }
  return std::string();
}

// Without config_path, older versions read no folder. Describes a TLS exception that it would
// enable.
Result<std::string> dormant_tls_exception(RuntimeFiles& files, const MirrorSetup& setup) {
  P2P_ASSIGN(const std::vector<std::string> names, files.list(kHostsRoot));
  for (const std::string& name : names) {
    P2P_ASSIGN(std::string found, tls_exception_in(files, fs::path(kHostsRoot) / name, setup));
    if (!found.empty()) return found;
  }
  return std::string();
}

// The file without what is ours; the lines of others that ours had replaced are back.
Result<std::string> without_ours(TomlText toml) {
  for (std::size_t i = 0; i < toml.lines().size();) {
    const std::string line = toml.line(i);
    std::string text;
    if (line.starts_with(kReplacedMark)) {
      const std::string indent = toml.lines()[i].substr(0, toml.lines()[i].find('#'));
      text = toml.with(i, i + 2, {indent + line.substr(kReplacedMark.size())});
    } else if (line == kSetupMark) {
      const auto section =
          std::find_if(toml.sections().begin(), toml.sections().end(),
                       [&](const TomlSection& each) { return each.header == i + 1; });
      if (section == toml.sections().end()) {
        // A key: of a section, or with a blank line before it that is ours too.
        const bool is_alone = i > 0 && toml.line(i - 1).empty();
        text = toml.with(i - is_alone, i + 2, {});
      } else if (toml.at(section->path).size() == 1) {
        text = toml.without_section(*section, kSetupMark);
      } else {
        // People have added to our section: it is theirs now.
        std::size_t key =
            toml.line_of({section->path[0], section->path[1], section->path[2], "config_path"});
        text = key == 0 ? toml.with(i, i + 1, {}) : toml.with(key - 1, key, {});
        if (key != 0) {
          P2P_ASSIGN(toml, TomlText::parse(text, toml.shown()));
          text = toml.with(i, i + 1, {});
        }
      }
    } else {
      ++i;
      continue;
    }
    P2P_ASSIGN(toml, TomlText::parse(text, toml.shown()));
  }
  return toml.with(0, 0, {});
}

}  // namespace

Result<RuntimeNotes> set_up_containerd(RuntimeFiles& files, const MirrorSetup& setup) {
  RuntimeNotes notes;
  P2P_ASSIGN(const Config config, read_config(files));
  std::vector<fs::path> roots = roots_of(config.config_path);
  std::string obstacle;  // to setting config_path
  if (config.config_path.empty()) {
    if (!is_disabled(config)) P2P_TRY(check_for_conflicts(config));
    P2P_ASSIGN(obstacle, restriction_of_docker(files, setup));
    if (obstacle.empty()) {
      P2P_ASSIGN(obstacle, dormant_tls_exception(files, setup));
    } else {
      roots.emplace_back(kDockerHostsRoot);
    }
  }
  if (is_disabled(config)) {
    notes.lines.push_back(
        absl::StrCat(config.files[0].toml.shown(),
                     " has the CRI plugin disabled, as Docker's packages do: only ",
                     "nerdctl, and `ctr` with --hosts-dir, will ask the mirror"));
  } else if (!obstacle.empty()) {
    notes.skipped.push_back(absl::StrCat(
        "Kubernetes may not use the mirror until you set config_path in ",
        config.decides().toml.shown(), ", which decides whether this applies: ", obstacle));
  } else if (config.config_path.empty()) {
    P2P_TRY(set_config_path(files, config, kHostsRoot));
    notes.command = kRestart;
    P2P_ASSIGN(const std::vector<std::string> docker, files.list(kDockerHostsRoot));
    if (!docker.empty())
      notes.lines.push_back(
          absl::StrCat("containerd 2.2 and later may have read certificates of registries in ",
                       kDockerHostsRoot, " too; from now on it reads ", kHostsRoot, " alone"));
  } else if (roots.size() > 1) {
    P2P_ASSIGN(const std::vector<fs::path> used, used_roots(files, roots));
    if (used.size() == 1) {
      roots = used;
      P2P_TRY(set_config_path(files, config, used[0].string()));
      notes.command = kRestart;
    } else {
      notes.lines.push_back(
          absl::StrCat(config.decides().toml.shown(), ": config_path names several folders (",
                       config.config_path, "): containerd 2.1 and later read none of them, unless ",
                       "use_local_image_pull is true; put all in one folder to be sure"));
    }
  }
  P2P_TRY(set_up_hosts(files, roots, setup, notes));
  notes.lines.push_back(
      absl::StrCat("`ctr` reads no configuration of registries: give it --hosts-dir ",
                   roots[0].string(), ", or it asks the registry itself, and does not say so"));
  return notes;
}

Result<RuntimeNotes> take_out_of_containerd(RuntimeFiles& files) {
  RuntimeNotes notes;
  P2P_ASSIGN(const Config config, read_config(files));
  std::vector<fs::path> roots = roots_of(config.config_path);
  if (std::find(roots.begin(), roots.end(), fs::path(kHostsRoot)) == roots.end())
    roots.emplace_back(kHostsRoot);
  bool is_used = false;
  for (const fs::path& root : roots) {
    P2P_TRY(take_out_of_hosts(files, root));
    P2P_ASSIGN(const std::vector<std::string> names, files.list(root));
    for (const std::string& name : names) {
      P2P_ASSIGN(const std::vector<std::string> inside, files.list(root / name));
      is_used = is_used || !inside.empty();
    }
  }
  for (const ConfigFile& file : config.files) {
    const std::string old = file.toml.with(0, 0, {});
    P2P_ASSIGN(const std::string text, without_ours(file.toml));
    if (text == old) continue;
    if (is_used && old.find(kReplacedMark) == old.npos) {
      notes.lines.push_back(absl::StrCat(file.toml.shown(), " keeps config_path: other registries ",
                                         "have a folder in ", roots[0].string()));
      continue;
    }
    if (text.empty() && !files.has_backup(file.path))
      files.remove(file.path);
    else
      files.replace(file.path, text);
    notes.command = kRestart;
  }
  return notes;
}

Result<ContainerdFacts> containerd_facts(RuntimeFiles& files) {
  P2P_ASSIGN(const Config config, read_config(files));
  ContainerdFacts facts;
  facts.reads_images = !is_disabled(config);
  for (const ConfigFile& file : config.files) {
    facts.files.push_back(file.path);
    KeyPath key = file.registry();
    key.push_back("configs");
    if (const nlohmann::json& configs = file.toml.at(key); configs.is_object())
      for (const auto& [registry, settings] : configs.items())
        if (settings.is_object() && settings.contains("auth"))
          facts.credentials.push_back(registry);
    key.back() = "auths";
    if (const nlohmann::json& auths = file.toml.at(key); auths.is_object())
      for (const auto& [registry, settings] : auths.items()) facts.credentials.push_back(registry);
  }
  return facts;
}

}  // namespace p2p::images::setup
