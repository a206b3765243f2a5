#include "tools/p2p/parser/command_line.h"

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "base/redact.h"
#include "content/pasted_link.h"
#include "crypto/keyring.h"
#include "os/private_file.h"
#include "os/rooted.h"
#include "tools/p2p/parser/config_text.h"
#include "tools/p2p/parser/help_text.h"
#include "tools/p2p/parser/usage_errors.h"

namespace p2p::cli {
namespace {

Origins last_read;

// ---- words ----

// `p2p help fetch` and `p2p fetch help` are `p2p fetch --help`.
Words with_help_flag(const CommandSpec& app, Words words) {
  const bool first = !words.empty() && words.front() == "help";
  const bool last = words.size() > 1 && words.back() == "help";
  std::error_code ignored;
  if (!first && !last) return words;
  Words path(words.begin() + (first ? 1 : 0), words.end() - (first ? 0 : 1));
  const CommandSpec* at = &app;
  for (const std::string& word : path) {
    const CommandSpec* below = at->find_subcommand(word);
    if (!below) break;
    at = below;
  }
  const bool all = path.empty() || at->name == path.back();
  // A file or a content may have this name.
  if (!first && (!all || std::filesystem::exists("help", ignored))) return words;
  if (all) path.push_back("--help");
  return path;
}

// A link that was pasted without quotes, and has blanks in it, came as several words.
Words with_whole_links(Words words) {
  constexpr std::size_t kMostParts = 8;
  for (std::size_t i = 0; i + 1 < words.size(); ++i) {
    if (!is_meant_as_link(words[i])) continue;
    if (const auto link = parse_pasted_link(words[i]); link && link->secret) continue;
    std::string whole = words[i];
    for (std::size_t end = i + 1; end < std::min(words.size(), i + kMostParts); ++end) {
      whole += words[end];
      const auto link = parse_pasted_link(whole);
      if (!link || !link->secret) continue;
      words[i] = whole;
      words.erase(words.begin() + static_cast<std::ptrdiff_t>(i + 1),
                  words.begin() + static_cast<std::ptrdiff_t>(end + 1));
      break;
    }
  }
  return words;
}

// Whether some command has this flag, with a value or as a switch.
bool has_flag(const CommandSpec& app, const std::string& flag, bool with_value) {
  if (const FlagSpec* option = app.find_flag(flag)) return option->takes_value() == with_value;
  return std::ranges::any_of(app.subcommands,
                             [&](const auto& each) { return has_flag(each, flag, with_value); });
}

// An empty value is what a script or a template leaves of an unset variable.
void warn_of_empty_switch(const std::string& name) {
  last_read.warnings.push_back(name + " has an empty value and is ignored; write true or false");
}

// Whether the next word is the value of a flag at the end of `words`.
bool expects_value(const CommandSpec& app, const Words& words) {
  return !words.empty() && words.back().starts_with("--") && has_flag(app, words.back(), true);
}

// "--zone=" has an empty value; the parser would take the next word for it. It would also take
// "--overwrite=" for true.
Words with_empty_values(const CommandSpec& app, const Words& words) {
  Words all;
  for (const std::string& word : words) {
    const std::string flag = word.substr(0, word.size() - (word.empty() ? 0 : 1));
    const bool lacks_value =
        absl::StartsWith(word, "--") && word.back() == '=' && std::ranges::count(all, "--") == 0;
    const bool empty = lacks_value && has_flag(app, flag, true);
    const bool is_empty_switch = lacks_value && !empty && has_flag(app, flag, false);
    if (is_empty_switch && !expects_value(app, all)) {
      warn_of_empty_switch(flag);
      continue;
    }
    all.push_back(empty ? flag : word);
    if (empty) all.emplace_back();
  }
  return all;
}

// The parser would take "--rollback=7" for true. Only "=0" and "=1" keep their meaning as a switch.
Words with_separate_numbers(const CommandSpec& app, const Words& words) {
  Words all;
  for (const std::string& word : words) {
    const std::pair<std::string, std::string> parts = absl::StrSplit(word, absl::MaxSplits('=', 1));
    std::uint64_t number = 0;
    const bool is_numbered = absl::SimpleAtoi(parts.second, &number) &&
                             std::ranges::any_of(app.subcommands, [&](const CommandSpec& command) {
                               const FlagSpec* const flag = command.find_flag(parts.first);
                               return flag != nullptr && flag->takes_number;
                             });
    if (is_numbered && number == 1)
      last_read.warnings.push_back(
          absl::StrCat(word, " means true; for the number 1, write `", parts.first, " 1`"));
    if (is_numbered && number > 1)
      all.insert(all.end(), {parts.first, parts.second});
    else
      all.push_back(word);
  }
  return all;
}

// ---- the file ----

struct ConfigFile {
  std::string path;      // empty: there is none
  std::string named_by;  // "--config" or its variable
  ConfigText text;

