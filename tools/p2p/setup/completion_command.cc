// p2p completion: what a shell needs to complete command lines of p2p, made from the parser's own
// tree of commands. Each script is a table of the commands, and the shell's few lines that find
// out which of them is being typed.
#include <algorithm>
#include <set>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "base/exit_code.h"
#include "base/shell_word.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

// Unlike other shells, fish has escapes within single quotes.
std::string fish_quoted(const std::string& text) {
  return absl::StrCat("'", absl::StrReplaceAll(text, {{"\\", "\\\\"}, {"'", "\\'"}}), "'");
}

// The flags that may be typed at a command: its own, and those of the program that stand anywhere.
std::vector<FlagSpec> flags_at(const CommandSpec& command, const CommandSpec& program) {
  std::vector<FlagSpec> flags = command.named_flags();
  if (command.is_program()) return flags;
  for (FlagSpec& flag : program.common_flags()) flags.push_back(std::move(flag));
  return flags;
}

// ---- bash ----

constexpr char kBashHead[] =
    R"(# Completes command lines of p2p in bash: source <(p2p completion bash), or install it as
# /usr/share/bash-completion/completions/p2p. Made by that command.

# What may stand at the command $1: its commands, its flags, what the flags take that take a value,
# and what its arguments are. @file and @folder are paths; other values are listed, or unknown.
_p2p_table() {
  commands='' flags='' values=() arguments=()
  case $1 in
)";

constexpr char kBashTail[] = R"(  esac
}

# $1: what is expected, as in the table.
_p2p_offer() {
  case $1 in
    @file) compopt -o default ;;
    @folder) compopt -o dirnames ;;
    *) mapfile -t COMPREPLY < <(compgen -W "$1" -- "$current") ;;
  esac
}

_p2p() {
  local current=${COMP_WORDS[COMP_CWORD]} command=p2p commands flags word flag='' count=0 i
  local -A values
  local -a arguments
  COMPREPLY=()
  _p2p_table "$command"
  for ((i = 1; i < COMP_CWORD; ++i)); do
    word=${COMP_WORDS[i]}
    if [[ $word == -?* ]]; then
      [[ ${values[$word]+takes one} ]] || continue
      flag=$word
      # --flag=value comes as three words.
      [[ ${COMP_WORDS[i + 1]} == = ]] && ((++i))
      ((++i < COMP_CWORD)) && flag=''
    elif [[ $word && " $commands " == *" $word "* ]]; then
      command+=" $word"
      _p2p_table "$command"
    else
      ((++count))
    fi
  done
  [[ $current == = ]] && current=''
  if [[ $flag ]]; then
    _p2p_offer "${values[$flag]}"
  elif [[ $current == -* ]]; then
    _p2p_offer "$flags"
  elif [[ $commands ]]; then
    _p2p_offer "$commands"
  else
    _p2p_offer "${arguments[count]-}"
  fi
}
complete -F _p2p p2p
)";

std::string bash_value(const FlagSpec& parameter) {
  if (parameter.value_kind() == ValueKind::kFile) return "@file";
  if (parameter.value_kind() == ValueKind::kFolder) return "@folder";
  return absl::StrJoin(parameter.choice_names(), " ");
}

std::string bash_script(const CommandSpec& program) {
  std::string script = kBashHead;
  for (const CommandSpec* command : program.all_commands()) {
    std::vector<std::string> flags, values, arguments;
    for (const FlagSpec& flag : flags_at(*command, program)) {
      std::ranges::copy(flag.names(), std::back_inserter(flags));
      if (!flag.takes_value()) continue;
      for (const std::string& name : flag.names())
        values.push_back(absl::StrCat("[", name, "]=", shell_quoted(bash_value(flag))));
    }
    for (const FlagSpec& argument : command->arguments())
      arguments.push_back(shell_quoted(bash_value(argument)));
    absl::StrAppend(&script, "    ", shell_quoted(command->full_name()), ")\n      commands=",
                    shell_quoted(absl::StrJoin(command->command_names(), " ")),
                    "\n      flags=", shell_quoted(absl::StrJoin(flags, " ")), "\n      values=(",
                    absl::StrJoin(values, " "), ")\n      arguments=(",
                    absl::StrJoin(arguments, " "), ")\n      ;;\n");
  }
  return script + kBashTail;
}

// ---- zsh ----

