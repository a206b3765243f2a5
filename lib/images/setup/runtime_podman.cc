// registries.conf of Podman, CRI-O, Buildah and Skopeo, as containers-registries.conf(5),
// containers-registries.conf.d(5) and pkg/sysregistriesv2 of containers/image have it: of two
// entries with the same prefix the later file's counts alone, and in one file the first.
#include <algorithm>
#include <map>
#include <string>
#include <string_view>

#include "absl/strings/str_cat.h"
#include "images/route.h"
#include "images/setup/runtime_parts.h"

namespace p2p::images::setup {
namespace {

// A prefix without a port matches the host on every port.
bool prefix_matches(std::string_view prefix, std::string_view name) {
  constexpr std::string_view kSeparators = ":/@";
  if (prefix.starts_with("*."))
    return name.substr(0, name.find_first_of(kSeparators)).ends_with(prefix.substr(1));
  return name == prefix ||
         (name.starts_with(prefix) && kSeparators.find(name[prefix.size()]) != kSeparators.npos);
}

// The policy in the registries.conf files of Podman and CRI-O. Only the entry with the longest
// matching prefix applies to an image, and a block stops the registry but not its mirrors.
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
  std::string forbids_mirror(const std::string& prefix, const std::string& location) const {
    const auto* const of_location = rule_for(location);
    for (const auto& each : rules_) {
      // A redirected pull is also subject to the blocks at its destination.
      const bool applies = each.first == prefix || &each == of_location ||
                           (prefix != location && prefix_matches(location, each.first));
      if (applies && each.second.is_blocked)
        return absl::StrCat(each.second.file, " blocks ", each.first);
    }
    return {};
  }

  std::string forbids_new_entry(const std::string& registry) const {
    const auto* const found = rule_for(registry);
    if (found == nullptr) return {};
    const auto& [prefix, rule] = *found;
    if (rule.is_blocked) return absl::StrCat(rule.file, " blocks ", prefix);
    if (!rule.has_settings) return {};
    return absl::StrCat("a new entry would hide the settings for ", prefix, " in ", rule.file,
                        "; write a [[registry]] entry for ", registry, " and retry");
  }

 private:
  using Rules = std::map<std::string, Rule>;
  const Rules::value_type* rule_for(const std::string& name) const {
    const Rules::value_type* longest = nullptr;
    for (const auto& each : rules_)
      if (prefix_matches(each.first, name) &&
          (longest == nullptr || each.first.size() > longest->first.size()))
        longest = &each;
    return longest;
  }

