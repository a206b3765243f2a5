// Docker's daemon.json, as its documentation and daemon/config/config.go have it: the daemon does
// not start where a flag says what the file says. From version 29 on its images are containerd's,
// and /etc/docker/certs.d has a hosts.toml for each registry.
#include <algorithm>
#include <fstream>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "base/json.h"
#include "base/text.h"
#include "images/name.h"
#include "images/setup/runtime_parts.h"

namespace p2p::images::setup {
namespace {

namespace fs = std::filesystem;

constexpr const char* kKey = "registry-mirrors";
constexpr const char* kHub = "docker.io";
// JSON has no comments, so this file says which entry of registry-mirrors is ours.
constexpr const char* kEntryRecord = "/etc/docker/p2p-mirror";
constexpr std::string_view kJsonWhitespace = " \t\r\n";

// ---- flags of the daemon ----

struct FlagLine {
  std::string shown;  // FILE:LINE
  std::string text;
  bool is_of_unit = false;
};

// The lines that may hold flags. An empty ExecStart= takes back those before it, as systemd.unit(5)
// says.
Status append_flag_lines(RuntimeFiles& files, const fs::path& path, bool is_unit,
                         std::vector<FlagLine>& lines) {
  P2P_ASSIGN(const std::optional<std::string> text, files.read(path));
  if (!text) return {};
  std::size_t number = 0;
  bool goes_on = false;
  for (const std::string& each : lines_with_ends(*text)) {
    ++number;
    const std::string_view line = trimmed(each);
    if (line.starts_with('#') || line.starts_with(';')) continue;
    if (is_unit && line == "ExecStart=")
      std::erase_if(lines, [](const FlagLine& old) { return old.is_of_unit; });
    if (!is_unit || goes_on || line.starts_with("ExecStart=") || line.starts_with("Environment="))
      lines.push_back(
          {absl::StrCat(files.shown(path).string(), ":", number), std::string(line), is_unit});
    goes_on = line.ends_with('\\') && !lines.empty();
  }
  return {};
}

Result<std::vector<FlagLine>> flag_lines(RuntimeFiles& files) {
  std::vector<FlagLine> lines;
  for (const char* folder :
       {"/etc/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system"}) {
    const fs::path unit = fs::path(folder) / "docker.service";
    P2P_ASSIGN(const std::optional<std::string> text, files.read(unit));
    if (!text) continue;
    P2P_TRY(append_flag_lines(files, unit, true, lines));
    break;
  }
  const fs::path drop_ins = "/etc/systemd/system/docker.service.d";
  P2P_ASSIGN(const std::vector<std::string> names, files.list(drop_ins));
  for (const std::string& name : names)
    if (name.ends_with(".conf")) P2P_TRY(append_flag_lines(files, drop_ins / name, true, lines));
  for (const char* variables : {"/etc/default/docker", "/etc/sysconfig/docker"})
    P2P_TRY(append_flag_lines(files, variables, false, lines));
  return lines;
}

// Where the daemon's configuration is, after a look at its flags.
Result<fs::path> config_place(RuntimeFiles& files) {
  P2P_ASSIGN(const std::vector<FlagLine> lines, flag_lines(files));
  fs::path place = kDockerConfig;
  for (const FlagLine& line : lines) {
    if (line.text.find("--registry-mirror") != line.text.npos)
      return usage_error(line.shown, ": dockerd has the flag --registry-mirror, and would ",
                         "not start if ", kDockerConfig, " also had ", kKey,
                         "; move the flag's value to that file and retry");
    constexpr std::string_view kFlag = "--config-file";
    const std::size_t at = line.text.find(kFlag);
    if (at == line.text.npos) continue;
    std::string_view value = std::string_view(line.text).substr(at + kFlag.size());
    value.remove_prefix(std::min(value.find_first_not_of(" =\"'"), value.size()));
    value = value.substr(0, value.find_first_of(" \t\"'"));
    if (value.starts_with('/')) place = std::string(value);
  }
  return place;
}

// ---- daemon.json as text ----

// Where a member of the outermost object stands in a text that is JSON.
struct Member {
  std::string key;
  std::size_t begin = 0;  // of the key
  std::size_t value = 0, end = 0;
};

std::size_t skip_blanks(std::string_view text, std::size_t at) {
  return std::min(text.find_first_not_of(kJsonWhitespace, at), text.size());
}

std::size_t end_of_text(std::string_view text, std::size_t at) {
  for (++at; at < text.size() && text[at] != '"'; ++at) at += text[at] == '\\';
  return std::min(at + 1, text.size());
}

std::size_t end_of_value(std::string_view text, std::size_t at) {
  for (std::size_t depth = 0; at < text.size();) {
    const char c = text[at];
    if (c == '"') {
      at = end_of_text(text, at);
      if (depth == 0) return at;
      continue;
    }
    const bool closes = c == ']' || c == '}';
    if (depth == 0 && (closes || c == ',' || kJsonWhitespace.find(c) != kJsonWhitespace.npos))
      return at;
    ++at;
    depth += c == '[' || c == '{';
    if (closes && --depth == 0) return at;
  }
  return at;
}

std::vector<Member> members_of(std::string_view text) {
  std::vector<Member> members;
  std::size_t at = skip_blanks(text, text.find('{') + 1);
  while (at < text.size() && text[at] == '"') {
    const std::size_t key_end = end_of_text(text, at);
    const std::size_t value = skip_blanks(text, text.find(':', key_end) + 1);
    members.push_back({parse_trusted_json(text.substr(at, key_end - at)).get<std::string>(), at,
                       value, end_of_value(text, value)});
    at = skip_blanks(text, members.back().end);
    if (at < text.size() && text[at] == ',') at = skip_blanks(text, at + 1);
  }
  return members;
}

std::size_t line_at(std::string_view text, std::size_t at) {
  at = std::min(at, text.size());
  return 1 + static_cast<std::size_t>(std::count(text.begin(), text.begin() + at, '\n'));
}

bool is_blank(std::string_view text) { return skip_blanks(text, 0) == text.size(); }

// An empty file counts as an empty object. Invalid JSON gives kMalformed, with its line.
Result<nlohmann::json> read_object(RuntimeFiles& files, const fs::path& path) {
  P2P_ASSIGN(const std::optional<std::string> read, files.read(path));
  const std::string text = read.value_or(""), shown = files.shown(path).string();
  if (is_blank(text)) return nlohmann::json::object();
  try {
    nlohmann::json json = parse_trusted_json(text);
    if (json.is_object()) return json;
    return malformed_error(shown, ":1: expected a JSON object");
  } catch (const nlohmann::json::parse_error& failure) {
    return malformed_error(shown, ":", line_at(text, failure.byte == 0 ? 0 : failure.byte - 1),
                           ": invalid JSON");
  }
}

const Member* mirrors_of(const std::vector<Member>& members) {
  // Of two with the same name the last counts.
  const auto last = std::ranges::find(members.rbegin(), members.rend(), kKey, &Member::key);
  return last == members.rend() ? nullptr : &*last;
}

std::string line_end_of(std::string_view text) {
  return text.find("\r\n") == text.npos ? "\n" : "\r\n";
}

std::string with_mirror(const std::string& text, const std::string& url) {
  const std::string quoted = toml_quoted(url), end = line_end_of(text);
  if (is_blank(text))
    return absl::StrCat("{", end, "  \"", kKey, "\": [", quoted, "]", end, "}", end);
  const std::vector<Member> members = members_of(text);
  std::string changed = text;
  if (const Member* mirrors = mirrors_of(members)) {
    const std::size_t first = skip_blanks(text, mirrors->value + 1);
    const std::string between = text.substr(mirrors->value + 1, first - mirrors->value - 1);
    if (text[first] == ']') return changed.insert(mirrors->value + 1, quoted);
    return changed.insert(first, absl::StrCat(quoted, ",", between.empty() ? " " : between));
  }
  const std::string member = absl::StrCat("\"", kKey, "\": [", quoted, "]");
  if (members.empty())
    return changed.replace(text.find('{') + 1, text.find('}') - text.find('{') - 1,
                           absl::StrCat(end, "  ", member, end));
  // As the last one is set off from what is before it.
  const std::size_t key = members.back().begin;
  const std::size_t before = text.find_last_not_of(kJsonWhitespace, key - 1) + 1;
  return changed.insert(members.back().end,
                        absl::StrCat(",", text.substr(before, key - before), member));
}

// With all of the text of a member or an element gone, and the comma that parted it from others.
std::string without(const std::string& text, std::size_t begin, std::size_t end) {
  const std::size_t next = skip_blanks(text, end);
  const std::size_t before = text.find_last_not_of(kJsonWhitespace, begin - 1);
  if (next < text.size() && text[next] == ',')
    end = skip_blanks(text, next + 1);
  else if (text[before] == ',')
    begin = before;
  return text.substr(0, begin) + text.substr(end);
}

std::string without_mirror(const std::string& text, const std::string& url, bool keeps_key) {
  const std::vector<Member> members = members_of(text);
  const Member* mirrors = mirrors_of(members);
  if (!mirrors || text[mirrors->value] != '[') return text;
  std::size_t count = 0, begin = 0, end = 0;
  for (std::size_t at = skip_blanks(text, mirrors->value + 1); text[at] != ']'; ++count) {
    const std::size_t last = end_of_value(text, at);
    const nlohmann::json value = parse_trusted_json(text.substr(at, last - at));
    if (value == url || value == url + "/") begin = at, end = last;
    at = skip_blanks(text, last);
    if (text[at] == ',') at = skip_blanks(text, at + 1);
  }
  if (end == 0) return text;
  return count == 1 && !keeps_key ? without(text, mirrors->begin, mirrors->end)
                                  : without(text, begin, end);
}

// The URLs that earlier runs have added. Earlier versions left no record, but the same URL in the
// hosts.toml files, so this must be called before those change.
Result<std::vector<std::string>> earlier_mirrors(RuntimeFiles& files) {
  P2P_ASSIGN(std::vector<std::string> urls, mirrors_in_hosts(files, kDockerHostsRoot));
  P2P_ASSIGN(const std::optional<std::string> record, files.read(kEntryRecord));
  const std::string text = record.value_or("");
  for (const absl::string_view line : absl::StrSplit(text, '\n'))
    if (absl::StartsWith(line, "http://")) urls.emplace_back(line);
  return urls;
}

// BuildKit reads the mirrors at the start or, in later versions, caches them for each repository.
void note_change(RuntimeNotes& notes) {
  notes.command = "systemctl reload docker";
  notes.lines.emplace_back(
      "`docker build` may keep the previous mirrors until dockerd restarts, since a reload does "
      "not update BuildKit");
}

Status take_out_of_config(RuntimeFiles& files, const MirrorSetup& setup, RuntimeNotes& notes) {
  const fs::path place = config_place(files).value_or(fs::path(kDockerConfig));
  P2P_ASSIGN(const std::vector<std::string> earlier, earlier_mirrors(files));
  files.remove(kEntryRecord);
  P2P_ASSIGN(const std::optional<std::string> old, files.read(place));
  if (!old || is_blank(*old)) return {};
  P2P_TRY(read_object(files, place));
  // A reload keeps the value of a key that has left the file (daemon/reload.go), and a restart
  // would stop containers. So a running dockerd gets an empty list.
  P2P_ASSIGN(const std::optional<std::string> pid, files.read("/run/docker.pid"));
  std::string text = without_mirror(*old, "http://" + setup.mirror, pid.has_value());
  for (const std::string& url : earlier) text = without_mirror(text, url, pid.has_value());
  if (text == *old) return {};
  files.replace(place, text);
  P2P_ASSIGN(const nlohmann::json rest, read_object(files, place));
  if (rest.empty()) files.restore(place, files.has_backup(place) ? "{}" + line_end_of(text) : "");
  note_change(notes);
  if (!rest.contains(kKey))
    notes.lines.emplace_back(
        "found no running dockerd; if there is one, it keeps the mirror until it restarts");
  return {};
}

Status add_to_config(RuntimeFiles& files, const MirrorSetup& setup, RuntimeNotes& notes) {
  P2P_ASSIGN(const fs::path place, config_place(files));
  const std::string shown = files.shown(place).string(), url = "http://" + setup.mirror;
  P2P_ASSIGN(const std::vector<std::string> earlier, earlier_mirrors(files));
  P2P_ASSIGN(const std::optional<std::string> old, files.read(place));
  std::string text = old.value_or("");
  P2P_ASSIGN(nlohmann::json expected, read_object(files, place));
  nlohmann::json& mirrors = expected[kKey];
  if (mirrors.is_null()) mirrors = nlohmann::json::array();
  const auto is_url = [&](const nlohmann::json& each) { return each == url || each == url + "/"; };
  if (!mirrors.is_array() || std::ranges::none_of(mirrors, is_url)) {
    const std::vector<Member> members = members_of(text);
    const Member* there = mirrors_of(members);
    const auto unfit =
        malformed_error(shown, ":", there ? line_at(text, there->begin) : 1, ": ", kKey,
                        " must be a list of URLs, like [", toml_quoted(url), "]");
    if (!mirrors.is_array() || (there && text[there->value] != '[')) return unfit;
    mirrors.insert(mirrors.begin(), url);
    text = with_mirror(text, url);
    files.replace(place, text);
    if (const auto now = read_object(files, place); !now || *now != expected) return unfit;
  }
  const std::string with_earlier = text;
  for (const std::string& each : earlier)
    if (each != url) text = without_mirror(text, each, true);
  note_bypassed_cache(parse_trusted_json(text)[kKey], kHub, shown, setup, notes);
  if (text == old) return {};
  files.replace(place, text);
  if (text != with_earlier) files.skip_backup(place);
  files.replace(kEntryRecord, absl::StrCat(std::string(kSetupMark), "\n", url, "\n"));
  note_change(notes);
  return {};
}

// dockerd ignores registry-mirrors once the folder of docker.io lists a host (daemon/hosts.go).
Result<bool> would_hide_other_mirrors(RuntimeFiles& files, const fs::path& hub_folder,
                                      const MirrorSetup& setup) {
  if (hub_folder.empty()) return false;
  P2P_ASSIGN(const bool are_hidden, has_other_hosts(files, hub_folder));
  if (are_hidden) return false;
  const auto place = config_place(files);
  if (!place) return true;  // they are given as flags
  P2P_ASSIGN(const nlohmann::json config, read_object(files, *place));
  const nlohmann::json& mirrors = setting_of(config, kKey);
  const std::string url = "http://" + setup.mirror;
  return std::ranges::any_of(mirrors, [&](const nlohmann::json& each) { return each != url; });
}

// A Go program contains the names of its methods, even if it is stripped. containerd 2.2 added this
// method together with the capability. dockerd is not run, since it may be below another root.
ReferrersSupport referrers_support_of(const fs::path& program) {
  constexpr std::string_view kMethod = "FetchReferrers";
  constexpr std::streamsize kBlockBytes = 1024 * 1024, kOverlap = kMethod.size();
  std::ifstream file(program, std::ios::binary);
  std::string block(kBlockBytes, '\0');
  if (!file.read(block.data(), 4) || !block.starts_with("\177ELF"))
    return ReferrersSupport::kUnknown;

  do {
    file.read(block.data(), kBlockBytes);
    if (std::string_view(block.data(), file.gcount()).find(kMethod) != std::string_view::npos)
      return ReferrersSupport::kYes;
  } while (file && file.seekg(-kOverlap, std::ios::cur));
  return file.eof() ? ReferrersSupport::kNo : ReferrersSupport::kUnknown;
}

}  // namespace

// Of several programs any may be the one that runs, so they must agree.
ReferrersSupport referrers_support_of_docker(const RuntimeFiles& files) {
  std::optional<ReferrersSupport> agreed;
  for (const char* folder : kProgramFolders) {
    const fs::path program = files.shown(fs::path(folder) / "dockerd");
    if (std::error_code failure; !fs::is_regular_file(program, failure)) continue;
    const ReferrersSupport support = referrers_support_of(program);
    if (agreed && *agreed != support) return ReferrersSupport::kUnknown;
    agreed = support;
  }
  return agreed.value_or(ReferrersSupport::kUnknown);
}

Result<std::string> insecure_setting_of(RuntimeFiles& files, const std::string& registry) {
  // A name may resolve into any private network. Loopback is insecure with a hosts.toml too.
  const bool is_public =
      std::ranges::count(public_registries(), registry, &RegistryAddress::name) > 0;
  const auto applies = [&](absl::string_view entry) {
    for (const char* scheme : {"http://", "https://"}) absl::ConsumePrefix(&entry, scheme);
    if (!absl::StrContains(entry, '/')) return registry.empty() || entry == registry;
    return !absl::StartsWith(entry, "127.") && entry != "::1/128" &&
           (!is_public || absl::EndsWith(entry, "/0"));
  };
  const auto describe = [](const std::string& place, const std::string& entry) {
    return absl::StrCat(place, " lists ", entry,
                        " as insecure, which dockerd ignores once a hosts.toml has a mirror");
  };
  P2P_ASSIGN(const std::vector<FlagLine> lines, flag_lines(files));
  for (const FlagLine& line : lines) {
    const std::vector<std::string> words =
        absl::StrSplit(line.text, absl::ByAnyChar(" \t=\"'"), absl::SkipEmpty());
    for (std::size_t i = 1; i < words.size(); ++i)
      if (words[i - 1] == "--insecure-registry" &&
          (words[i].find_first_of("$\\") != words[i].npos || applies(words[i])))
        return describe(line.shown, words[i]);
  }
  const fs::path place = config_place(files).value_or(fs::path(kDockerConfig));
  P2P_ASSIGN(const nlohmann::json config, read_object(files, place));
  for (const nlohmann::json& entry : setting_of(config, "insecure-registries"))
    if (entry.is_string() && applies(entry.get<std::string>()))
      return describe(files.shown(place).string(), entry.get<std::string>());
  return std::string();
}

Result<RuntimeNotes> set_up_docker(RuntimeFiles& files, const MirrorSetup& setup) {
  RuntimeNotes notes;
  const bool has_hub = std::ranges::count(setup.registries, kHub) > 0;
  const fs::path hub_folder = hosts_folder_of(files, {kDockerHostsRoot}, kHub);
  P2P_ASSIGN(const std::string restriction, restriction_in(files, hub_folder, kHub, setup));
  if (has_hub ? !restriction.empty() : setup.prunes)
    P2P_TRY(take_out_of_config(files, setup, notes));
  else if (has_hub)
    P2P_TRY(add_to_config(files, setup, notes));
  // From version 29 on. The mirror of docker.io is in daemon.json, which counts where it has no
  // folder here.
  MirrorSetup by_hosts = setup;
  if (hub_folder.empty()) std::erase(by_hosts.registries, kHub);
  P2P_ASSIGN(const bool would_hide, would_hide_other_mirrors(files, hub_folder, setup));
  if (would_hide && restriction.empty()) {
    for (const std::string& registry : setup.registries) {
      if (hosts_folder_of(files, {kDockerHostsRoot}, registry) != hub_folder) continue;
      std::erase(by_hosts.registries, registry);
      if (registry != kHub)
        note_skipped(
            notes, registry,
            absl::StrCat("a host in ", files.shown(hub_folder).string(), " would turn off ", kKey));
    }
    P2P_TRY(take_out_of_folder(files, hub_folder));
  }
  P2P_TRY(set_up_hosts(files, {kDockerHostsRoot}, by_hosts, notes));
  notes.lines.push_back(
      "registries other than docker.io use the mirror only from Docker 29 on, with the containerd "
      "image store");
  if (std::ranges::count(setup.registries, kImportRegistry) > 0)
    notes.lines.push_back(absl::StrCat("earlier versions pull an imported image as ", setup.mirror,
                                       "/", kImportRegistry, "/NAME:TAG"));
  return notes;
}

Result<RuntimeNotes> take_out_of_docker(RuntimeFiles& files, const MirrorSetup& setup) {
  RuntimeNotes notes;
  P2P_TRY(take_out_of_config(files, setup, notes));
  P2P_TRY(take_out_of_hosts(files, kDockerHostsRoot));
  return notes;
}

}  // namespace p2p::images::setup
