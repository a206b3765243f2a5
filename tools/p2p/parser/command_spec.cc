#include "tools/p2p/parser/command_spec.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/transformed.h"
#include "tools/p2p/parser/variables.h"

namespace p2p::cli {
namespace {

std::vector<FlagSpec> flags_where(const std::list<FlagSpec>& flags, auto is_wanted) {
  std::vector<FlagSpec> wanted;
  std::ranges::copy_if(flags, std::back_inserter(wanted), is_wanted);
  return wanted;
}

}  // namespace

FlagSpec* FlagSpec::from_environment() { return envname(shared_name(name)); }

FlagSpec* FlagSpec::inherits(std::string_view other_command) {
  inherited_from.emplace_back(other_command);
  return this;
}

FlagSpec* FlagSpec::show_default() {
  if (const auto* value = std::get_if<unsigned*>(&target)) default_text = absl::StrCat(**value);
  if (const auto* value = std::get_if<std::uint64_t*>(&target))
    default_text = absl::StrCat(**value);
  if (const auto* value = std::get_if<double*>(&target)) default_text = absl::StrCat(**value, "s");
  if (const auto* value = std::get_if<std::string*>(&target)) default_text = absl::StrCat(**value);
  return this;
}

FlagSpec* FlagSpec::one_of(std::initializer_list<const char*> names) {
  for (const char* choice : names) choices.push_back({choice, 0});
  return transform([allowed = choice_names()](const std::string& text) {
    return std::ranges::count(allowed, text) > 0 ? "" : "not a choice";
  });
}

FlagSpec* FlagSpec::time(Validator to_seconds) {
  return transform(std::move(to_seconds))->type_name("TIME");
}

bool FlagSpec::is_builtin() const {
  return std::holds_alternative<Help>(target) || std::holds_alternative<Version>(target);
}

bool FlagSpec::is_integer() const {
  return std::holds_alternative<unsigned*>(target) ||
         std::holds_alternative<std::uint64_t*>(target);
}

bool FlagSpec::takes_value() const {
  return !is_builtin() && !std::holds_alternative<bool*>(target);
}

// By the placeholder: FILE, or PATH in LINK-OR-PATH.
ValueKind FlagSpec::value_kind() const {
  const std::string& value = placeholder.empty() ? name : placeholder;
  const std::string last = value.substr(value.rfind('-') + 1);
  if (last == "FILE" || last == "PATH" || last == "SOCKET") return ValueKind::kFile;
  return last == "FOLDER" ? ValueKind::kFolder : ValueKind::kText;
}

bool FlagSpec::repeats() const {
  return std::holds_alternative<std::vector<std::string>*>(target) && !is_single;
}

std::vector<std::string> FlagSpec::names() const {
  return short_name.empty() ? std::vector{name} : std::vector{short_name, name};
}

std::vector<std::string> FlagSpec::choice_names() const {
  return transformed(choices, [](const Choice& choice) { return std::string(choice.name); });
}

std::string FlagSpec::value_name() const {
  if (is_positional()) return name;
  if (!takes_value()) return "";
  if (!choices.empty()) return absl::StrJoin(choice_names(), "|");
  if (!placeholder.empty()) return placeholder;
  return is_integer() || std::holds_alternative<double*>(target) ? "NUMBER" : "TEXT";
}

CommandSpec::CommandSpec(std::string_view command_name, std::string_view description)
    : words{std::string(command_name)}, name(command_name), help(description) {
  add("-h,--help", FlagSpec::Help{}, "Show this help");
}

CommandSpec::~CommandSpec() = default;

CommandSpec* CommandSpec::add_subcommand(std::string_view command_name,
                                         std::string_view description) {
  CommandSpec& command = subcommands.emplace_back(command_name, description);
  command.words.insert(command.words.begin(), words.begin(), words.end());
  command.footer_text = footer_text;
  command.group_title = next_group_title;
  return &command;
}

FlagSpec* CommandSpec::add(std::string_view names, FlagSpec::Target target,
                           std::string_view description) {
  FlagSpec& flag = flags.emplace_back();
  if (const std::size_t blank = names.find(' '); blank != names.npos) {
    flag.placeholder = names.substr(blank + 1);
    names = names.substr(0, blank);
  }
  if (const std::size_t comma = names.find(','); comma != names.npos) {
    flag.short_name = names.substr(0, comma);
    names.remove_prefix(comma + 1);
  }
  if (!is_program()) flag.command = name;
  flag.name = names;
  flag.target = target;
  flag.help = description;
  return &flag;
}

const FlagSpec* CommandSpec::find_flag(std::string_view flag_name) const {
  for (const FlagSpec& flag : flags)
    if (flag.name == flag_name) return &flag;
  return nullptr;
}

const CommandSpec* CommandSpec::find_subcommand(std::string_view command_name) const {
  for (const CommandSpec& command : subcommands)
    if (command.name == command_name) return &command;
  return nullptr;
}

std::string CommandSpec::full_name() const { return absl::StrJoin(words, " "); }

std::vector<FlagSpec> CommandSpec::arguments() const {
  return flags_where(flags, &FlagSpec::is_positional);
}

std::vector<FlagSpec> CommandSpec::named_flags() const {
  return flags_where(flags, std::not_fn(&FlagSpec::is_positional));
}

std::vector<FlagSpec> CommandSpec::common_flags() const {
  return flags_where(flags, [](const FlagSpec& flag) {
    return !flag.is_positional() && flag.name != "--help" && flag.name != "--version";
  });
}

std::vector<std::reference_wrapper<const CommandSpec>> CommandSpec::commands() const {
  std::vector<std::reference_wrapper<const CommandSpec>> shown;
  for (const CommandSpec& below : subcommands)
    if (!below.is_hidden) shown.emplace_back(below);
  return shown;
}

std::vector<std::string> CommandSpec::command_names() const {
  return transformed(commands(), &CommandSpec::name);
}

std::vector<const CommandSpec*> CommandSpec::all_commands() const {
  std::vector<const CommandSpec*> all = {this};
  for (const CommandSpec& below : commands())
    std::ranges::copy(below.all_commands(), std::back_inserter(all));
  return all;
}

FlagSpec* add_own_option(CommandSpec& command, std::string_view names, FlagSpec::Target target,
                         std::string_view help) {
  FlagSpec* flag = command.add(names, target, help);
  return flag->envname(own_name(command.name, shared_name(flag->name)));
}

FlagSpec* add_file_option(CommandSpec& command, std::string_view names, std::string& value,
                          std::string_view help) {
  return add_flag_option(command, names, value, help)->type_name("FILE");
}

FlagSpec* add_list_option(CommandSpec& command, std::string_view names,
                          std::vector<std::string>& values, std::string_view help) {
  FlagSpec* flag = add_flag_option(command, names, values, help);
  flag->splits_at_commas = true;
  return flag;
}

}  // namespace p2p::cli