constexpr char kZshHead[] =
    R"(#compdef p2p
# Completes command lines of p2p in zsh: source <(p2p completion zsh) after compinit, or install it
# as _p2p in a folder of fpath. Made by that command.
)";

// As a file of fpath it is the function's body when it is called first.
constexpr char kZshTail[] = R"(
if [[ $funcstack[1] == _p2p ]]; then
  _p2p "$@"
else
  compdef _p2p p2p
fi
)";

std::string zsh_escaped(const std::string& text) {
  return absl::StrReplaceAll(text, {{"\\", "\\\\"}, {"[", "\\["}, {"]", "\\]"}, {":", "\\:"}});
}

// ":what it is:how to complete it". Nothing is offered by "()": " " would say what is expected, and
// then no flag could be completed in the place of an argument.
std::string zsh_value(const FlagSpec& parameter) {
  std::string action = "()";
  if (parameter.value_kind() == ValueKind::kFile) action = "_files";
  if (parameter.value_kind() == ValueKind::kFolder) action = "_files -/";
  if (!parameter.choices.empty())
    action = absl::StrCat("(", absl::StrJoin(parameter.choice_names(), " "), ")");
  return absl::StrCat(":", zsh_escaped(parameter.value_name()), ":", action);
}

// One word for each of its names; a flag that stands there already is not offered again.
std::string zsh_flag(const FlagSpec& flag) {
  std::string lines;
  for (const std::string& name : flag.names()) {
    const bool is_long = name.compare(0, 2, "--") == 0;
    const char* joint = !flag.takes_value() ? "" : is_long ? "=" : "+";
    const std::string once =
        flag.repeats() ? "*" : absl::StrCat("(", absl::StrJoin(flag.names(), " "), ")");
    absl::StrAppend(&lines, " \\\n    ",
                    shell_quoted(absl::StrCat(once, name, joint, "[", zsh_escaped(flag.help), "]",
                                              !flag.takes_value() ? "" : zsh_value(flag))));
  }
  return lines;
}

std::string zsh_function_name(const CommandSpec& command) {
  return "_" + absl::StrJoin(command.words, "_");
}

// The commands below a command, after its own flags.
std::string zsh_commands(const CommandSpec& command) {
  std::string text =
      " \\\n    '1: :->command' '*:: :->rest'\n"
      "  case $state in\n"
      "    command)\n"
      "      commands=(\n";
  for (const CommandSpec& below : command.commands())
    absl::StrAppend(&text, "        ", shell_quoted(absl::StrCat(below.name, ":", below.help)),
                    "\n");
  text +=
      "      )\n"
      "      _describe -t commands command commands ;;\n"
      "    rest)\n"
      "      case $line[1] in\n";
  for (const CommandSpec& below : command.commands())
    absl::StrAppend(&text, "        ", below.name, ") ", zsh_function_name(below), " ;;\n");
  return text + "      esac ;;\n  esac\n";
}

std::string zsh_script(const CommandSpec& program) {
  std::string script = kZshHead;
  for (const CommandSpec* command : program.all_commands()) {
    absl::StrAppend(&script, "\n", zsh_function_name(*command),
                    "() {\n"
                    "  local context curcontext=\"$curcontext\" state state_descr line\n"
                    "  local -a commands\n"
                    "  typeset -A opt_args\n"
                    "  _arguments -C -s");
    for (const FlagSpec& flag : flags_at(*command, program)) script += zsh_flag(flag);
    for (std::size_t place = 1; const FlagSpec& argument : command->arguments()) {
      const std::string once = absl::StrCat(place++, argument.is_required ? "" : ":");
      script += " \\\n    " + shell_quoted((argument.repeats() ? "*" : once) + zsh_value(argument));
    }
    script += command->commands().empty() ? "\n" : zsh_commands(*command);
    script += "}\n";
  }
  return script + kZshTail;
}

// ---- fish ----

constexpr char kFishHead[] =
    R"(# Completes command lines of p2p in fish: p2p completion fish | source, or install it as
# /usr/share/fish/vendor_completions.d/p2p.fish. Made by that command.

# The words before the one that is typed, without p2p, flags and their values.
function __p2p_words
    set -l takes_value )";

constexpr char kFishTail[] = R"(
    set -l words (commandline -opc)
    set -l is_value 0
    for word in $words[2..-1]
        if test $is_value = 1
            set is_value 0
        else if contains -- $word $takes_value
            set is_value 1
        else if not string match -qr -- '^-.' $word
            echo $word
        end
    end
