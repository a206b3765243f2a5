// Commands and their flags as data. Parsing, --help, manual pages, completions, the environment and
// the configuration file all work from these declarations.
#pragma once

#include <cstdint>
#include <functional>
#include <initializer_list>
#include <list>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

namespace p2p::cli {

// The sections of --help and of manual pages, in their order.
enum class FlagGroup {
  kCommon,
  kSelection,
  kWriting,
  kUpdate,
  kRollout,
  kHealth,
  kStore,
  kReplicas,
  kOrigin,
  kMirror,
  kHttp,
  kNetwork,
  kLimits,
  kAgent,
};

enum class ValueKind { kText, kFile, kFolder };

// A flag or a positional argument. The setters return `this`, so that calls can be chained.
struct FlagSpec {
  struct Help {};
  struct Version {
    const char* text;
  };
  struct Enum {
    void* value;
    void (*assign)(void* value, int number);
  };
  // Receives the parsed value, and must outlive parsing.
  using Target =
      std::variant<Help, Version, Enum, bool*, unsigned*, std::uint64_t*, double*, std::string*,
                   std::optional<double>*, std::optional<std::string>*, std::vector<std::string>*>;
  // Returns an error message, or "" for a valid value, which it may rewrite.
  using Validator = std::function<std::string(std::string&)>;
  struct Choice {
    const char* name;
    int number;
  };

  FlagSpec* envname(std::string_view text) { return set(variable, text); }
  // Derives the variable from the name: --chunk-size is P2P_CHUNK_SIZE.
  FlagSpec* from_environment();
  // The flag's former name is an error that names this flag: on the command line, in a file, and as
  // a variable.
  FlagSpec* formerly(std::string_view old) { return set(old_name, old); }
  // Unless the flag is set for its own command, it takes the setting of that command: its section
  // in the file, then its variable (P2P_FETCH_ZONE). Both override the shared variable.
  FlagSpec* inherits(std::string_view other_command);
  FlagSpec* group(FlagGroup section) { return set(in_group, section); }
  // The short help describes it beside the common flags.
  FlagSpec* frequent() { return set(is_frequent, true); }
  // The placeholder in --help. FILE, PATH, SOCKET and FOLDER mark a path: completions offer paths,
  // and a leading ~/ is the home folder.
  FlagSpec* type_name(std::string_view text) { return set(placeholder, text); }
  FlagSpec* required() { return set(is_required, true); }
  // Shows the target's present value in --help. A double is a time in seconds.
  FlagSpec* show_default();
  FlagSpec* range(std::uint64_t min, std::uint64_t max) { return set(bounds, std::pair(min, max)); }
  FlagSpec* one_of(std::initializer_list<const char*> names);
  FlagSpec* ignore_case() { return set(ignores_case, true); }
  FlagSpec* transform(Validator function) { return set(validator, std::move(function)); }
  // The value is a TIME, which `to_seconds` checks and converts.
  FlagSpec* time(Validator to_seconds);
  // For a list: typed values follow those of the configuration file, and do not replace them.
  FlagSpec* adds_to_file() { return set(is_cumulative, true); }
  // For a positional list.
  FlagSpec* at_most_one() { return set(is_single, true); }

  bool is_positional() const { return !name.starts_with('-'); }
  bool is_builtin() const;  // --help or --version
  bool is_integer() const;
  bool takes_value() const;
  bool repeats() const;
  ValueKind value_kind() const;
  std::vector<std::string> names() const;         // "-o", "--output"; or an argument's name
  std::vector<std::string> choice_names() const;  // all possible values; empty: any are
  std::string value_name() const;  // stands for its value, like FILE; empty: it takes none

  std::string command;     // "seed"; empty for a global flag
  std::string name;        // "--output", or "LINK"
  std::string short_name;  // "-o", or empty
  std::string old_name;    // see formerly()
  std::string help, variable, placeholder, default_text;
  std::vector<std::string> inherited_from;  // in order of precedence
  FlagGroup in_group = FlagGroup::kCommon;
  bool is_frequent = false;
  Target target;
  Validator validator;
  std::vector<Choice> choices;
  std::optional<std::pair<std::uint64_t, std::uint64_t>> bounds;
  // A switch that may be followed by a number, which the command gets as a positional argument.
  bool takes_number = false;
  bool is_cumulative = false;
  bool is_required = false, ignores_case = false, splits_at_commas = false, is_single = false;

