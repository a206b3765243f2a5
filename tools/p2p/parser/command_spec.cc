#include "tools/p2p/parser/command_spec.h"

#include "absl/strings/str_cat.h"
#include "tools/p2p/parser/variables.h"

namespace p2p::cli {

FlagSpec* FlagSpec::from_environment() { return envname(shared_name(name)); }

FlagSpec* FlagSpec::formerly(std::string_view old) {
  old_name = old;
  if (variable == shared_name(name)) variable = shared_name(old_name);
  return this;
}

FlagSpec* FlagSpec::inherits(std::string_view command) {
  inherited_from.emplace_back(command);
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
  validator = [allowed = choices](const std::string& text) {
    for (const Choice& choice : allowed)
      if (text == choice.name) return "";
    return "not a choice";
  };
  return this;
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

CommandSpec::CommandSpec(std::string_view command_name, std::string_view description)
    : name(command_name), help(description) {
  add("-h,--help", FlagSpec::Help{}, "Show this help");
}

CommandSpec::~CommandSpec() = default;

CommandSpec* CommandSpec::add_subcommand(std::string_view command_name,
                                         std::string_view description) {
  CommandSpec& command = subcommands.emplace_back(command_name, description);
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
  flag.name = names;
  flag.target = target;
  flag.help = description;
  return &flag;
}

CommandSpec* CommandSpec::hidden() {
  is_hidden = true;
  return this;
}

const FlagSpec* CommandSpec::find_flag(std::string_view flag_name) const {
  for (const FlagSpec& flag : flags)
    if (flag.name == flag_name || (!flag.old_name.empty() && flag.old_name == flag_name))
      return &flag;
  return nullptr;
}

const CommandSpec* CommandSpec::find_subcommand(std::string_view command_name) const {
  for (const CommandSpec& command : subcommands)
    if (command.name == command_name) return &command;
  return nullptr;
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
