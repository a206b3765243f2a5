#include "tools/p2p/parser/command_tree.h"

#include <algorithm>
#include <array>
#include <map>

#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "tools/p2p/parser/variables.h"

namespace p2p::cli {
namespace {

constexpr std::size_t kMaxUngroupedFlags = 10;

// In the order of FlagGroup.
constexpr std::array kGroupTitles = {"Common flags",
                                     "Selecting files",
                                     "Writing files",
                                     "Updating a copy",
                                     "Rollout",
                                     "Health checks",
                                     "Storage and eviction",
                                     "Replicas",
                                     "URLs and registries",
                                     "Registry mirror",
                                     "HTTP and metrics",
                                     "Network",
                                     "Rate limits and threads",
                                     "Agent"};
static_assert(kGroupTitles.size() == static_cast<std::size_t>(FlagGroup::kAgent) + 1);

std::string placeholder_of(const FlagSpec& flag, const std::vector<std::string>& choices) {
  if (flag.is_positional()) return flag.name;
  if (!flag.takes_value()) return "";
  if (!choices.empty()) return absl::StrJoin(choices, "|");
  if (!flag.placeholder.empty()) return flag.placeholder;
  return flag.is_integer() || std::holds_alternative<double*>(flag.target) ? "NUMBER" : "TEXT";
}

Parameter describe_option(const std::string& command, const FlagSpec& flag) {
  Parameter parameter{flag};
  if (!flag.short_name.empty()) parameter.names.push_back(flag.short_name);
  if (!flag.is_positional()) parameter.names.push_back(flag.name);
  for (const auto& choice : flag.choices) parameter.choice_names.emplace_back(choice.name);
  parameter.value = placeholder_of(flag, parameter.choice_names);
  if (!flag.variable.empty() && !flag.old_name.empty())
    parameter.variables.push_back(own_name(command, shared_name(flag.name)));
  if (!flag.variable.empty()) parameter.variables.push_back(flag.variable);
  return parameter;
}

Command describe_command(const CommandSpec& app, std::vector<std::string> words) {
  words.push_back(app.name);
  Command command{.words = words,
                  .help = app.help,
                  .footer = app.footer_text,
                  .group_title = app.group_title,
                  .is_runnable = app.on_chosen != nullptr};
  for (const FlagSpec& flag : app.flags)
    (flag.is_positional() ? command.arguments : command.flags)
        .push_back(describe_option(app.name, flag));
  for (const CommandSpec& below : app.subcommands)
    if (!below.is_hidden) command.commands.push_back(describe_command(below, words));
  return command;
}

}  // namespace

std::string Command::name() const { return absl::StrJoin(words, " "); }

Command describe(const CommandSpec& app) { return describe_command(app, {}); }

std::vector<FlagSection> flag_sections(const Command& command) {
  std::vector<Parameter> flags = command.flags;
  std::rotate(flags.begin(), flags.begin() + 1, flags.end());  // --help is declared first
  if (flags.size() <= kMaxUngroupedFlags) return {{"Flags", std::move(flags)}};
  std::map<FlagGroup, std::vector<Parameter>> groups;
  for (Parameter& flag : flags) groups[flag.in_group].push_back(std::move(flag));
  std::vector<FlagSection> sections;
  sections.reserve(groups.size());
  for (auto& [group, members] : groups)
    sections.push_back({kGroupTitles.at(static_cast<std::size_t>(group)), std::move(members)});
  return sections;
}

std::vector<Parameter> common_flags(const Command& program) {
  std::vector<Parameter> flags;
  for (const Parameter& flag : program.flags)
    if (flag.names.back() != "--help" && flag.names.back() != "--version") flags.push_back(flag);
  return flags;
}

std::vector<const Command*> all_commands(const Command& command) {
  std::vector<const Command*> all = {&command};
  for (const Command& below : command.commands) {
    const std::vector<const Command*> more = all_commands(below);
    all.insert(all.end(), more.begin(), more.end());
  }
  return all;
}

Footer parse_footer(const std::string& text) {
  Footer footer;
  for (const auto paragraph : absl::StrSplit(text, "\n\n", absl::SkipEmpty())) {
    std::vector<std::string> lines = absl::StrSplit(paragraph, '\n');
    if (lines.front() != "Example:") {
      footer.paragraphs.push_back(absl::StrJoin(lines, " "));
      continue;
    }
    for (std::size_t i = 1; i < lines.size(); ++i)
      footer.examples.emplace_back(absl::StripPrefix(lines[i], "  "));
  }
  return footer;
}

}  // namespace p2p::cli
