#include "tools/p2p/parser/command_tree.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"

namespace p2p::cli {
namespace {

// By what stands for the value: FILE, or PATH in LINK-OR-PATH.
ValueKind kind_of_value(const std::string& value) {
  const std::string last = value.substr(value.rfind('-') + 1);
  if (last == "FILE" || last == "PATH") return ValueKind::kFile;
  return last == "FOLDER" ? ValueKind::kFolder : ValueKind::kText;
}

std::string placeholder_of(const FlagSpec& flag, const std::vector<std::string>& choices) {
  if (flag.is_positional()) return flag.name;
  if (!flag.takes_value()) return "";
  if (!choices.empty()) return absl::StrJoin(choices, "|");
  if (!flag.placeholder.empty()) return flag.placeholder;
  return flag.is_integer() || std::holds_alternative<double*>(flag.target) ? "NUMBER" : "TEXT";
}

Parameter describe_option(const FlagSpec& flag) {
  Parameter parameter;
  if (!flag.short_name.empty()) parameter.names.push_back(flag.short_name);
  if (!flag.is_positional()) parameter.names.push_back(flag.name);
  for (const auto& choice : flag.choices) parameter.choices.emplace_back(choice.name);
  parameter.value = placeholder_of(flag, parameter.choices);
  parameter.help = flag.help;
  parameter.variable = flag.variable;
  parameter.fallback = flag.default_text;
  parameter.kind = kind_of_value(parameter.value);
  parameter.required = flag.is_required;
  parameter.repeats = flag.repeats();
  return parameter;
}

Command describe_command(const CommandSpec& app, std::vector<std::string> words) {
  words.push_back(app.name);
  Command command;
  command.words = words;
  command.help = app.help;
  command.footer = app.footer_text;
  for (const FlagSpec& flag : app.flags)
    (flag.is_positional() ? command.arguments : command.flags).push_back(describe_option(flag));
  for (const CommandSpec& below : app.subcommands)
    if (!below.is_hidden) command.commands.push_back(describe_command(below, words));
  return command;
}

}  // namespace

std::string help_suffix(const FlagSpec& flag) {
  const Parameter parameter = describe_option(flag);
  std::string text;
  if (!parameter.names.empty() && !parameter.value.empty()) text = " " + parameter.value;
  if (parameter.names.empty() && !parameter.choices.empty())
    text = " " + absl::StrJoin(parameter.choices, "|");
  if (!parameter.fallback.empty()) absl::StrAppend(&text, "=", parameter.fallback);
  if (parameter.repeats) text += " ...";
  if (parameter.required) text += " REQUIRED";
  if (!parameter.variable.empty()) absl::StrAppend(&text, " (Env:", parameter.variable, ")");
  return text;
}

std::string Command::name() const { return absl::StrJoin(words, " "); }

Command describe(const CommandSpec& app) { return describe_command(app, {}); }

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
