// containerd's config.toml: where its CRI plugin finds the hosts.toml of each registry. As
// docs/hosts.md and the code of versions 1.6 to 2.3 have it.
#include <glob.h>

#include <algorithm>
#include <cerrno>
#include <set>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/json.h"
#include "images/setup/runtime_parts.h"
#include "os/rooted.h"

namespace p2p::images::setup {
namespace {

namespace fs = std::filesystem;

constexpr const char* kConfig = "/etc/containerd/config.toml";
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
  KeyPath registry_key(const char* name) const { return {"plugins", plugin, "registry", name}; }
  std::string config_path() const { return toml.text_at(registry_key("config_path")); }
};

struct Config {
  // In the order in which containerd reads them: what a later one says of a plugin counts.
  std::vector<ConfigFile> files;
  std::size_t deciding = 0;            // the last that says something of the plugin, or the first
  std::string config_path;             // as it counts; empty: it is not set
  std::vector<fs::path> imports = {};  // may be patterns
  int running_major = 0;               // the version of the containerd that runs; 0: unknown

  const ConfigFile& decides() const { return files[deciding]; }
  // The hosts folder for a configuration that names none.
  fs::path default_root() const { return files[0].path.parent_path() / "certs.d"; }
  // By k3s or RKE2, also under another --data-dir.
  bool is_generated() const {
    return files[0].path.string().ends_with("/agent/etc/containerd/config.toml");
  }
};

// The main configuration file of each containerd on the host.
std::vector<fs::path> main_files(const RuntimeFiles& files, const MirrorSetup& setup) {
  if (!setup.containerd_config.empty()) return {setup.containerd_config};
  std::vector<fs::path> found;
  // A file that may exist counts, so that reading it reports the error.
  for (const char* path : {kK3sConfig, kRke2Config, kConfig})
    if (std::error_code failure; fs::exists(files.shown(path), failure) || failure)
      found.emplace_back(path);
  if (found.empty()) found.emplace_back(kConfig);
  return found;
}

// The host's files that one entry of `imports` names.
Result<std::vector<fs::path>> imported(const RuntimeFiles& files, const fs::path& from,
                                       const std::string& entry) {
  const fs::path path = (from.parent_path() / entry).lexically_normal();
  if (entry.find('*') == entry.npos) return std::vector{path};
  std::vector<fs::path> found;
  glob_t names{};
  const auto is_fatal = [](const char*, int number) -> int {
    return number != ENOENT && number != ENOTDIR;
  };
  const int outcome = glob(files.shown(path).c_str(), 0, is_fatal, &names);
  const int failure = errno;
  if (outcome == 0)
    for (std::size_t i = 0; i < names.gl_pathc; ++i)
      found.push_back("/" / fs::path(names.gl_pathv[i]).lexically_relative(files.root()));
  globfree(&names);
  if (outcome != 0 && outcome != GLOB_NOMATCH)
    return system_error("list", files.shown(path), failure);
  return found;
}

std::int64_t version_of(const TomlText& toml, std::int64_t otherwise) {
  const nlohmann::json& version = toml.at({"version"});
  return version.is_number_integer() ? version.get<std::int64_t>() : otherwise;
}

// By the state folders of plugins that only one of them has.
int running_major(RuntimeFiles& files) {
  if (files.has_folder("/run/containerd/io.containerd.sandbox.controller.v1.shim")) return 2;
  return files.has_folder("/run/containerd/io.containerd.runtime.v1.linux") ? 1 : 0;
}

// containerd 2 takes the new name in a file of any version, as AKS writes it. But its migration
// replaces that registry table if there is one under an old name.
void adopt_new_name(Config& config) {
  const auto has_registry = [](const ConfigFile& file, const std::string& plugin) {
    return !file.toml.at({"plugins", plugin, "registry"}).is_null();
  };
  const auto uses_new_name = [&](const ConfigFile& file) {
    if (file.plugin == plugin_of(3)) return true;
    if (file.plugin == plugin_of(1) && config.running_major == 2) return true;
    return has_registry(file, plugin_of(3)) && !has_registry(file, file.plugin);
  };
  if (config.running_major == 1 || std::ranges::none_of(config.files, uses_new_name)) return;
  for (ConfigFile& file : config.files)
    if (!has_registry(file, file.plugin)) file.plugin = plugin_of(3);
}

Result<Config> read_config(RuntimeFiles& files, const fs::path& main_file) {
  Config config;
  std::set<fs::path> seen;
  std::vector<fs::path> pending = {main_file};
  std::int64_t version = 1;
  for (std::size_t next = 0; next < pending.size(); ++next) {
    const fs::path path = pending[next];
    if (!seen.insert(path).second) continue;
    if (seen.size() > kMaxConfigFiles)
      return limit_error(files.shown(main_file).string(), " imports more than ", kMaxConfigFiles,
                         " files");
    P2P_ASSIGN(TomlText toml, read_toml(files, path));
    if (next == 0) version = version_of(toml, 1);
    const nlohmann::json& imports = toml.at({"imports"});
    if (imports.is_array())
      for (const nlohmann::json& entry : imports)
        if (entry.is_string()) {
          config.imports.push_back(path.parent_path() / entry.get<std::string>());
          P2P_ASSIGN(const auto paths, imported(files, path, entry.get<std::string>()));
          pending.insert(pending.end(), paths.begin(), paths.end());
        }
    std::string plugin = plugin_of(version_of(toml, version));
    config.files.push_back({path, std::move(toml), std::move(plugin)});
  }
  config.running_major = running_major(files);
  adopt_new_name(config);
  for (std::size_t i = 0; i < config.files.size(); ++i) {
    const ConfigFile& file = config.files[i];
    if (!file.toml.at({"plugins", file.plugin}).is_null()) config.deciding = i;
    if (!file.config_path().empty()) config.config_path = file.config_path();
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
  const auto conflict = [&](const ConfigFile& file, std::size_t line, const std::string& what) {
    return usage_error(file.toml.shown(), ":", line, ": the mirror needs config_path, ",
                       "which containerd rejects together with ", what, "; move these settings to ",
                       config.default_root().string(), "/REGISTRY/hosts.toml and retry");
  };
  for (const ConfigFile& file : config.files) {
    const KeyPath mirrors = file.registry_key("mirrors");
    if (const nlohmann::json& each = file.toml.at(mirrors); each.is_object() && !each.empty())
      return conflict(file, file.toml.line_of(mirrors), "registry.mirrors");
    KeyPath configs = file.registry_key("configs");
    for (const auto& [registry, settings] : file.toml.at(configs).items())
      if (settings.contains("tls")) {
        configs.insert(configs.end(), {registry, "tls"});
        return conflict(file, file.toml.line_of(configs), "registry.configs.*.tls");
      }
  }
  return {};
}

std::vector<fs::path> roots_of(const Config& config) {
  std::vector<fs::path> roots;
  for (const absl::string_view each : absl::StrSplit(config.config_path, ':', absl::SkipEmpty()))
    roots.emplace_back(std::string(each));
  if (roots.empty()) roots.push_back(config.default_root());
  return roots;
}

// The text with `line` in place of the line `number`, which stays in a comment for --undo.
std::string with_replaced_line(const TomlText& toml, std::size_t number, const std::string& line) {
  const std::string& old = toml.lines()[number - 1];
  const std::string indent = old.substr(0, old.find_first_not_of(" \t"));
  return toml.with(number - 1, number,
                   {indent + std::string(kReplacedMark) + toml.line(number - 1), indent + line});
}

// Sets config_path in the file that decides.
Status set_config_path(RuntimeFiles& files, const Config& config, const std::string& value) {
  const fs::path path = config.decides().path;
  // A file that says nothing may get the version that all of containerd 1.3 to 2.3 read.
  if (config.files[0].toml.tree().empty()) {
    const TomlText& toml = config.files[0].toml;
    const nlohmann::json expected = {{"version", 2}};
    P2P_TRY(replace_toml(
        files, path, toml,
        toml.with_section(toml.lines().size(), {std::string(kSetupMark), "version = 2"}), expected,
        1, "version = 2"));
    P2P_ASSIGN(const Config changed, read_config(files, path));
    return set_config_path(files, changed, value);
  }

  const TomlText& toml = config.decides().toml;
  const KeyPath section = config.decides().registry();
  const KeyPath key = config.decides().registry_key("config_path");
  const std::string line = "config_path = " + toml_quoted(value);
  const std::string header =
      absl::StrCat("[plugins.", toml_quoted(config.decides().plugin), ".registry]");
  nlohmann::json expected = toml.tree();
  expected["plugins"][config.decides().plugin]["registry"]["config_path"] = value;

  std::string text;
  const auto same = std::ranges::find(toml.sections(), section, &TomlSection::path);
  if (const std::size_t number = toml.line_of(key); number != 0) {
    text = with_replaced_line(toml, number, line);
  } else if (same == toml.sections().end()) {
    text = toml.with_section(toml.lines().size(), {std::string(kSetupMark), header, "  " + line});
  } else {
    const std::string& above = toml.lines()[same->header];
    const std::string indent = above.substr(0, above.find('[')) + "  ";
    text = toml.with(same->header + 1, same->header + 1,
                     {indent + std::string(kSetupMark), indent + line});
  }
  return replace_toml(files, path, toml, text, expected, toml.line_near(key),
                      absl::StrCat(line, " in ", header));
}

// From version 2.1 on, containerd pulls by its transfer service, which takes a list of folders in
// config_path for a single name. These settings select the older code, which splits the list. EKS
// has discard_unpacked_layers.
bool reads_several_roots(const Config& config) {
  const auto is_set_to = [&](const char* key, bool wanted) {
    bool is_set = false;
    for (const ConfigFile& file : config.files)
      for (const KeyPath& path : {KeyPath{"plugins", file.plugin, key},
                                  KeyPath{"plugins", file.plugin, "containerd", key}})
        if (const nlohmann::json& value = file.toml.at(path); value.is_boolean())
          is_set = value == wanted;
    return is_set;
  };
  const auto has_logins = [](const ConfigFile& file) {
    return !file.toml.at(file.registry_key("configs")).empty() ||
           !file.toml.at(file.registry_key("auths")).empty();
  };
  const bool selects_local_pulls = is_set_to("image_pull_with_sync_fs", true) ||
                                   is_set_to("use_local_image_pull", true) ||
                                   is_set_to("discard_unpacked_layers", true) ||
                                   is_set_to("disable_snapshot_annotations", false);
  return config.running_major == 1 || selects_local_pulls ||
         std::ranges::any_of(config.files, has_logins);
}

// Without config_path, newer versions also read Docker's folders. Describes a restriction there
// that config_path, or a new folder of ours, would hide.
Result<std::string> restriction_of_docker(RuntimeFiles& files, const fs::path& root,
                                          const MirrorSetup& setup) {
  P2P_ASSIGN(const std::vector<std::string> names, files.list(kDockerHostsRoot));
  for (const std::string& name : names) {
    if (!hosts_folder_of(files, {root}, name).empty()) continue;
    P2P_ASSIGN(std::string found,
               restriction_in(files, fs::path(kDockerHostsRoot) / name, name, {setup.mirror, {}}));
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
      const auto section = std::ranges::find(toml.sections(), i + 1, &TomlSection::header);
      if (section == toml.sections().end()) {
        // A key: of a section, or with a blank line before it that is ours too.
        const bool is_alone = i > 0 && toml.line(i - 1).empty();
        text = toml.with(i - is_alone, i + 2, {});
      } else if (toml.at(section->path).size() == 1) {
        text = toml.without_section(*section);
      } else {
        // People have added to our section: it is theirs now.
        std::size_t key =
            toml.line_of({section->path[0], section->path[1], section->path[2], "config_path"});
        if (key != 0) P2P_SET(toml, TomlText::parse(toml.with(key - 1, key, {}), toml.shown()));
        text = toml.with(i, i + 1, {});
      }
    } else {
      ++i;
      continue;
    }
    P2P_ASSIGN(toml, TomlText::parse(text, toml.shown()));
  }
  return toml.with(0, 0, {});
}

std::string version_1_advice(const ConfigFile& file) {
  return file.toml.shown() +
         " has version 1, whose registry settings containerd 2 may ignore; for that containerd, "
         "convert it with `containerd config migrate` and retry";
}

// Fails if the effective configuration cannot be told from the files.
Status check_certain(const RuntimeFiles& files, const Config& config) {
  std::vector<fs::path> paths = roots_of(config);
  if (!config.is_generated())
    paths.insert(paths.end(), config.imports.begin(), config.imports.end());
  for (const fs::path& path : paths)
    if (!files.is_mounted(path, config.files[0].path))
      return usage_error(config.files[0].toml.shown(), " names ", path.string(),
                         ", which is not mounted below ", files.root().string(),
                         "; mount it, or pass the folder of config_path as "
                         "--containerd-hosts (containerd.hostsDir in the chart)");
  const ConfigFile* first = nullptr;
  for (const ConfigFile& file : config.files) {
    if (file.toml.at(file.registry()).is_null()) continue;
    if (file.plugin == plugin_of(1) && config.running_major == 2)
      return usage_error(version_1_advice(file));
    if (first == nullptr) first = &file;
    if (file.plugin != first->plugin &&
        file.toml.at(file.registry()) != first->toml.at(first->registry()))
      return usage_error(first->toml.shown(), " and ", file.toml.shown(),
                         " have registry settings under different plugin names, and "
                         "containerd's version decides which count; keep one of them");
  }
  return {};
}

// The file whose registry.mirrors are in effect, as on GKE; null if that is none, or not certain.
const ConfigFile* file_with_endpoints(const Config& config) {
  if (!config.config_path.empty() || config.is_generated() || is_disabled(config)) return nullptr;
  const ConfigFile* found = nullptr;
  for (const ConfigFile& file : config.files) {
    if (file.toml.at(file.registry_key("mirrors")).empty()) continue;
    if (found != nullptr) return nullptr;
    found = &file;
  }
  return found == &config.decides() || config.running_major == 2 ? found : nullptr;
}

Status add_endpoint(RuntimeFiles& files, const ConfigFile& file, const std::string& registry,
                    const std::string& url) {
  P2P_ASSIGN(const TomlText toml, read_toml(files, file.path));
  const auto key_of = [&](const std::string& name) {
    return KeyPath{"plugins", file.plugin, "registry", "mirrors", name, "endpoint"};
  };
  const std::size_t number = toml.line_of(key_of(registry));
  nlohmann::json endpoints = toml.at(key_of(number != 0 ? registry : "*"));
  if (!endpoints.is_array()) endpoints = nlohmann::json::array();
  if (!endpoints.empty() && endpoints.front() == url) return {};
  endpoints.insert(endpoints.begin(), url);
  nlohmann::json expected = toml.tree();
  nlohmann::json& mirrors = expected["plugins"][file.plugin]["registry"]["mirrors"];
  mirrors.merge_patch({{registry, {{"endpoint", endpoints}}}});
  const std::string header = absl::StrCat("[plugins.", toml_quoted(file.plugin),
                                          ".registry.mirrors.", toml_quoted(registry), "]");
  const std::string line = "endpoint = " + json_line(endpoints);
  std::string text =
      toml.with_section(toml.lines().size(), {std::string(kSetupMark), header, "  " + line});
  if (number != 0) {
    // Only the first line of the list changes.
    std::string first = toml.line(number - 1);
    first.insert(first.find('[') + 1, toml_quoted(url) + ",");
    text = with_replaced_line(toml, number, first);
  }
  return replace_toml(files, file.path, toml, text, expected, toml.line_near(key_of(registry)),
                      absl::StrCat(line, " in ", header));
}

// containerd tries the registry itself after the listed endpoints.
Status set_up_endpoints(RuntimeFiles& files, const ConfigFile& file, const MirrorSetup& setup,
                        RuntimeNotes& notes) {
  P2P_ASSIGN(const std::string original, without_ours(file.toml));
  files.replace(file.path, original);
  P2P_ASSIGN(const TomlText stock, read_toml(files, file.path));
  std::set<std::string> registries(setup.registries.begin(), setup.registries.end());
  if (!setup.patterns.empty()) registries.insert("*");
  for (const auto& each : stock.at(file.registry_key("mirrors")).items())
    if (matches_any_pattern(each.key(), setup)) registries.insert(each.key());
  for (const auto& each : file.toml.at(file.registry_key("mirrors")).items())
    if (!setup.prunes &&
        each.value() != setting_of(stock.at(file.registry_key("mirrors")), each.key()))
      registries.insert(each.key());
  for (const std::string& registry : registries)
    P2P_TRY(add_endpoint(files, file, registry, "http://" + setup.mirror));
  P2P_ASSIGN(const TomlText now, read_toml(files, file.path));
  for (const std::string& each : setup.registries)
    note_bypassed_cache(now.at({"plugins", file.plugin, "registry", "mirrors", each, "endpoint"}),
                        each, now.shown(), setup, notes);
  if (now.tree() == file.toml.tree())
    files.replace(file.path, file.toml.with(0, 0, {}));
  else
    notes.command = kRestartContainerd;
  return {};
}

void note_unset_path(RuntimeNotes& notes, const Config& config, const std::string& obstacle) {
  notes.may_ignore_mirror = true;
  notes.skipped.push_back(
      absl::StrCat("Kubernetes may not use the mirror until you set config_path in ",
                   config.decides().toml.shown(),
                   "; it was left unset because it would affect this setting: ", obstacle));
}

void note_several_roots(RuntimeNotes& notes, const Config& config) {
  notes.may_ignore_mirror = true;
  notes.skipped.push_back(absl::StrCat(config.decides().toml.shown(),
                                       ": config_path lists several folders (", config.config_path,
                                       "), and containerd 2.1 and later then read none; ",
                                       "merge them into one, or set use_local_image_pull = true"));
}

// Makes containerd read a hosts folder, unless a policy forbids that. Returns the folders.
Result<std::vector<fs::path>> enable_hosts(RuntimeFiles& files, const Config& config,
                                           const MirrorSetup& setup, RuntimeNotes& notes) {
  const std::string& shown = config.decides().toml.shown();
  if (config.is_generated())
    return usage_error(shown, " has no config_path, and k3s or RKE2 overwrites it at each ",
                       "start; upgrade them, add config_path to your config.toml.tmpl, or ",
                       "add the endpoint http://", setup.mirror, " to registries.yaml");
  if (!is_disabled(config)) P2P_TRY(check_for_conflicts(config));
  const fs::path root = config.default_root();
  std::vector<fs::path> roots = {root};
  P2P_ASSIGN(std::string obstacle, restriction_of_docker(files, root, setup));
  if (obstacle.empty())
    P2P_SET(obstacle, tls_exception_in(files, root, setup));
  else
    roots.emplace_back(kDockerHostsRoot);
  if (is_disabled(config)) return roots;
  if (!obstacle.empty()) {
    note_unset_path(notes, config, obstacle);
    return roots;
  }
  notes.command = kRestartContainerd;
  P2P_ASSIGN(const std::vector<std::string> docker, files.list(kDockerHostsRoot));
  // The default of containerd 2.2 and later has both folders.
  if (!docker.empty() && config.running_major != 1 && reads_several_roots(config))
    roots.emplace_back(kDockerHostsRoot);
  P2P_TRY(set_config_path(
      files, config, roots.size() == 1 ? root.string() : root.string() + ":" + kDockerHostsRoot));
  return roots;
}

// Returns the hosts folders, and changes the configuration where containerd would not read them.
Result<std::vector<fs::path>> prepare_roots(RuntimeFiles& files, const Config& config,
                                            const MirrorSetup& setup, RuntimeNotes& notes) {
  if (is_disabled(config))
    notes.lines.push_back(absl::StrCat(config.files[0].toml.shown(),
                                       " disables the CRI plugin, as Docker's packages do; only ",
                                       "nerdctl and `ctr --hosts-dir` will use the mirror"));
  if (config.config_path.empty()) return enable_hosts(files, config, setup, notes);
  // Whether the settings of other files count depends on containerd's version.
  if (!is_disabled(config) && !config.decides().config_path().empty())
    P2P_TRY(check_for_conflicts({{config.decides()}, 0, config.config_path}));
  const std::vector<fs::path> roots = roots_of(config);
  // In containerd 1, a drop-in file such as NVIDIA's replaces the whole table of the plugin.
  const bool may_be_version_1 =
      config.decides().plugin != plugin_of(3) && config.running_major != 2;
  const bool may_lose_path = may_be_version_1 && config.decides().config_path().empty();
  if (may_lose_path && !is_disabled(config) && !config.is_generated()) {
    P2P_TRY(check_for_conflicts({{config.decides()}, 0, config.config_path}));
    P2P_ASSIGN(const std::string obstacle, tls_exception_in(files, roots[0], setup));
    if (!obstacle.empty()) {
      note_unset_path(notes, config, obstacle);
      return roots;
    }
    P2P_TRY(set_config_path(files, config, config.config_path));
    notes.command = kRestartContainerd;
    if (roots.size() > 1 && !reads_several_roots(config)) note_several_roots(notes, config);
    return roots;
  }
  if (roots.size() == 1 || is_disabled(config) || reads_several_roots(config)) return roots;
  std::vector<fs::path> used;  // the folders that have a registry, or else the first one
  for (const fs::path& root : roots) {
    P2P_ASSIGN(const std::vector<std::string> names, files.list(root));
    if (!names.empty()) used.push_back(root);
  }
  if (used.empty()) used.push_back(roots.front());
  if (used.size() == 1 && !config.is_generated() &&
      config.decides().toml.with(0, 0, {}).find(kSetupMark) == std::string::npos) {
    P2P_TRY(set_config_path(files, config, used[0].string()));
    notes.command = kRestartContainerd;
    return used;
  }
  note_several_roots(notes, config);
  return roots;
}

// For --containerd-hosts. The configuration may be absent or unreadable.
void note_unread_hosts(RuntimeFiles& files, const MirrorSetup& setup, RuntimeNotes& notes) {
  const auto config = read_config(files, main_files(files, setup).front());
  if (!config || config->files[0].toml.tree().empty()) return;
  const auto is_named = [&](const fs::path& root) {
    return (root / "").lexically_normal() == (setup.containerd_hosts / "").lexically_normal();
  };
  if (!config->config_path.empty() && std::ranges::any_of(roots_of(*config), is_named)) return;
  notes.may_ignore_mirror = true;
  notes.skipped.push_back(absl::StrCat("Kubernetes may not use the mirror until config_path in ",
                                       config->decides().toml.shown(), " is ",
                                       setup.containerd_hosts.string()));
}

Status note_generated_hosts(RuntimeFiles& files, const std::vector<fs::path>& roots,
                            const MirrorSetup& setup, RuntimeNotes& notes) {
  for (const std::string& registry : setup.registries) {
    const fs::path folder = hosts_folder_of(files, roots, registry);
    if (folder.empty()) continue;
    P2P_ASSIGN(const std::optional<std::string> text, files.read(folder / kHostsFile));
    if (text && text->starts_with("# File generated by ") && text->find(kSetupMark) != text->npos)
      notes.lines.push_back(
          absl::StrCat("k3s or RKE2 overwrites ", files.shown(folder / kHostsFile).string(),
                       " at its next start; to keep the mirror, make http://", setup.mirror,
                       " the first endpoint of ", registry, " in registries.yaml"));
  }
  return {};
}

// Whether a hosts folder has settings that may rely on the config_path in `edited`.
Result<bool> has_newer_hosts(RuntimeFiles& files, const std::vector<fs::path>& roots,
                             const fs::path& edited) {
  for (const fs::path& root : roots) {
    P2P_ASSIGN(const std::vector<std::string> registries, files.list(root));
    for (const std::string& registry : registries) {
      P2P_ASSIGN(const std::vector<std::string> names, files.list(root / registry));
      for (const std::string& name : names)
        if (name.find(kBackupSuffix) == name.npos &&
            !files.predates_backup(root / registry / name, edited))
          return true;
    }
  }
  return false;
}

Status take_out_of_containerd_at(RuntimeFiles& files, const fs::path& main_file,
                                 RuntimeNotes& notes) {
  P2P_ASSIGN(const Config config, read_config(files, main_file));
  std::vector<fs::path> roots = roots_of(config);
  if (std::ranges::count(roots, config.default_root()) == 0) roots.push_back(config.default_root());
  for (const fs::path& root : roots) P2P_TRY(take_out_of_hosts(files, root));
  for (const ConfigFile& file : config.files) {
    const std::string old = file.toml.with(0, 0, {});
    P2P_ASSIGN(const std::string text, without_ours(file.toml));
    if (text == old) continue;
    P2P_ASSIGN(const bool is_used, has_newer_hosts(files, roots, file.path));
    if (is_used && !config.config_path.empty() && old.find(kReplacedMark) == old.npos) {
      notes.lines.push_back(absl::StrCat(file.toml.shown(), " keeps config_path, because ",
                                         roots[0].string(), " has settings for other registries"));
      continue;
    }
    files.restore(file.path, text);
    notes.command = kRestartContainerd;
  }
  return {};
}

void add_facts(const Config& config, ContainerdFacts& facts) {
  facts.reads_images |= !is_disabled(config);
  for (const ConfigFile& file : config.files) {
    facts.files.push_back(file.path);
    if (const std::string text = file.toml.with(0, 0, {});
        text.find(kSetupMark) != text.npos || text.find(kReplacedMark) != text.npos)
      facts.edited_files.push_back(file.path);
    for (const auto& [registry, settings] : file.toml.at(file.registry_key("configs")).items())
      if (settings.contains("auth")) facts.credentials.push_back(registry);
    if (const nlohmann::json& auths = file.toml.at(file.registry_key("auths")); auths.is_object())
      for (const auto& [registry, settings] : auths.items()) facts.credentials.push_back(registry);
  }
}

}  // namespace

