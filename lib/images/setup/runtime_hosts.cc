// hosts.toml, as containerd's docs/hosts.md and core/remotes/docker/config/hosts.go have it.
#include <algorithm>
#include <map>
#include <span>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "content/import_registry.h"
#include "images/setup/runtime_parts.h"

namespace p2p::images::setup {
namespace {

constexpr const char* kServesAll = R"(capabilities = ["pull", "resolve"])";
constexpr const char* kServesDigests = R"(capabilities = ["pull"])";
// The parser of containerd up to 2.1, which earlier versions of Docker use, rejects "referrers",
// and then ignores the whole file.
constexpr const char* kServesReferrers =
    R"(capabilities = ["pull", "resolve", "referrers"] # for Docker 29.1 and later)";
// An empty list suits every parser, but includes "push". Imports have no registry to push to.
constexpr const char* kServesImports = "capabilities = [] # all, including referrers";
// A table's name must be unique, so the mirror's second entry spells out the default path.
constexpr const char* kFallbackSuffix = "/v2";

// One spelling for all URLs of a registry's API.
std::string endpoint_of(absl::string_view url) {
  for (const char* scheme : {"https://", "http://"}) absl::ConsumePrefix(&url, scheme);
  for (const char* suffix : {"/", "/v2", ":443"}) absl::ConsumeSuffix(&url, suffix);
  return std::string(url == "registry-1.docker.io" || url == "index.docker.io" ? "docker.io" : url);
}

// Whether the URL is neither the registry, nor the mirror, nor the agent's upstream.
bool is_cache(const std::string& url, const std::string& registry, const MirrorSetup& setup) {
  const std::string server = endpoint_of(url);
  const bool is_upstream =
      setup.urls.contains(registry) && server == endpoint_of(setup.urls.at(registry));
  return !server.empty() && server != endpoint_of(registry) && server != setup.mirror &&
         !is_upstream;
}

std::string cache_advice(const std::string& registry) {
  return " (to mirror it, pass --registry " + registry + "=URL to the agent and to this command)";
}

std::string server_of(const TomlText& toml) {
  const nlohmann::json& server = setting_of(toml.tree(), "server");
  return server.is_string() ? server.get<std::string>() : "";
}

// An empty list allows everything.
bool has_capability(const nlohmann::json& host, const char* name) {
  const nlohmann::json& list = setting_of(host, "capabilities");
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
const TomlSection* our_host(const TomlText& toml, std::string_view suffix = "") {
  for (const TomlSection& section : toml.sections())
    if (section.path.size() == 2 && is_host(section) && section.is_ours &&
        section.path[1].ends_with(suffix))
      return &section;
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

// A host's subtables, such as its headers, are removed with it.
Result<TomlText> without_our_hosts(TomlText toml, std::string_view suffix) {
  while (const TomlSection* const ours = our_host(toml, suffix)) {
    const KeyPath host = ours->path;
    for (std::size_t i = toml.sections().size(); i-- > 0;)
      if (toml.sections()[i].is_below(host))
        P2P_SET(toml, TomlText::parse(toml.without_section(toml.sections()[i]), toml.shown()));
  }
  return toml;
}

// Returns false if an operator has written or edited the mirror's capabilities.
bool replace_capabilities(RuntimeFiles& files, const fs::path& path, const TomlText& toml,
                          const std::string& from, const std::string& to,
                          std::string_view suffix = "") {
  const TomlSection* const ours = our_host(toml, suffix);
  const std::size_t number = ours ? toml.line_of({"host", ours->path[1], "capabilities"}) : 0;
  if (number == 0 || toml.line(number - 1) != from) return false;
  files.replace(path, toml.with(number - 1, number, {"  " + to}));
  return true;
}

Status insert_host(RuntimeFiles& files, const fs::path& path, const TomlText& toml,
                   std::size_t index, const std::string& url) {
  const std::string header = absl::StrCat("[host.", toml_quoted(url), "]");
  nlohmann::json expected = toml.tree();
  expected["host"][url]["capabilities"] = {"pull", "resolve"};
  const std::string text =
      toml.with_section(index, {std::string(kSetupMark), header, absl::StrCat("  ", kServesAll)});
  return replace_toml(files, path, toml, text, expected, toml.line_of({"host"}),
                      header + " with " + kServesAll);
}

Status add_to_hosts(RuntimeFiles& files, const fs::path& folder, const std::string& mirror) {
  const fs::path path = folder / kHostsFile;
  P2P_ASSIGN(const std::optional<std::string> old, files.read(path));
  P2P_ASSIGN(const TomlText before, read_toml(files, path));
  if (!old || old->empty() || is_generated(files, path, before)) {
    P2P_ASSIGN(const std::vector<std::string> lines, certificate_lines(files, folder));
    files.replace(path, before.with(0, own_certificate_lines(before), lines));
  } else if (our_host(before, kFallbackSuffix) != nullptr) {  // the cache may be gone by now
    P2P_ASSIGN(const TomlText rest, without_our_hosts(before, kFallbackSuffix));
    files.replace(path, rest.with(0, 0, {}));
    replace_capabilities(files, path, rest, kServesDigests, kServesAll);
  }
  P2P_ASSIGN(const TomlText offered, read_toml(files, path));  // offer_referrers() decides anew
  replace_capabilities(files, path, offered, kServesReferrers, kServesAll);
  P2P_ASSIGN(const TomlText toml, read_toml(files, path));
  const std::string url = "http://" + mirror;
  if (toml.at({"host", url}).is_object()) return {};
  if (const TomlSection* ours = our_host(toml))
    return rename_host(files, path, toml, ours->path[1], url);

  const auto first = std::ranges::find_if(toml.sections(), is_host);
  const std::size_t index = first == toml.sections().end() ? toml.lines().size() : first->begin;
  return insert_host(files, path, toml, index, url);
}

// The agent does not read hosts.toml, and a cache may have other images under the same tags. So the
// mirror serves only digests before such a cache, and tags after all other hosts.
Status leave_tags_to_cache(RuntimeFiles& files, const fs::path& path, const std::string& registry,
                           const MirrorSetup& setup, RuntimeNotes& notes) {
  P2P_ASSIGN(TomlText toml, read_toml(files, path));
  const auto next = std::ranges::find_if(toml.sections(), [&](const TomlSection& section) {
    return is_host(section) && endpoint_of(section.path[1]) != setup.mirror &&
           has_capability(toml.at({"host", section.path[1]}), "resolve");
  });
  if (next == toml.sections().end() || !is_cache(next->path[1], registry, setup)) return {};
  if (!replace_capabilities(files, path, toml, kServesAll, kServesDigests)) return {};
  notes.lines.push_back("layers come from the mirror, but tags from the cache in " + toml.shown() +
                        cache_advice(registry));
  P2P_SET(toml, read_toml(files, path));
  return insert_host(files, path, toml, toml.lines().size(),
                     "http://" + setup.mirror + kFallbackSuffix);
}

// Docker 29.1 and later request the referrers of an attested image. For an import or in an outage,
// only the mirror can respond. But containerd's client fails with the error of any host that it has
// asked unless another one sends a list, so the pull then needs the agent if the registry has no
// referrers API. `is_wanted` says whether this host accepts that.
Status offer_referrers(RuntimeFiles& files, const fs::path& folder, bool is_wanted,
                       ReferrersSupport support, RuntimeNotes& notes) {
  const fs::path path = folder / kHostsFile;
  P2P_ASSIGN(const TomlText toml, read_toml(files, path));
  if (folder.filename() == kImportRegistry) {
    replace_capabilities(files, path, toml, kServesAll, kServesImports);
    return {};
  }
  if (!is_wanted || support == ReferrersSupport::kNo) return {};

  // In doubt, an operator's settings must not be lost to an earlier parser.
  const std::string_view suffix = our_host(toml, kFallbackSuffix) ? kFallbackSuffix : "";
  const TomlSection* const ours = our_host(toml, suffix);
  if (support == ReferrersSupport::kYes || is_generated(files, path, toml))
    replace_capabilities(files, path, toml, kServesAll, kServesReferrers, suffix);
  else if (ours != nullptr && !has_capability(toml.at(ours->path), "referrers"))
    notes.lines.push_back(
        "cannot tell the version of dockerd; for Docker 29.1 or later, add \"referrers\" to the "
        "mirror's capabilities in " +
        toml.shown());
  return {};
}

// The folder "host_5000_" is that of "host:5000".
std::string registry_of_folder(std::string name) {
  if (!name.ends_with('_')) return name;
  name.pop_back();
  std::ranges::replace(name, '_', ':');
  return name;
}

// Returns a folder with settings that a _default in the first root would hide, or an empty path.
// nerdctl reads Docker's root too, whatever containerd's configuration says.
Result<fs::path> hidden_by_default(RuntimeFiles& files, std::vector<fs::path> roots) {
  roots.emplace_back(kDockerHostsRoot);
  for (const fs::path& root : std::span(roots).subspan(1)) {
    P2P_ASSIGN(const std::vector<std::string> names, files.list(root));
    for (const std::string& name : names) {
      if (!files.has_folder(root / name) || has_only_mirror(files, root / name)) continue;
      const fs::path first = hosts_folder_of(files, {roots[0]}, registry_of_folder(name));
      if (first.empty() || has_only_mirror(files, first)) return root / name;
    }
  }
  return fs::path();
}

// Makes the folder _default for the patterns. Returns the names to set up: the registries, the
// patterns unless they are skipped, and their matches that have a folder of their own.
Result<std::vector<std::string>> expand_patterns(RuntimeFiles& files,
                                                 const std::vector<fs::path>& roots,
                                                 const MirrorSetup& setup, RuntimeNotes& notes) {
  std::vector<std::string> wanted = setup.registries;
  if (setup.patterns.empty()) return wanted;
  for (const fs::path& root : roots) {
    P2P_ASSIGN(const std::vector<std::string> names, files.list(root));
    for (const std::string& name : names)
      if (const std::string registry = registry_of_folder(name);
          matches_any_pattern(registry, setup) && std::ranges::count(wanted, registry) == 0)
        wanted.push_back(registry);
  }

  const fs::path folder = roots[0] / "_default";
  if (!files.has_folder(folder) || has_only_mirror(files, folder)) {
    P2P_ASSIGN(const fs::path hidden, hidden_by_default(files, roots));
    if (!hidden.empty()) {
      P2P_TRY(take_out_of_folder(files, folder));
      note_skipped(
          notes, absl::StrJoin(setup.patterns, ", "),
          absl::StrCat("a _default would hide ", files.shown(hidden).string(),
                       "; copy that folder to ", files.shown(roots[0]).string(), " and retry"));
      return wanted;
    }
    P2P_TRY(add_to_hosts(files, folder, setup.mirror));
  }
  wanted.insert(wanted.end(), setup.patterns.begin(), setup.patterns.end());
  return wanted;
}

}  // namespace

Result<std::string> restriction_in(RuntimeFiles& files, const std::filesystem::path& folder,
                                   const std::string& registry, const MirrorSetup& setup) {
  if (folder.empty()) return std::string();
  P2P_ASSIGN(const TomlText toml, read_toml(files, folder / kHostsFile));
  for (const char* capability : {"pull", "resolve"})
    if (!has_capability(toml.tree(), capability))
      return absl::StrCat(toml.shown(), " denies the server the capability \"", capability, "\"");
  const std::string server = endpoint_of(server_of(toml));
  if (!is_cache(server_of(toml), registry, setup)) return std::string();
  // Without the credentials that a URL may have.
  return absl::StrCat(toml.shown(), " names the server ", server.substr(server.rfind('@') + 1),
                      cache_advice(registry));
}

void note_bypassed_cache(const nlohmann::json& mirrors, const std::string& registry,
                         const std::string& file, const MirrorSetup& setup, RuntimeNotes& notes) {
  const nlohmann::json& next = mirrors.is_array() && mirrors.size() > 1 ? mirrors[1] : mirrors;
  const nlohmann::json& url = next.is_object() ? setting_of(next, "location") : next;
  const std::string text = url.is_string() ? url.get<std::string>() : "";
  if (is_cache(text, registry, setup) && !text.starts_with(setup.mirror))
    notes.lines.push_back("warning: pulls bypass the cache in " + file + cache_advice(registry));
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
  P2P_ASSIGN(const std::vector<std::string> wanted, expand_patterns(files, roots, setup, notes));
  // Registries share _default, so a restriction for one of them keeps the mirror from all.
  std::map<fs::path, std::vector<std::string>> folders;
  for (const std::string& registry : wanted) {
    const fs::path there = hosts_folder_of(files, roots, registry);
    for (const fs::path& hiding : existing_folders(files, roots, registry)) {
      if (hiding == there) break;
      P2P_TRY(take_out_of_folder(files, hiding));
    }
    folders[there.empty() ? roots[0] / registry : there].push_back(registry);
  }
  const bool is_docker = roots[0] == kDockerHostsRoot;
  const auto support = is_docker && !folders.empty() ? referrers_support_of_docker(files)
                                                     : ReferrersSupport::kUnknown;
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
      // The capability stays, since the agent may just be down during this run.
      P2P_ASSIGN(const std::optional<std::string> before, files.read(folder / kHostsFile));
      const bool wants_referrers =
          setup.has_replica_space || absl::StrContains(before.value_or(""), kServesReferrers);
      P2P_TRY(add_to_hosts(files, folder, setup.mirror));
      for (const std::string& registry : registries)
        P2P_TRY(leave_tags_to_cache(files, folder / kHostsFile, registry, setup, notes));
      if (is_docker) P2P_TRY(offer_referrers(files, folder, wants_referrers, support, notes));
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
  P2P_SET(toml, without_our_hosts(toml, ""));
  const bool is_ours =
      absl::StripAsciiWhitespace(toml.with(0, own_certificate_lines(toml), {})).empty();
  // An empty folder of a registry would hide what containerd reads for all others.
  files.restore(path, is_ours ? "" : toml.with(0, 0, {}), RuntimeFiles::Removal::kWithFolder);
  return {};
}

}  // namespace p2p::images::setup