  std::string line(std::size_t number) const { return absl::StrCat("line ", number, " of ", path); }
};

Result<std::string> read_file(const std::string& path, const std::string& named_by) {
  auto text = read_file_start(path, kMaxConfigBytes + 1);
  if (!text) return text.error().prefixed(named_by + ": ");
  if (text->size() > kMaxConfigBytes)
    return usage_error(named_by, ": the file is larger than ", kMaxConfigBytes, " bytes: ", path);
  return text;
}

Result<ConfigFile> read_config(const Words& typed_paths) {
  ConfigFile file{.named_by = "--config"};
  if (!typed_paths.empty()) {
    file.path = typed_paths.back();
  } else {
    file.path = variable("P2P_CONFIG");
    file.named_by = "P2P_CONFIG";
    if (file.path.empty()) return ConfigFile();
  }
  if (const std::string why = expand_home(file.path); !why.empty())
    return usage_error(file.named_by, ": ", why);
  P2P_ASSIGN(const std::string text, read_file(file.path, file.named_by));
  // Word by word, because "#word" is a comment here and not the end of a link.
  for (const auto word : absl::StrSplit(text, absl::ByAnyChar(" \t\r\n\"'"), absl::SkipEmpty()))
    if (word.front() != '#') remember_secrets(std::string(word));
  auto read = parse_config(text);
  if (!read) return usage_error(file.named_by, ": ", file.path, ": ", read.error().message);
  file.text = *std::move(read);
  for (const Setting& setting : file.text.settings)
    for (const std::string& value : setting.values) remember_secrets(value);
  return file;
}

// Names are told apart by their letters alone: "Max_Size" is max-size.
std::string plain_name(const std::string& name) {
  const std::string small = absl::StrReplaceAll(absl::AsciiStrToLower(name), {{"_", "-"}});
  return small.substr(std::min(small.find_first_not_of('-'), small.size()));
}

const FlagSpec* option_called(const CommandSpec& app, const std::string& name) {
  for (const FlagSpec& flag : app.flags) {
    if (flag.is_builtin() || flag.name == "--config") continue;
    for (const std::string& each : {flag.name, flag.short_name})
      if (!each.empty() && plain_name(each) == plain_name(name)) return &flag;
  }
  return nullptr;
}

std::vector<std::string> names_in(const CommandSpec& app) {
  std::vector<std::string> names;
  for (const FlagSpec& flag : app.flags)
    if (!flag.is_positional()) names.push_back(flag.name.substr(2));
  for (const CommandSpec& below : app.subcommands) names.push_back(below.name);
  return names;
}

std::string on_next_line(std::string question) {
  if (!question.empty()) question[0] = '\n';  // it begins with a blank
  return question;
}

std::string suggest_setting(const CommandSpec& command, const std::string& name) {
  for (const FlagSpec& flag : command.flags)
    if (!flag.old_name.empty() && plain_name(flag.old_name) == plain_name(name))
      return absl::StrCat("\nDid you mean '", plain_name(flag.name), "'?");
  return on_next_line(did_you_mean(name, names_in(command)));
}

// For a command's flag that stands before the first section. Prefers the command that is running.
std::string section_advice(const Chain& chosen, const std::string& name) {
  std::string section;
  for (const CommandSpec& command : chosen.front()->subcommands)
    if (option_called(command, name) && (section.empty() || &command == chosen.back()))
      section = command.name;
  return section.empty() ? "" : absl::StrCat("; put it under [", section, "]");
}

// Of the file's settings, by the option that they are for.
using Found = std::map<const FlagSpec*, Setting>;

// What each setting of the file is for, also those for other commands. The first counts where one
// is there twice, as it always did.
Result<Found> find_settings(const Chain& chosen, const ConfigFile& file) {
  const CommandSpec& app = *chosen.front();
  Found found;
  for (const Setting& setting : file.text.settings) {
    const std::string where = absl::StrCat(file.line(setting.line), ", ", file.named_by, ": ");
    const CommandSpec* at = &app;
    std::string named;
    for (std::size_t i = 0; i + 1 < setting.path.size(); ++i) {
      const CommandSpec* const below = at->find_subcommand(plain_name(setting.path[i]));
      absl::StrAppend(&named, named.empty() ? "" : ".", setting.path[i]);
      if (!below)
        return usage_error(where, "unknown command ", named,
                           on_next_line(did_you_mean(setting.path[i], names_in(*at))));
      at = below;
    }
    const std::string& name = setting.path.back();
    const FlagSpec* option = option_called(*at, name);
    // What all commands have may stand in any section.
    if (!option) option = option_called(app, name);
    if (!option) {
      std::string advice = at == &app ? section_advice(chosen, name) : "";
      if (advice.empty()) advice = suggest_setting(*at, name);
      return usage_error(where, "unknown flag ", absl::StrJoin(setting.path, "."), advice);
    }
    if (!option->takes_value() && !setting.values.empty() &&
        absl::StripAsciiWhitespace(setting.values.back()).empty()) {
      warn_of_empty_switch(absl::StrCat(file.line(setting.line), ": ", name));
      continue;
    }
    const auto [place, is_new] = found.emplace(option, setting);
    Setting& first = place->second;
    if (!is_new && setting.goes_on && option->repeats())
      first.values.insert(first.values.end(), setting.values.begin(), setting.values.end());
    else if (!is_new)
      last_read.warnings.push_back(absl::StrCat(file.line(setting.line), ": ", name,
                                                " is already set in line ", first.line,
                                                ", so this line is ignored"));
  }
  return found;
}

void warn_of_odd_lines(const ConfigFile& file) {
  constexpr std::size_t kShown = 5;
  std::vector<std::size_t> lines = file.text.odd_lines;
  if (lines.empty()) return;
  const bool more = lines.size() > kShown;
  if (more) lines.resize(kShown);
  last_read.warnings.push_back(
      absl::StrCat(file.path, ": line ", absl::StrJoin(lines, ", "), more ? " and others" : "",
                   lines.size() == 1 ? " is" : " are",
                   " not valid TOML, and read as in earlier versions; put text in quotes, start "
                   "comments with '#', and write switches as `name = true`"));
}

void give(Parser& parser, const FlagSpec& flag, const Setting& setting) {
  // An empty list sets nothing. For the key it must be an error, or the cluster would be open.
  if (setting.values.empty() && flag.name == "--cluster-key") parser.add_value(flag, "");
  if (setting.values.empty()) return;
  if (!flag.takes_value()) {
    parser.add_value(flag, setting.values.back());
  } else if (flag.repeats()) {
    for (const std::string& value : setting.values) parser.add_value(flag, value);
  } else {
    // An unquoted value was split into words.
    parser.add_value(flag, absl::StrJoin(setting.values, " "));
  }
}

// ---- all three ----

// `p2p verify PATH` with a link in the environment: the word that was typed is not the link.
bool lacks_an_argument(const Parser& typed, const CommandSpec& command) {
  bool follows_variable = false;
  for (const FlagSpec& flag : command.flags) {
    if (!flag.is_positional()) continue;
    if ((flag.is_required || follows_variable) && typed.values(flag).empty()) return true;
    follows_variable |= !flag.variable.empty();
  }
  return false;
}

// The flags of the chosen commands for which no value was typed.
std::vector<const FlagSpec*> unset_flags(const Parser& typed, const Chain& chosen) {
  std::vector<const FlagSpec*> unset;
  for (const CommandSpec* command : chosen) {
    const bool shifts = lacks_an_argument(typed, *command);
    for (const FlagSpec& flag : command->flags)
      if (typed.values(flag).empty() || (shifts && flag.is_positional())) unset.push_back(&flag);
  }
  return unset;
}

Result<Found> fill_from_file(Parser& parser, const ConfigFile& file, const Chain& chosen,
                             std::vector<const FlagSpec*>& unset) {
  P2P_ASSIGN(const Found found, find_settings(chosen, file));
  warn_of_odd_lines(file);
  for (const CommandSpec* command : chosen)
    for (const FlagSpec& flag : command->flags) {
      const auto setting = found.find(&flag);
      if (setting == found.end()) continue;
      const std::string where = file.line(setting->second.line);
      const bool is_typed = std::erase(unset, &flag) == 0;
      if (is_typed && !flag.is_cumulative) {
        last_read.overruled.push_back(absl::StrCat(setting->second.path.back(), " in ", where));
        continue;
      }
      give(parser, flag, setting->second);
      if (!is_typed) last_read.places[flag.name] = where;
    }
  return found;
}

// Ignoring a former variable would silently change the result: without P2P_FIRST, a release would
// go to all hosts at once.
Status check_present_name(const VariableValue& value) {
  if (value.name == value.present_name) return {};
  return usage_error(value.name, " is no longer supported; rename it to ", value.present_name);
}

// Whether the flag got a value; see FlagSpec::inherits().
Result<bool> inherit(Parser& parser, const CommandSpec& app, const ConfigFile& file,
                     const Found& found, const FlagSpec& flag) {
  if (flag.inherited_from.empty() || own_variable(flag.command, flag)) return false;
  for (const std::string& command : flag.inherited_from) {
    const auto setting = found.find(app.find_subcommand(command)->find_flag(flag.name));
    std::string place;
    if (setting != found.end()) {
      place = file.line(setting->second.line);
      give(parser, flag, setting->second);
    } else if (const auto value = own_variable(command, flag)) {
      P2P_TRY(check_present_name(*value));
      place = value->name;
      parser.add_value(flag, value->text);
    } else {
      continue;
    }
    last_read.places[flag.name] = place;
    last_read.inherited[flag.name] = command;
    return true;
  }
  return false;
}

std::string given_value(const Parser& typed, const Parser& filled, const Chain& chosen,
                        const std::string& name) {
  for (const CommandSpec* command : chosen) {
    const FlagSpec* flag = command->find_flag(name);
    for (const Parser* source : {&typed, &filled}) {
      if (!flag || source->values(*flag).empty()) continue;
      const std::string& value = source->last_text(*flag);
      return flag->takes_value() || parse_switch(value).value_or(true) ? value : "";
    }
  }
  return "";
}

Status fill_from_environment(Parser& parser, const std::vector<const FlagSpec*>& unset,
                             const GivenFlags& given, const FlagChecks& checks) {
  for (int dependency = 0; dependency < kDependencies; ++dependency)
    for (const FlagSpec* flag : unset) {
      const std::string& command = flag->command;
      if (flag->variable.empty() || dependency_of(command, flag->name) != dependency) continue;
      const auto value = value_of_variable(command, *flag, given);
      if (!value) continue;
      remember_secrets(value->text);
      const std::string unrelated =
          value->is_shared ? checks.unrelated_variable(command, flag->name, value->text, given)
                           : "";
      if (!unrelated.empty()) {
        last_read.warnings.push_back(absl::StrCat(value->name, " is ignored: ", unrelated));
        continue;
      }
      P2P_TRY(check_present_name(*value));
      parser.add_value(*flag, value->text);
      last_read.places[flag->name] = value->name;
      if (value->is_shared) last_read.host_wide.insert(flag->name);
    }
  return {};
}

// Rejects an empty path, which would silently leave the cluster open. Replaces a key's text by the
// path of a file in memory, which stays the same when a daemon reads its flags again.
Status settle_key(const Parser& parser, const CommandSpec& command) {
  const FlagSpec* key = command.find_flag("--cluster-key");
  if (!key || parser.values(*key).empty()) return {};
  std::string& value = *std::get<std::string*>(key->target);
  if (parser.values(*key).back().empty())
    return usage_error(
        with_origin("--cluster-key: the value is empty. Give the key file's path, or omit the flag "
                    "for an open cluster."));
  if (!is_key_in_variable(key->name, value)) return {};
  if (const auto keys = Keyring::parse(value); !keys)
    return usage_error(origin_of(key->name), " is not a cluster key: ", keys.error().message);
  static const Fd file(memfd_create("cluster-key", MFD_CLOEXEC));
  if (!file || fchmod(file.get(), S_IRUSR | S_IWUSR) != 0 ||
      pwrite(file.get(), value.data(), value.size(), 0) != std::ssize(value))
    return system_error("store", origin_of(key->name), errno);
  value = absl::StrCat("/proc/self/fd/", file.get());
  return {};
}

// Does not rely on the parser, which stops at the first mistake.
std::string log_format_of(const Words& words, const Result<ConfigFile>& file) {
  for (std::size_t i = 0; i < words.size() && words[i] != "--"; ++i) {
    if (words[i].starts_with("--log-format=")) return words[i].substr(words[i].find('=') + 1);
    if (words[i] == "--log-format" && i + 1 < words.size()) return words[i + 1];
  }
  if (file)
    for (const Setting& setting : file->text.settings)
      if (plain_name(setting.path.back()) == "log-format" && !setting.values.empty())
        return setting.values.back();
  return variable("P2P_LOG_FORMAT");
}

// A subcommand's own --json hides that of the command above it.
bool has_json_flag(const Parser& typed, const Parser& filled, const Chain& chosen) {
  for (auto command = chosen.rbegin(); command != chosen.rend(); ++command)
    if ((*command)->find_flag("--json") != nullptr)
      return !given_value(typed, filled, {*command}, "--json").empty();
  return false;
}

void collect_warnings(const Chain& chosen, const GivenFlags& given, const FlagChecks& checks) {
  for (const CommandSpec* command : chosen)
    for (const FlagSpec& flag : command->flags) {
      if (flag.is_positional() || given(flag.name).empty()) continue;
      const std::string warning = checks.warning(chosen.back()->name, flag, given);
      if (!warning.empty()) last_read.warnings.push_back(with_origin(warning));
    }
}

Result<std::string> read(const CommandSpec& app, const Words& words, const FlagChecks& checks) {
  // The first pass finds out what was typed. Bad or missing values are reported by the second,
  // which also has the file and the environment.
  Parser typed(app, words);
  const Parser::Outcome first = typed.parse();
  if (first.kind == Parser::Outcome::kVersion) return first.text + "\n";
  const Chain chosen = typed.chosen();
  const bool help = std::ranges::any_of(chosen, [&](const CommandSpec* each) {
    return !typed.values(*each->find_flag("--help")).empty();
  });
  const bool lacks_value = first.kind == Parser::Outcome::kValueMissing;
  if (!lacks_value && typed.unmatched().empty()) {
    if (!typed.values(*app.find_flag("--help-all")).empty())
      return help_text(chosen, help_columns());
    // `rsync -avh` copies, so a script that was changed to cp must not succeed without a copy.
    if (help && chosen.back()->name == "cp" && std::ranges::count(words, "--help") == 0 &&
        !typed.values(*chosen.back()->find_flag("SOURCE")).empty())
      return usage_error("-h shows the help, so nothing was copied; omit rsync's -h.");
    if (help) return short_help_text(chosen, help_columns());
  }
  auto config = read_config(typed.values(*app.find_flag("--config")));
  last_read.logs_json = absl::EqualsIgnoreCase(log_format_of(words, config), "json");
  last_read.prints_json =
      has_json_flag(typed, typed, chosen) || std::ranges::count(typed.unmatched(), "--json") > 0;
  if (lacks_value) return usage_error("'", words.back(), "' needs a value.");
  P2P_TRY(check_words(typed));
  P2P_ASSIGN(const auto file, std::move(config));

  Parser parser(app, words);
  std::vector<const FlagSpec*> unset = unset_flags(typed, chosen);
  last_read.config_file = file.path;
  P2P_ASSIGN(const Found found, fill_from_file(parser, file, chosen, unset));
  for (const FlagSpec* flag : std::exchange(unset, {})) {
    P2P_ASSIGN(const bool is_inherited, inherit(parser, app, file, found, *flag));
    if (!is_inherited) unset.push_back(flag);
  }
  const GivenFlags given = [&](const std::string& name) {
    return given_value(typed, parser, chosen, name);
  };
  P2P_TRY(fill_from_environment(parser, unset, given, checks));
  last_read.prints_json = has_json_flag(typed, parser, chosen);
  if (const Parser::Outcome second = parser.parse(); second.kind != Parser::Outcome::kParsed)
    return usage_error(with_origin(value_error(parser, chosen, second.text).message));
  P2P_TRY(settle_key(parser, *chosen.back()));
  last_read.command = chosen.back()->name;
  for (const CommandSpec* command : chosen)
    for (const FlagSpec& flag : command->flags)
      if (!typed.values(flag).empty()) last_read.typed.insert(flag.name);
  collect_warnings(chosen, given, checks);
  chosen.back()->on_chosen();
  return std::string();
}

}  // namespace

Result<std::string> read_command_line(const CommandSpec& app, Words words,
                                      const FlagChecks& checks) {
  last_read = Origins();
  last_read.words = words;
  words = with_whole_links(
      with_help_flag(app, with_empty_values(app, with_separate_numbers(app, words))));
  for (const std::string& word : words) remember_secrets(word);
  return read(app, words, checks);
}

const Origins& origins() { return last_read; }

std::string origin_of(const std::string& flag) {
  const auto place = last_read.places.find(flag);
  if (place != last_read.places.end()) return place->second;
  return last_read.typed.contains(flag) ? flag : "";
}

bool is_key_in_variable(const std::string& flag, const std::string& value) {
  std::error_code ignored;
  // A key that was pasted with an error must not be shown as the name of a missing file.
  constexpr std::size_t kLongestBareName = 31;
  const bool may_be_key =
      value.size() > kLongestBareName && value.find_first_of("./") == value.npos;
  return origin_of(flag).starts_with("P2P_") && (may_be_key || is_key_text(value)) &&
         !std::filesystem::exists(value, ignored);
}

std::string with_origin(const std::string& message) {
  const std::size_t colon = message.find(':');
  if (colon == message.npos) return message;
  const auto place = last_read.places.find(message.substr(0, colon));
  if (place == last_read.places.end()) return message;
  const bool is_line = absl::StartsWith(place->second, "line ");
  const std::string name = message.substr(message.find_first_not_of('-'), colon);
  return absl::StrCat(place->second, is_line ? ", " + name.substr(0, name.find(':')) : "",
                      message.substr(colon));
}

}  // namespace p2p::cli