 private:
  FlagSpec* set(auto& member, auto value) {
    member = std::move(value);
    return this;
  }
};

// Pointers to a command's flags and subcommands stay valid for as long as it lives.
struct CommandSpec {
  CommandSpec(std::string_view command_name, std::string_view description);
  CommandSpec(const CommandSpec&) = delete;
  CommandSpec& operator=(const CommandSpec&) = delete;
  ~CommandSpec();

  CommandSpec* add_subcommand(std::string_view command_name, std::string_view description);

  // Subcommands that are added afterwards are listed under this title.
  void start_command_group(std::string_view title) { next_group_title = title; }

  // `names` is written as in --help: "--pin", "-o,--output FILE" with its type_name(), or "LINK"
  // for a positional argument. A flag whose target is a list may be repeated, and takes one word
  // each time.
  FlagSpec* add(std::string_view names, FlagSpec::Target target, std::string_view description);
  template <typename E>
  FlagSpec* add_enum(std::string_view names, E& value, std::string_view description,
                     std::initializer_list<std::pair<const char*, E>> choices) {
    const auto assign = [](void* to, int number) { *static_cast<E*>(to) = static_cast<E>(number); };
    FlagSpec* flag = add(names, FlagSpec::Enum{&value, assign}, description);
    for (const auto& [text, choice] : choices)
      flag->choices.push_back({text, static_cast<int>(choice)});
    return flag;
  }

  // Also the default of subcommands that are added afterwards.
  void footer(std::string_view text) { footer_text = text; }
  // Called after a successful parse, for the innermost command only. A command without a callback
  // requires a subcommand.
  void callback(std::function<void()> function) { on_chosen = std::move(function); }
  // Leaves the command out of --help, manual pages and completions.
  void hidden() { is_hidden = true; }

  // Null if there is none.
  const FlagSpec* find_flag(std::string_view flag_name) const;
  const CommandSpec* find_subcommand(std::string_view command_name) const;

  std::string full_name() const;  // "p2p keys add"
  bool is_program() const { return words.size() == 1; }
  std::vector<FlagSpec> arguments() const;  // in their order
  std::vector<FlagSpec> named_flags() const;
  // The flags that may stand behind a subcommand too.
  std::vector<FlagSpec> common_flags() const;
  // These three leave out hidden commands.
  std::vector<std::reference_wrapper<const CommandSpec>> commands() const;
  std::vector<std::string> command_names() const;
  // The command itself, then all below it, each before its own.
  std::vector<const CommandSpec*> all_commands() const;

  std::vector<std::string> words;  // like "p2p", "keys", "add"
  std::string name, help, footer_text;
  std::string group_title, next_group_title;
  std::list<FlagSpec> flags;
  std::list<CommandSpec> subcommands;
  std::function<void()> on_chosen;
  bool is_hidden = false;
};

// An argument, or a flag without a variable.
FlagSpec* add_option(CommandSpec& command, std::string_view names, auto& value,
                     std::string_view help) {
  return command.add(names, &value, help);
}
// A flag that can also be set in the environment.
template <typename T>
FlagSpec* add_flag_option(CommandSpec& command, std::string_view names, T& value,
                          std::string_view help) {
  return add_option(command, names, value, help)->from_environment();
}
// The same with a variable of this command alone: --keep of `deploy` is P2P_DEPLOY_KEEP.
FlagSpec* add_own_option(CommandSpec& command, std::string_view names, FlagSpec::Target target,
                         std::string_view help);
// As add_flag_option(), for a path.
FlagSpec* add_file_option(CommandSpec& command, std::string_view names, std::string& value,
                          std::string_view help);
// The same for a list, whose values may also be separated by commas.
FlagSpec* add_list_option(CommandSpec& command, std::string_view names,
                          std::vector<std::string>& values, std::string_view help);

}  // namespace p2p::cli
