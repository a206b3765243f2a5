// registries.conf of Podman, CRI-O, Buildah and Skopeo, as containers-registries.conf(5),
// containers-registries.conf.d(5) and pkg/sysregistriesv2 of containers/image have it: of two
// entries with the same prefix the later file's counts alone, and in one file the first.
#include <algorithm>
#include <map>

#include "absl/strings/str_cat.h"
#include "images/route.h"
#include "images/setup/runtime_parts.h"

namespace p2p::images::setup {
namespace {

namespace fs = std::filesystem;

constexpr const char* kMainFile = "/etc/containers/registries.conf";
constexpr const char* kFolder = "/etc/containers/registries.conf.d";
// Early in the order, so that an entry that people add in a file of theirs counts and not ours.
constexpr const char* kOurFile = "/etc/containers/registries.conf.d/001-p2p.conf";
// Where it exists, root's Podman reads neither of the above.
constexpr const char* kRootsOwnFile = "/root/.config/containers/registries.conf";

Result<std::vector<fs::path>> all_files(RuntimeFiles& files) {
  std::vector<fs::path> paths = {kMainFile};
  P2P_ASSIGN(const std::vector<std::string> names, files.list(kFolder));
  for (const std::string& name : names)
    if (name.ends_with(".conf")) paths.push_back(fs::path(kFolder) / name);
  return paths;
}

// [[registry]]: what is said of the images whose names begin with the prefix.
struct Entry {
  fs::path path;
  std::size_t number = 0;  // which one of its file
  std::string location;
  bool is_blocked = false;
};

std::string text_of(const nlohmann::json& table, const char* key) {
  const auto value = table.find(key);
  std::string text = value != table.end() && value->is_string() ? value->get<std::string>() : "";
  while (text.ends_with('/')) text.pop_back();
  return text;
}

void collect(const fs::path& path, const TomlText& toml, std::map<std::string, Entry>& entries) {
  std::map<std::string, Entry> of_file;
  const nlohmann::json& all = toml.at({"registry"});
  for (std::size_t i = 0; all.is_array() && i < all.size(); ++i) {
    if (!all[i].is_object()) continue;
    const std::string location = text_of(all[i], "location"), prefix = text_of(all[i], "prefix");
    of_file.try_emplace(
        prefix.empty() ? location : prefix,
        Entry{path, i, location, all[i].value("blocked", nlohmann::json()) == true});
  }
  for (auto& [prefix, entry] : of_file) entries.insert_or_assign(prefix, std::move(entry));
}

// "docker.io" of "docker.io/library".
std::string registry_of(const std::string& place) { return place.substr(0, place.find('/')); }

// At the mirror the registry is the beginning of the path, where no port can stand, and no capital.
bool fits_path(const std::string& place) {
  const std::string registry = registry_of(place);
  return std::none_of(registry.begin(), registry.end(),
                      [](char c) { return c >= 'A' && c <= 'Z'; });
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

bool is_ours(const TomlText& toml, const TomlSection& section) {
  return section.header > 0 && toml.line(section.header - 1) == kSetupMark;
}

std::vector<std::string> mirror_lines(const std::string& location) {
  return {std::string(kSetupMark), "[[registry.mirror]]", "location = " + toml_quoted(location),
          "insecure = true"};
}

nlohmann::json mirror_value(const std::string& location) {
  nlohmann::json mirror;
  mirror["location"] = location;
  mirror["insecure"] = true;
  return mirror;
}

// Puts the mirror before the other mirrors of an entry.
Status add_mirror(RuntimeFiles& files, const Entry& entry, const std::string& mirror) {
  P2P_ASSIGN(const TomlText toml, read_toml(files, entry.path));
  const std::string location = place_at(mirror, entry.location);
  nlohmann::json expected = toml.tree();
  nlohmann::json& registry = expected["registry"][entry.number];
  if (!registry.contains("mirror")) registry["mirror"] = nlohmann::json::array();
  for (const nlohmann::json& each : registry["mirror"])
    if (each.is_object() && text_of(each, "location") == location) return {};

  const std::vector<TomlSection> sections = sections_of(toml, entry.number);
  const std::string by_hand = absl::StrCat(
      "[[registry.mirror]] with location = ", toml_quoted(location), " and insecure = true");
  const std::size_t line = toml.line_of({"registry", std::to_string(entry.number)});
  // One of ours, for a mirror that was elsewhere.
  std::size_t number = 0;
  for (const TomlSection& section : sections) {
    if (section.path != KeyPath{"registry", "mirror"}) continue;
    if (is_ours(toml, section)) {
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
  registry["mirror"].insert(registry["mirror"].begin(), mirror_value(location));
  const std::size_t index = sections.size() > 1 ? sections[1].begin
                            : sections.empty()  ? toml.lines().size()
                                                : sections[0].end;
  return replace_toml(files, entry.path, toml, toml.with_section(index, mirror_lines(location)),
                      expected, line, by_hand);
}

// An entry of our own file, for a registry that has none.
Status add_entry(RuntimeFiles& files, const std::string& registry, const std::string& mirror) {
  P2P_ASSIGN(const TomlText toml, read_toml(files, kOurFile));
  const std::string location = place_at(mirror, registry);
  nlohmann::json expected = toml.tree();
  nlohmann::json entry;
  entry["location"] = registry;
  entry["mirror"].push_back(mirror_value(location));
  expected["registry"].push_back(entry);
  std::vector<std::string> lines = {std::string(kSetupMark), "[[registry]]",
                                    "location = " + toml_quoted(registry), ""};
  for (std::string& line : mirror_lines(location)) lines.push_back(std::move(line));
  return replace_toml(files, kOurFile, toml, toml.with_section(toml.lines().size(), lines),
                      expected, 1, "[[registry]] with location = " + toml_quoted(registry));
}

// What is ours in a file, but for the mark: entries that we made go whole.
Result<std::string> without_our_mirrors(TomlText toml) {
  for (bool found = true; found;) {
    found = false;
    for (std::size_t i = toml.sections().size(); i-- > 0 && !found;) {
      const TomlSection& section = toml.sections()[i];
      if (!section.is_below({"registry"}) || !is_ours(toml, section)) continue;
      // People may have put mirrors of theirs into an entry of ours: then it stays.
      const bool has_more = section.path.size() == 1 && i + 1 < toml.sections().size() &&
                            toml.sections()[i + 1].path.size() > 1 &&
                            toml.sections()[i + 1].is_below({"registry"});
      const std::string text = has_more ? toml.with(section.header - 1, section.header, {})
                                        : toml.without_section(section, kSetupMark);
      P2P_ASSIGN(toml, TomlText::parse(text, toml.shown()));
      found = true;
    }
  }
  return toml.with(0, 0, {});
}

Status take_out_of(RuntimeFiles& files, const fs::path& path) {
  P2P_ASSIGN(const std::optional<std::string> old, files.read(path));
  if (!old || old->find(kSetupMark) == old->npos) return {};
  P2P_ASSIGN(TomlText toml, read_toml(files, path));
  P2P_ASSIGN(std::string text, without_our_mirrors(std::move(toml)));
  if (text.empty() && !files.has_backup(path))
    files.remove(path);
  else
    files.replace(path, std::move(text));
  return {};
}

// The old form of the main file has lists of names and no mirrors.
bool is_in_old_lists(const TomlText& toml, const std::string& registry) {
  for (const char* list : {"insecure", "block"})
    for (const nlohmann::json& each : toml.at({"registries", list, "registries"}))
      if (each == registry) return true;
  return false;
}

}  // namespace

Result<RuntimeNotes> set_up_podman(RuntimeFiles& files, const MirrorSetup& setup) {
  RuntimeNotes notes;
  P2P_ASSIGN(const std::vector<fs::path> paths, all_files(files));
  std::map<std::string, Entry> entries, ours;
  for (const fs::path& path : paths) {
    P2P_ASSIGN(const TomlText toml, read_toml(files, path));
    collect(path, toml, path == kOurFile ? ours : entries);
  }
  P2P_ASSIGN(const TomlText main, read_toml(files, kMainFile));

  // An entry of ours would hide one that people have added to the main file since.
  for (const auto& [prefix, entry] : ours)
    if (entries.contains(prefix)) {
      P2P_TRY(take_out_of(files, kOurFile));
      ours.clear();
      break;
    }
  const auto is_served = [&](const std::string& place) {
    return std::find(setup.registries.begin(), setup.registries.end(), registry_of(place)) !=
           setup.registries.end();
  };
  for (const auto& [prefix, entry] : entries) {
    if (entry.is_blocked || (!is_served(prefix) && !is_served(entry.location))) continue;
    if (is_served(entry.location) && !fits_path(entry.location)) continue;  // told below
    if (is_served(entry.location))
      P2P_TRY(add_mirror(files, entry, setup.mirror));
    else
      notes.lines.push_back(
          absl::StrCat(files.shown(entry.path).string(), " takes images of ", prefix, " from ",
                       entry.location.empty() ? "elsewhere" : entry.location,
                       ", which the mirror does not serve: they do not come through it"));
  }
  for (const std::string& registry : setup.registries) {
    if (!fits_path(registry)) {
      notes.lines.push_back(
          absl::StrCat("images of ", registry,
                       " do not come through the mirror: Podman cannot ask one for "
                       "a name with capital letters"));
      continue;
    }
    if (entries.contains(registry)) continue;
    if (is_in_old_lists(main, registry)) {
      notes.lines.push_back(absl::StrCat(
          main.shown(), " has ", registry,
          " in a list of its old form, which knows no mirrors: ", "write it as [[registry]]"));
    } else if (const auto made = ours.find(registry); made != ours.end()) {
      P2P_TRY(add_mirror(files, made->second, setup.mirror));
    } else {
      P2P_TRY(add_entry(files, registry, setup.mirror));
    }
  }
  P2P_ASSIGN(const std::optional<std::string> own, files.read(kRootsOwnFile));
  if (own)
    notes.lines.push_back(absl::StrCat("root's Podman reads ", files.shown(kRootsOwnFile).string(),
                                       " and not ", main.shown(), ": it does not ask the mirror"));
  notes.lines.push_back(
      "Podman reads this at each pull; a running CRI-O after `systemctl reload crio`");
  return notes;
}

Result<RuntimeNotes> take_out_of_podman(RuntimeFiles& files) {
  P2P_ASSIGN(const std::vector<fs::path> paths, all_files(files));
  for (const fs::path& path : paths) P2P_TRY(take_out_of(files, path));
  return RuntimeNotes();
}

}  // namespace p2p::images::setup