end

# Is the command $argv, or one below it, being typed?
function __p2p_in
    set -l words (__p2p_words)
    test (count $words) -ge (count $argv); and test "$words[1..$(count $argv)]" = "$argv"
end

# Is it the argument number $argv[1] of the command $argv[2..] that is being typed?
function __p2p_at
    set -l command $argv[2..-1]
    set -l words (__p2p_words)
    test (count $words) -eq (math (count $command) + $argv[1] - 1); or return 1
    test (count $command) -eq 0; or test "$words[1..$(count $command)]" = "$command"
end

complete -c p2p -f
)";

std::string fish_value(const FlagSpec& parameter) {
  if (!parameter.choices.empty())
    return " -x -a " + fish_quoted(absl::StrJoin(parameter.choice_names(), " "));
  if (parameter.value_kind() == ValueKind::kFile) return " -r -F";
  if (parameter.value_kind() == ValueKind::kFolder) return " -x -a '(__fish_complete_directories)'";
  return " -x";
}

std::string fish_flag(const FlagSpec& flag, const std::string& condition) {
  std::string line = "complete -c p2p" + condition;
  for (const std::string& name : flag.names())
    absl::StrAppend(&line, name[1] == '-' ? " -l " + name.substr(2) : " -s " + name.substr(1));
  if (flag.takes_value()) line += fish_value(flag);
  return absl::StrCat(line, " -d ", fish_quoted(flag.help), "\n");
}

std::string fish_command(const CommandSpec& command, const CommandSpec& program) {
  const std::string words = absl::StrJoin(command.words.begin() + 1, command.words.end(), " ");
  const auto at = [&](std::size_t place) {
    return absl::StrCat(" -n '__p2p_at ", place, words.empty() ? "" : " ", words, "'");
  };
  std::string script = absl::StrCat("\n# ", command.full_name(), "\n");
  const std::vector<FlagSpec> common = program.common_flags();
  for (const FlagSpec& flag : command.named_flags()) {
    const bool anywhere =
        command.is_program() && std::ranges::count(common, flag.name, &FlagSpec::name) > 0;
    script += fish_flag(flag, anywhere        ? ""
                              : words.empty() ? at(1)
                                              : " -n '__p2p_in " + words + "'");
  }
  for (const CommandSpec& one : command.commands())
    absl::StrAppend(&script, "complete -c p2p", at(1), " -a ", one.name, " -d ",
                    fish_quoted(one.help), "\n");
  for (std::size_t place = 0; const FlagSpec& argument : command.arguments()) {
    ++place;
    if (!argument.choices.empty() || argument.value_kind() != ValueKind::kText)
      absl::StrAppend(&script, "complete -c p2p", at(place),
                      argument.value_kind() == ValueKind::kFile ? " -F" : fish_value(argument),
                      "\n");
  }
  return script;
}

std::string fish_script(const CommandSpec& program) {
  std::set<std::string> takes_value;
  for (const CommandSpec* command : program.all_commands())
    for (const FlagSpec& flag : command->named_flags())
      if (flag.takes_value())
        for (const std::string& name : flag.names()) takes_value.insert(name);
  std::string script = absl::StrCat(kFishHead, absl::StrJoin(takes_value, " "), kFishTail);
  for (const CommandSpec* command : program.all_commands())
    script += fish_command(*command, program);
  return script;
}

}  // namespace

void add_completion(CommandSpec& app, Run& run) {
  auto shell = std::make_shared<std::string>();
  CommandSpec* command = app.add_subcommand("completion", "Print a shell completion script");
  add_option(*command, "SHELL", *shell, "bash, zsh or fish")
      ->required()
      ->one_of({"bash", "zsh", "fish"});
  command->footer(
      "Example:\n"
      "  source <(p2p completion bash)       in ~/.bashrc\n"
      "  source <(p2p completion zsh)        in ~/.zshrc, after compinit\n"
      "  p2p completion fish | source        in ~/.config/fish/config.fish\n\n"
      "The packages install all three.");
  command->callback([shell, &app, &run] {
    run = [shell, &app] {
      print((*shell == "bash" ? bash_script : *shell == "zsh" ? zsh_script : fish_script)(app));
      return kOk;
    };
  });
}

}  // namespace p2p::cli
