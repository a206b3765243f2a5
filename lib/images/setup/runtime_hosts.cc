// hosts.toml, as containerd's docs/hosts.md and core/remotes/docker/config/hosts.go have it.
#include <algorithm>
#include <map>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "images/setup/runtime_parts.h"

namespace p2p::images::setup {
namespace {

// One spelling for all URLs of a registry's API.
std::string endpoint_of(absl::string_view url) {
  for (const char* scheme : {"https://", "http://"}) absl::ConsumePrefix(&url, scheme);
  for (const char* suffix : {"/", "/v2", ":443"}) absl::ConsumeSuffix(&url, suffix);
  return std::string(url == "registry-1.docker.io" || url == "index.docker.io" ? "docker.io" : url);
}

std::string server_of(const TomlText& toml) {
  const nlohmann::json& server = setting_of(toml.tree(), "server");
  return server.is_string() ? server.get<std::string>() : "";
}

// An empty list allows everything.
bool has_capability(const TomlText& toml, const char* name) {
  const nlohmann::json& list = setting_of(toml.tree(), "capabilities");
  return list.empty() || std::any_of(list.begin(), list.end(), [&](const nlohmann::json& each) {
           return each.is_string() && absl::EqualsIgnoreCase(each.get<std::string>(), name);
         });
}

namespace fs = std::filesystem;

// Without hosts.toml the certificates of a folder count, with it only those that it names. So a new
// one names them. The lines are empty where there are none.
Result<std::vector<std::string>> certificate_lines(RuntimeFiles& files, const fs::path& folder) {
  P2P_ASSIGN(const std::vector<std::string> names, files.list(folder));
  std::vector<std::string> authorities, clients;
  for (const std::string& name : names) {
    if (name.ends_with(".crt")) authorities.push_back(toml_quoted(name));
    if (!name.ends_with(".cert")) continue;
    const std::string key = name.substr(0, name.size() - 5) + ".key";
    const bool has_key = std::find(names.begin(), names.end(), key) != names.end();
    clients.push_back(
        absl::StrCat("[", toml_quoted(name), ", ", toml_quoted(has_key ? key : ""), "]"));
  }
  std::vector<std::string> lines;
  if (!authorities.empty())
    lines.push_back(absl::StrCat("ca = [", absl::StrJoin(authorities, ", "), "]"));
  if (!clients.empty())
    lines.push_back(absl::StrCat("client = [", absl::StrJoin(clients, ", "), "]"));
  if (!lines.empty()) lines.insert(lines.begin(), std::string(kSetupMark));
  return lines;
}

bool is_host(const TomlSection& section) {
  return section.path.size() >= 2 && section.path[0] == "host";
}

// Ours, with whatever people have added to it.
const TomlSection* our_host(const TomlText& toml) {
  for (const TomlSection& section : toml.sections())
    if (section.path.size() == 2 && is_host(section) && section.is_ours) return &section;
  return nullptr;
}

// The number of lines at the top that certificate_lines() has made, whatever the folder has now.
std::size_t own_certificate_lines(const TomlText& toml) {
  if (toml.line(0) != kSetupMark) return 0;
  std::size_t count = 1;
  for (; toml.line(count).starts_with("ca = [") || toml.line(count).starts_with("client = [");
       ++count)
    if (toml.line(count).find('/') != std::string::npos || !toml.line(count).ends_with(']'))
      return 0;
  return count == 1 ? 0 : count;
}

// Without the mirror the folder would have no hosts.toml, and its certificates would count.
bool is_generated(RuntimeFiles& files, const fs::path& path, const TomlText& toml) {
  return our_host(toml) != nullptr && toml.at({"host"}).size() == 1 && !files.has_backup(path) &&
         toml.tree().size() == std::max<std::size_t>(own_certificate_lines(toml), 1);
}

bool has_only_mirror(RuntimeFiles& files, const fs::path& folder) {
  const auto names = files.list(folder);
  const auto toml = read_toml(files, folder / kHostsFile);
  return names && names->size() == 1 && toml && is_generated(files, folder / kHostsFile, *toml);
}

// In the order in which containerd looks.
std::vector<fs::path> existing_folders(RuntimeFiles& files, const std::vector<fs::path>& roots,
                                       const std::string& registry) {
  std::vector<std::string> names = {registry, "_default"};
  if (const std::size_t colon = registry.rfind(':'); colon != registry.npos && colon > 0)
    names.insert(names.begin(),
                 absl::StrCat(registry.substr(0, colon), "_", registry.substr(colon + 1), "_"));
  std::vector<fs::path> found;
  for (const fs::path& root : roots)
    for (const std::string& name : names)
      if (files.has_folder(root / name)) found.push_back(root / name);
  return found;
}

// A mirror that has moved: each header of its host, and nothing else.
Status rename_host(RuntimeFiles& files, const fs::path& path, const TomlText& toml,
                   const std::string& from, const std::string& to) {
  nlohmann::json expected = toml.tree();
  expected["host"][to] = expected["host"][from];
  expected["host"].erase(from);
  std::string text = toml.with(0, 0, {});
  for (const TomlSection& section : toml.sections()) {
    if (!section.is_below({"host", from})) continue;
    std::string header = absl::StrCat("[host.", toml_quoted(to));
    for (std::size_t i = 2; i < section.path.size(); ++i)
      absl::StrAppend(&header, ".", toml_quoted(section.path[i]));
    P2P_ASSIGN(const TomlText now, TomlText::parse(text, toml.shown()));
    text = now.with(section.header, section.header + 1, {header + "]"});
  }
  return replace_toml(files, path, toml, text, expected, toml.line_of({"host", from}),
                      absl::StrCat("[host.", toml_quoted(to), "]"));
}

Status add_to_hosts(RuntimeFiles& files, const fs::path& folder, const std::string& mirror) {
  const fs::path path = folder / kHostsFile;
  P2P_ASSIGN(const std::optional<std::string> old, files.read(path));
  P2P_ASSIGN(const TomlText before, read_toml(files, path));
  if (!old || old->empty() || is_generated(files, path, before)) {
    P2P_ASSIGN(const std::vector<std::string> lines, certificate_lines(files, folder));
    files.replace(path, before.with(0, own_certificate_lines(before), lines));
  }
  P2P_ASSIGN(const TomlText toml, read_toml(files, path));
  const std::string url = "http://" + mirror;
  if (toml.at({"host", url}).is_object()) return {};
  if (const TomlSection* ours = our_host(toml))
    return rename_host(files, path, toml, ours->path[1], url);

  const auto first = std::ranges::find_if(toml.sections(), is_host);
  const std::size_t index = first == toml.sections().end() ? toml.lines().size() : first->begin;
  const std::string header = absl::StrCat("[host.", toml_quoted(url), "]");
  const std::string capabilities = R"(capabilities = ["pull", "resolve"])";
  nlohmann::json expected = toml.tree();
  expected["host"][url]["capabilities"] = {"pull", "resolve"};
  return replace_toml(
      files, path, toml,
      toml.with_section(index, {std::string(kSetupMark), header, "  " + capabilities}), expected,
      toml.line_of({"host"}), absl::StrCat(header, " with ", capabilities));
}

// The agent does not read hosts.toml, so it bypasses a cache that is not its own upstream.
Status note_bypassed_host(RuntimeFiles& files, const fs::path& folder, const std::string& registry,
                          const MirrorSetup& setup, RuntimeNotes& notes) {
  P2P_ASSIGN(const TomlText toml, read_toml(files, folder / kHostsFile));
  const auto next = std::ranges::find_if(toml.sections(), [&](const TomlSection& section) {
    return is_host(section) && endpoint_of(section.path[1]) != setup.mirror;
  });
  const std::string& url = setup.urls.contains(registry) ? setup.urls.at(registry) : registry;
  if (next != toml.sections().end() && endpoint_of(next->path[1]) != endpoint_of(url))
    notes.lines.push_back("the mirror bypasses the other hosts in " + toml.shown() +
                          "; to use one, pass --registry " + registry +
                          "=URL to the agent and to this command");
  return {};
}

}  // namespace

Result<std::string> restriction_in(RuntimeFiles& files, const std::filesystem::path& folder,
                                   const std::string& registry, const MirrorSetup& setup) {
  if (folder.empty()) return std::string();
  P2P_ASSIGN(const TomlText toml, read_toml(files, folder / kHostsFile));
  for (const char* capability : {"pull", "resolve"})
    if (!has_capability(toml, capability))
      return absl::StrCat(toml.shown(), " denies the server the capability \"", capability, "\"");
  const std::string server = endpoint_of(server_of(toml));
  const auto url = setup.urls.find(registry);
  if (server.empty() || server == endpoint_of(registry) || server == setup.mirror ||
      (url != setup.urls.end() && server == endpoint_of(url->second)))
    return std::string();
  // Without the credentials that a URL may have.
  return absl::StrCat(toml.shown(), " names the server ", server.substr(server.rfind('@') + 1),
                      " (to mirror it, pass --registry ", registry,
                      "=URL to the agent and to this command)");
}

Result<std::string> tls_exception_in(RuntimeFiles& files, const fs::path& root,
                                     const MirrorSetup& setup) {
  const auto is_exception = [&](const std::string& url, const nlohmann::json& host) {
    return endpoint_of(url) != setup.mirror &&
           (url.starts_with("http://") || setting_of(host, "skip_verify") == true);
  };
  P2P_ASSIGN(const std::vector<std::string> names, files.list(root));
  for (const std::string& name : names) {
    P2P_ASSIGN(const TomlText toml, read_toml(files, root / name / kHostsFile));
    bool found = is_exception(server_of(toml), toml.tree());
    for (const auto& host : setting_of(toml.tree(), "host").items())
      found |= is_exception(host.key(), host.value());
    if (found) return toml.shown() + " allows plain HTTP or unverified TLS";
  }
  return std::string();
}

fs::path hosts_folder_of(RuntimeFiles& files, const std::vector<fs::path>& roots,
                         const std::string& registry) {
  const std::vector<fs::path> folders = existing_folders(files, roots, registry);
  for (const fs::path& folder : folders)
    if (folder.filename() == "_default" || !has_only_mirror(files, folder)) return folder;
  return folders.empty() ? fs::path() : folders.front();
}

Status set_up_hosts(RuntimeFiles& files, const std::vector<fs::path>& roots,
                    const MirrorSetup& setup, RuntimeNotes& notes) {
  // Registries share _default, so a restriction for one of them keeps the mirror from all.
  std::map<fs::path, std::vector<std::string>> folders;
  for (const std::string& registry : setup.registries) {
    const fs::path there = hosts_folder_of(files, roots, registry);
    for (const fs::path& hiding : existing_folders(files, roots, registry)) {
      if (hiding == there) break;
      P2P_TRY(take_out_of_folder(files, hiding));
    }
    folders[there.empty() ? roots[0] / registry : there].push_back(registry);
  }
  for (const auto& [folder, registries] : folders) {
    std::string restriction;
    for (const std::string& registry : registries) {
      P2P_ASSIGN(restriction, restriction_in(files, folder, registry, setup));
      if (restriction.empty() && folder.parent_path() == kDockerHostsRoot) {
        P2P_ASSIGN(const bool is_ignored_already, has_other_hosts(files, folder));
        P2P_ASSIGN(restriction,
                   insecure_setting_of(files, folder.filename() == "_default" ? "" : registry));
        if (is_ignored_already) restriction.clear();
      }
      if (!restriction.empty()) break;
    }
    if (restriction.empty()) {
      P2P_TRY(add_to_hosts(files, folder, setup.mirror));
      for (const std::string& registry : registries)
        P2P_TRY(note_bypassed_host(files, folder, registry, setup, notes));
    } else {
      P2P_TRY(take_out_of_folder(files, folder));
      note_skipped(notes, absl::StrJoin(registries, ", "), restriction);
    }
  }
  if (!setup.prunes) return {};
  for (const fs::path& root : roots) {
    P2P_ASSIGN(const std::vector<std::string> names, files.list(root));
    for (const std::string& name : names)
      if (!folders.contains(root / name)) P2P_TRY(take_out_of_folder(files, root / name));
  }
  return {};
}

Result<bool> has_other_hosts(RuntimeFiles& files, const fs::path& folder) {
  P2P_ASSIGN(const TomlText toml, read_toml(files, folder / kHostsFile));
  return toml.at({"host"}).size() > (our_host(toml) != nullptr ? 1u : 0u);
}

Result<std::vector<std::string>> mirrors_in_hosts(RuntimeFiles& files, const fs::path& root) {
  P2P_ASSIGN(const std::vector<std::string> names, files.list(root));
  std::vector<std::string> urls;
  for (const std::string& name : names)
    if (const auto toml = read_toml(files, root / name / kHostsFile); toml && our_host(*toml))
      urls.push_back(our_host(*toml)->path[1]);
  return urls;
}

Status take_out_of_hosts(RuntimeFiles& files, const fs::path& root) {
  P2P_ASSIGN(const std::vector<std::string> names, files.list(root));
  for (const std::string& name : names) P2P_TRY(take_out_of_folder(files, root / name));
  return {};
}

Status take_out_of_folder(RuntimeFiles& files, const fs::path& folder) {
  const fs::path path = folder / kHostsFile;
  P2P_ASSIGN(const std::optional<std::string> old, files.read(path));
  if (!old || old->find(kSetupMark) == old->npos) return {};
  P2P_ASSIGN(TomlText toml, read_toml(files, path));
  if (const TomlSection* ours = our_host(toml)) {
    // The host's subtables, such as its headers, are removed with it.
    const KeyPath host = ours->path;
    for (std::size_t i = toml.sections().size(); i-- > 0;) {
      if (!toml.sections()[i].is_below(host)) continue;
      const std::string text = toml.without_section(toml.sections()[i]);
      P2P_ASSIGN(toml, TomlText::parse(text, toml.shown()));
    }
  }
  const bool is_ours =
      absl::StripAsciiWhitespace(toml.with(0, own_certificate_lines(toml), {})).empty();
  // An empty folder of a registry would hide what containerd reads for all others.
  files.restore(path, is_ours ? "" : toml.with(0, 0, {}), RuntimeFiles::Removal::kWithFolder);
  return {};
}

}  // namespace p2p::images::setup