  Rules rules_;
};

namespace fs = std::filesystem;

constexpr const char* kMainFile = "/etc/containers/registries.conf";
constexpr const char* kFolder = "/etc/containers/registries.conf.d";
// Early in the order, so that an entry that people add in a file of theirs counts and not ours.
constexpr const char* kOurFile = "/etc/containers/registries.conf.d/001-p2p.conf";
// Where it exists, root's Podman reads neither of the above.
constexpr const char* kRootsOwnFile = "/root/.config/containers/registries.conf";
// Root's Podman reads this after the host's files. It is never changed.
constexpr const char* kRootsOwnFolder = "/root/.config/containers/registries.conf.d";

Result<std::vector<fs::path>> drop_ins(RuntimeFiles& files, const fs::path& folder) {
  std::vector<fs::path> paths;
  P2P_ASSIGN(const std::vector<std::string> names, files.list(folder));
  for (const std::string& name : names)
    if (name.ends_with(".conf")) paths.push_back(folder / name);
  return paths;
}

Result<std::vector<fs::path>> all_files(RuntimeFiles& files) {
  P2P_ASSIGN(std::vector<fs::path> paths, drop_ins(files, kFolder));
  paths.insert(paths.begin(), kMainFile);
  return paths;
}

// [[registry]]: what is said of the images whose names begin with the prefix.
struct Entry {
  fs::path path;
  std::size_t number = 0;  // which one of its file
  std::string location;
};

std::string text_of(const nlohmann::json& value) {
  std::string text = value.is_string() ? value.get<std::string>() : "";
  while (text.ends_with('/')) text.pop_back();
  return text;
}

std::string text_of(const nlohmann::json& table, const char* key) {
  return text_of(setting_of(table, key));
}

// "docker.io" of "docker.io/library".
std::string registry_of(const std::string& place) { return place.substr(0, place.find('/')); }

// At the mirror the registry is the beginning of the path, where no port can stand, and no capital.
bool fits_path(const std::string& place) {
  return std::ranges::none_of(registry_of(place), [](char c) { return c >= 'A' && c <= 'Z'; });
}

std::string place_at(const std::string& mirror, const std::string& place) {
  const std::string registry = registry_of(place);
  return absl::StrCat(mirror, "/", images::path_of_registry(registry),
                      place.substr(registry.size()));
}

// The sections of the entry: its own, then those of its mirrors.
std::vector<TomlSection> sections_of(const TomlText& toml, std::size_t number) {
  std::vector<TomlSection> sections;
  std::size_t count = 0;
  for (const TomlSection& section : toml.sections()) {
    if (section.path == KeyPath{"registry"}) ++count;
    if (count == number + 1 && section.is_below({"registry"})) sections.push_back(section);
  }
  return sections;
}

// Puts the mirror before the other mirrors of an entry.
Status add_mirror(RuntimeFiles& files, const Entry& entry, const std::string& mirror) {
  P2P_ASSIGN(const TomlText toml, read_toml(files, entry.path));
  const std::string location = place_at(mirror, entry.location);
  nlohmann::json expected = toml.tree();
  nlohmann::json& registry = expected["registry"][entry.number];
  if (!registry.contains("mirror")) registry["mirror"] = nlohmann::json::array();
  for (const nlohmann::json& each : registry["mirror"])
    if (text_of(each, "location") == location) return {};

  const std::vector<TomlSection> sections = sections_of(toml, entry.number);
  const std::string by_hand = absl::StrCat(
      "[[registry.mirror]] with location = ", toml_quoted(location), " and insecure = true");
  const std::size_t line = toml.line_of({"registry", std::to_string(entry.number)});
  // One of ours, for a mirror that was elsewhere.
  std::size_t number = 0;
  for (const TomlSection& section : sections) {
    if (section.path != KeyPath{"registry", "mirror"}) continue;
    if (section.is_ours) {
      const std::size_t old = toml.line_of(
          {"registry", std::to_string(entry.number), "mirror", std::to_string(number), "location"});
      if (old == 0) break;
      registry["mirror"][number]["location"] = location;
      return replace_toml(files, entry.path, toml,
                          toml.with(old - 1, old, {"location = " + toml_quoted(location)}),
                          expected, line, by_hand);
    }
    ++number;
  }
  registry["mirror"].insert(registry["mirror"].begin(),
                            nlohmann::json{{"location", location}, {"insecure", true}});
  const std::size_t index = sections.size() > 1 ? sections[1].begin
                            : sections.empty()  ? toml.lines().size()
                                                : sections[0].end;
  const std::string text =
      toml.with_section(index, {std::string(kSetupMark), "[[registry.mirror]]",
                                "location = " + toml_quoted(location), "insecure = true"});
  return replace_toml(files, entry.path, toml, text, expected, line, by_hand);
}

// An entry of our own file, for a registry that has none.
Status add_entry(RuntimeFiles& files, const std::string& registry, const std::string& mirror) {
  P2P_ASSIGN(const TomlText toml, read_toml(files, kOurFile));
  const std::string line = "location = " + toml_quoted(registry);
  nlohmann::json expected = toml.tree();
  expected["registry"].push_back({{"location", registry}});
  const std::string text =
      toml.with_section(toml.lines().size(), {std::string(kSetupMark), "[[registry]]", line});
  P2P_TRY(replace_toml(files, kOurFile, toml, text, expected, 1, "[[registry]] with " + line));
  return add_mirror(files, {kOurFile, expected["registry"].size() - 1, registry}, mirror);
}

// Whether an entry says more than its name and our mirror.
bool has_settings(const TomlText& toml, std::size_t number) {
  nlohmann::json entry = setting_of(toml.tree(), "registry")[number];
  const std::string prefix = text_of(entry, "prefix"), location = text_of(entry, "location");
  if (!prefix.empty() && !location.empty() && prefix != location) return true;
  std::size_t our_mirrors = 0;
  for (const TomlSection& section : sections_of(toml, number))
    our_mirrors += section.path.size() > 1 && section.is_ours;
  if (setting_of(entry, "mirror").size() > our_mirrors) return true;
  for (const char* key : {"prefix", "location", "mirror"}) entry.erase(key);
  return !entry.empty();
}

// Removes our mirror from an entry. An entry that we made goes too, unless it has gained settings.
Status take_out_of_entry(RuntimeFiles& files, const fs::path& path, std::size_t number) {
  P2P_ASSIGN(TomlText toml, read_toml(files, path));
  for (std::size_t i = sections_of(toml, number).size(); i-- > 0;) {
    const TomlSection section = sections_of(toml, number)[i];
    if (!section.is_ours || !section.is_list) continue;
    const std::string text = i == 0 && has_settings(toml, number)
                                 ? toml.with(section.header - 1, section.header, {})
                                 : toml.without_section(section);
    P2P_ASSIGN(toml, TomlText::parse(text, toml.shown()));
    files.restore(path, text);
  }
  return {};
}

// The entries that count, by prefix.
struct Registries {
  std::map<std::string, Entry> theirs;
  std::map<std::string, Entry> ours;  // they exist only for the mirror
  PodmanPolicy policy;                // as it is without ours