Result<RuntimeNotes> set_up_containerd(RuntimeFiles& files, const MirrorSetup& setup) {
  RuntimeNotes notes;
  const auto set_up = [&](const std::vector<fs::path>& roots) -> Status {
    P2P_TRY(set_up_hosts(files, roots, setup, notes));
    P2P_TRY(note_generated_hosts(files, roots, setup, notes));
    notes.lines.push_back("`ctr` uses the mirror only with --hosts-dir " + roots[0].string());
    return {};
  };
  if (!setup.containerd_hosts.empty()) {
    note_unread_hosts(files, setup, notes);
    P2P_TRY(set_up({setup.containerd_hosts}));
    return notes;
  }
  for (const fs::path& main_file : main_files(files, setup)) {
    P2P_ASSIGN(const Config config, read_config(files, main_file));
    P2P_TRY(check_certain(files, config));
    if (config.running_major == 0 && config.decides().plugin == plugin_of(1) &&
        !is_disabled(config) && !config.files[0].toml.tree().empty())
      notes.lines.push_back(version_1_advice(config.decides()));
    if (const ConfigFile* const file = file_with_endpoints(config)) {
      P2P_TRY(set_up_endpoints(files, *file, setup, notes));
      continue;
    }
    P2P_ASSIGN(const std::vector<fs::path> roots, prepare_roots(files, config, setup, notes));
    P2P_TRY(set_up(roots));
  }
  return notes;
}

Result<RuntimeNotes> take_out_of_containerd(RuntimeFiles& files, const MirrorSetup& setup) {
  RuntimeNotes notes;
  if (!setup.containerd_hosts.empty()) {
    P2P_TRY(take_out_of_hosts(files, setup.containerd_hosts));
    return notes;
  }
  for (const fs::path& main_file : main_files(files, setup))
    P2P_TRY(take_out_of_containerd_at(files, main_file, notes));
  return notes;
}

Result<ContainerdFacts> containerd_facts(RuntimeFiles& files, const MirrorSetup& setup) {
  ContainerdFacts facts;
  for (const fs::path& main_file : main_files(files, setup)) {
    P2P_ASSIGN(const Config config, read_config(files, main_file));
    add_facts(config, facts);
  }
  return facts;
}

}  // namespace p2p::images::setup