  void collect(const fs::path& path, const TomlText& toml) {
    // The old form of the main file has lists of names and no mirrors.
    for (const bool blocks : {false, true})
      for (const nlohmann::json& each :
           toml.at({"registries", blocks ? "block" : "insecure", "registries"}))
        policy.add(text_of(each), {toml.shown() + " (old form)", blocks, true});
    const nlohmann::json& all = setting_of(toml.tree(), "registry");
    for (std::size_t i = all.is_array() ? all.size() : 0; i-- > 0;) {
      if (!all[i].is_object()) continue;
      const Entry entry{path, i, text_of(all[i], "location")};
      std::string prefix = text_of(all[i], "prefix");
      if (prefix.empty()) prefix = entry.location;
      const PodmanPolicy::Rule rule{toml.shown(), setting_of(all[i], "blocked") == true,
                                    has_settings(toml, i)};
      if (path == kOurFile && !rule.has_settings) {
        ours[prefix] = entry;
      } else if (path.parent_path() != kRootsOwnFolder) {
        theirs[prefix] = entry;
        policy.add(prefix, rule);
      } else if (rule.is_blocked ||
                 (rule.has_settings && prefix.starts_with("*.") && !theirs.contains(prefix))) {
        // Root's rules may add to the restrictions, but must not lift them for other users.
        policy.add(prefix, rule);
      }
    }
  }
};

Result<Registries> read_registries(RuntimeFiles& files, const MirrorSetup& setup) {
  P2P_ASSIGN(std::vector<fs::path> paths, all_files(files));
  if (setup.reads_roots_home) {
    P2P_ASSIGN(const std::vector<fs::path> of_root, drop_ins(files, kRootsOwnFolder));
    paths.insert(paths.end(), of_root.begin(), of_root.end());
  }
  Registries registries;
  for (const fs::path& path : paths) {
    P2P_ASSIGN(const TomlText toml, read_toml(files, path));
    registries.collect(path, toml);
  }
  return registries;
}

bool is_listed(const MirrorSetup& setup, const std::string& place) {
  return std::ranges::count(setup.registries, registry_of(place)) > 0;
}

// Takes out what an earlier run added, if the policy now forbids it or it is to be pruned.
Status remove_stale_mirrors(RuntimeFiles& files, const MirrorSetup& setup) {
  const auto is_pruned = [&](const Entry& entry) {
    return setup.prunes && !is_listed(setup, entry.location);
  };
  P2P_ASSIGN(const Registries found, read_registries(files, setup));
  std::vector<Entry> stale;
  for (const auto& [prefix, entry] : found.ours)
    if (is_pruned(entry) || found.theirs.contains(prefix) ||
        !found.policy.forbids_new_entry(prefix).empty())
      stale.push_back(entry);
  for (const auto& [prefix, entry] : found.theirs)
    if (is_pruned(entry) || !found.policy.forbids_mirror(prefix, entry.location).empty())
      stale.push_back(entry);
  // Removing an entry renumbers the later ones.
  std::ranges::sort(stale, std::greater(), &Entry::number);
  for (const Entry& entry : stale) P2P_TRY(take_out_of_entry(files, entry.path, entry.number));
  return {};
}

}  // namespace

Result<RuntimeNotes> set_up_podman(RuntimeFiles& files, const MirrorSetup& setup) {
  RuntimeNotes notes;
  P2P_TRY(remove_stale_mirrors(files, setup));
  P2P_ASSIGN(const Registries found, read_registries(files, setup));
  for (const auto& [prefix, entry] : found.theirs) {
    if (!is_listed(setup, prefix) && !is_listed(setup, entry.location)) continue;
    if (is_listed(setup, entry.location) && !fits_path(entry.location)) continue;  // told below
    if (const std::string why = found.policy.forbids_mirror(prefix, entry.location); !why.empty())
      note_skipped(notes, prefix, why);
    else if (is_listed(setup, entry.location))
      P2P_TRY(add_mirror(files, entry, setup.mirror));
    else
      notes.skipped.push_back(
          absl::StrCat(files.shown(entry.path).string(), " redirects ", prefix, " to ",
                       entry.location.empty() ? "another registry" : entry.location,
                       ", which the mirror does not serve; these images bypass it"));
    P2P_ASSIGN(const TomlText toml, read_toml(files, entry.path));
    if (std::ranges::any_of(sections_of(toml, entry.number), &TomlSection::is_ours))
      note_bypassed_cache(setting_of(toml.at({"registry"})[entry.number], "mirror"),
                          registry_of(entry.location), toml.shown(), setup, notes);
  }
  for (const std::string& registry : setup.registries) {
    if (!fits_path(registry)) {
      note_skipped(notes, registry, "Podman rejects capital letters in a mirror's path");
      continue;
    }
    if (found.theirs.contains(registry)) continue;
    if (const std::string why = found.policy.forbids_new_entry(registry); !why.empty()) {
      note_skipped(notes, registry, why);
    } else if (const auto made = found.ours.find(registry); made != found.ours.end()) {
      P2P_TRY(add_mirror(files, made->second, setup.mirror));
    } else {
      P2P_TRY(add_entry(files, registry, setup.mirror));
    }
  }
  std::optional<std::string> own;
  if (setup.reads_roots_home) P2P_SET(own, files.read(kRootsOwnFile));
  if (own)
    notes.lines.push_back(absl::StrCat("root's Podman reads ", files.shown(kRootsOwnFile).string(),
                                       " instead of ", files.shown(kMainFile).string(),
                                       ", so it does not use the mirror"));
  notes.lines.push_back("Podman needs no restart; a running CRI-O needs `systemctl reload crio`");
  return notes;
}

Result<RuntimeNotes> take_out_of_podman(RuntimeFiles& files, const MirrorSetup&) {
  P2P_ASSIGN(const std::vector<fs::path> paths, all_files(files));
  for (const fs::path& path : paths) {
    P2P_ASSIGN(const std::optional<std::string> old, files.read(path));
    if (!old || old->find(kSetupMark) == old->npos) continue;
    P2P_ASSIGN(const TomlText toml, read_toml(files, path));
    for (std::size_t number = toml.at({"registry"}).size(); number-- > 0;)
      P2P_TRY(take_out_of_entry(files, path, number));
  }
  return RuntimeNotes();
}

}  // namespace p2p::images::setup
