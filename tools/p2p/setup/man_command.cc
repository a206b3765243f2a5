// p2p man: manual pages, made from the parser's own tree of commands. Hidden: packages install what
// it prints. Each command of the program has a page; those below it stand on the same page.
#include <algorithm>
#include <cstring>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "base/exit_code.h"
#include "base/transformed.h"
#include "base/version.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/parser/help_text.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct File {
  const char* path;
  const char* text;
  std::vector<std::string> commands;  // on whose pages it stands, beside the program's
};

const std::vector<File>& files() {
  static const std::vector<File> all = {
      {"$XDG_STATE_HOME/p2p",
       "The state folder, readable only by its user: the secret and port of each seeded content, "
       "cached hashes, and a gossip member's identity and known members. ~/.local/state/p2p if the "
       "variable is not set.",
       {"seed", "fetch", "node", "members", "reachability", "lookup"}},
      {"/etc/p2p/tracker.toml", "Configuration of p2p-tracker.service.", {"tracker"}},
      {"/etc/p2p/agent.toml", "Configuration of p2p-agent.service.", {"agent"}},
      {"/run/p2p/agent.sock",
       "The agent's socket. Members of the group p2p can write to it, and so control the agent and "
       "read all of its store.",
       {"agent"}},
      {"/var/lib/p2p", "The state of both services.", {"tracker", "agent"}},
  };
  return all;
}

// ---- roff ----

// Characters that roff would take for something else. Those for quotes and so on are named, so that
// they can be copied from the page to a shell.
std::string escaped(const std::string& text) {
  return absl::StrReplaceAll(
      text, {{"\\", "\\(rs"}, {"-", "\\-"}, {"'", "\\(aq"}, {"^", "\\(ha"}, {"~", "\\(ti"}});
}

// A line or paragraph of prose; what stands between backticks is bold. A line that began with a dot
// or an apostrophe would be a request.
std::string prose(const std::string& text) {
  std::string roff = text.compare(0, 1, ".") == 0 ? "\\&" : "";
  bool bold = false;
  for (const char c : text) {
    if (c != '`') {
      roff += escaped(std::string(1, c));
      continue;
    }
    bold = !bold;
    roff += bold ? "\\fB" : "\\fR";
  }
  return roff;
}

std::string sentence(const std::string& text) {
  const bool ended = text.empty() || std::strchr(".?!:", text.back()) != nullptr;
  return prose(text) + (ended ? "" : ".");
}

std::string bold(const std::string& text) { return "\\fB" + escaped(text) + "\\fR"; }
std::string italic(const std::string& text) { return "\\fI" + escaped(text) + "\\fR"; }
std::string section(const std::string& name) { return ".SH " + name + "\n"; }

// An entry of a list: what it is about, and a paragraph.
std::string entry(const std::string& head, const std::string& text) {
  return absl::StrCat(".TP\n", head, "\n", text, "\n");
}

// ---- sections ----

std::string page_name(const CommandSpec& command) { return absl::StrJoin(command.words, "-"); }

std::string reference(const std::string& page) { return bold(page) + "(1)"; }

std::string name_section(const CommandSpec& command) {
  std::string help = command.help;
  while (!help.empty() && std::strchr(".?", help.back()) != nullptr) help.pop_back();
  return absl::StrCat(section("NAME"), escaped(page_name(command)), " \\- ", prose(help), "\n");
}

std::string usage_line(const CommandSpec& command) {
  std::string line = bold(command.full_name()) + " [" + italic("FLAG") + "]...";
  if (!command.on_chosen) return line + " " + italic("COMMAND") + " ...";
  for (const FlagSpec& argument : command.arguments())
    absl::StrAppend(&line, argument.is_required ? " " : " [", italic(argument.name),
                    argument.is_required ? "" : "]", argument.repeats() ? "..." : "");
  return line;
}

std::string synopsis_section(const CommandSpec& command) {
  std::vector<std::string> lines;
  if (command.is_program() || command.on_chosen) lines.push_back(usage_line(command));
  if (!command.is_program())
    for (const CommandSpec& below : command.commands()) lines.push_back(usage_line(below));
  return section("SYNOPSIS") + absl::StrJoin(lines, "\n.br\n") + "\n";
}

std::string description_section(const CommandSpec& command) {
  std::string text = section("DESCRIPTION") + sentence(command.help) + "\n";
  for (const std::string& paragraph : parse_footer(command.footer_text).paragraphs)
    absl::StrAppend(&text, ".PP\n", prose(paragraph), "\n");
  return text;
}

std::string flag_head(const FlagSpec& flag) {
  std::vector<std::string> heads;
  for (const std::string& name : flag.names()) {
    const char* joint = name[1] == '-' ? "=" : " ";
    heads.push_back(bold(name) + (!flag.takes_value() ? "" : joint + italic(flag.value_name())));
  }
  return absl::StrJoin(heads, ", ");
}

std::string parameter_text(const FlagSpec& parameter) {
  std::string text = sentence(parameter.help);
  if (!parameter.choices.empty() && parameter.value_name().find('|') == std::string::npos)
    absl::StrAppend(&text, "\nOne of: ", bold(absl::StrJoin(parameter.choice_names(), ", ")), ".");
  if (parameter.repeats() && !parameter.is_positional()) text += "\nMay be repeated.";
  if (!parameter.default_text.empty())
    absl::StrAppend(&text, "\nDefault: ", bold(parameter.default_text), ".");
  return text;
}

std::string parameter_entries(const CommandSpec& command, bool with_titles) {
  std::string text;
  for (const FlagSpec& argument : command.arguments())
    text += entry(italic(argument.name), parameter_text(argument));
  const std::vector<FlagSection> sections = flag_sections(command);
  for (const FlagSection& each : sections) {
    if (with_titles && sections.size() > 1) absl::StrAppend(&text, ".SS ", each.title, "\n");
    for (const FlagSpec& flag : each.flags) text += entry(flag_head(flag), parameter_text(flag));
  }
  return text;
}

// The program lists its commands, which have pages; a command describes those below it here.
std::string commands_section(const CommandSpec& command) {
  if (command.commands().empty()) return "";
  std::string text = section("COMMANDS"), title;
  for (const CommandSpec& below : command.commands()) {
    if (command.is_program()) {
      if (std::exchange(title, below.group_title) != below.group_title)
        absl::StrAppend(&text, ".SS ", title, "\n");
      text += entry(reference(page_name(below)), sentence(below.help));
    } else {
      absl::StrAppend(&text, ".SS ", escaped(below.name), "\n", sentence(below.help), "\n",
                      parameter_entries(below, false));
    }
  }
  return text;
}

std::string options_section(const CommandSpec& command, const CommandSpec& program) {
  std::string text = section("OPTIONS") + parameter_entries(command, true);
  if (command.is_program()) return text;
  std::vector<std::string> common;
  for (const FlagSpec& flag : program.common_flags()) common.push_back(bold(flag.name));
  return absl::StrCat(text, ".PP\n", absl::StrJoin(common, ", "), " of ",
                      reference(page_name(program)), " are accepted here too.\n");
}

std::string exit_section() {
  std::string text = section("EXIT STATUS");
  for (const ExitMeaning& meaning : kExitMeanings)
    text += entry(bold(absl::StrCat(static_cast<int>(meaning.code))), sentence(meaning.text));
  return text;
}

std::string environment_section(const CommandSpec& command) {
  std::string entries;
  if (command.is_program())
    entries += entry(bold("P2P_CORE_DUMPS"),
                     "If set, allows core dumps, and debuggers of the same user. The memory of p2p "
                     "holds keys and links.");
  for (const CommandSpec* one : command.all_commands()) {
    // The commands of the program have pages of their own.
    if (command.is_program() && one != &command) continue;
    for (const auto& parameters : {one->arguments(), one->named_flags()})
      for (const FlagSpec& flag : parameters) {
        const std::string text =
            "Sets " + (flag.is_positional() ? italic : bold)(flag.name) +
            (flag.splits_at_commas ? "; separate several values with commas." : ".");
        if (!flag.variable.empty()) entries += entry(bold(flag.variable), text);
      }
  }
  return entries.empty() ? "" : section("ENVIRONMENT") + entries;
}

std::string files_section(const CommandSpec& command) {
  std::string entries;
  for (const File& file : files())
    if (command.is_program() || std::ranges::count(file.commands, command.name))
      entries += entry(italic(file.path), sentence(file.text));
  return entries.empty() ? "" : section("FILES") + entries;
}

std::string example_section(const CommandSpec& command) {
  const std::vector<std::string> examples = parse_footer(command.footer_text).examples;
  if (examples.empty()) return "";
  std::string text = section("EXAMPLE") + ".EX\n";
  for (const std::string& line : examples) absl::StrAppend(&text, prose(line), "\n");
  return text + ".EE\n";
}

std::string see_also_section(const CommandSpec& command, const CommandSpec& program) {
  std::vector<std::string> pages;
  if (!command.is_program()) pages.push_back(page_name(program));
  for (const CommandSpec& other : program.commands())
    if (&other != &command) pages.push_back(page_name(other));
  std::sort(pages.begin(), pages.end());
  return section("SEE ALSO") + absl::StrJoin(transformed(pages, reference), ",\n") + "\n";
}

std::string page(const CommandSpec& command, const CommandSpec& program) {
  return absl::StrCat(
      ".\\\" Made by `p2p man`.\n.TH ", absl::AsciiStrToUpper(escaped(page_name(command))), " 1 ",
      kReleaseDate, " \"p2p ", kProgramVersion, "\" \"p2p\"\n", name_section(command),
      synopsis_section(command), description_section(command), commands_section(command),
      options_section(command, program), exit_section(), environment_section(command),
      files_section(command), example_section(command), see_also_section(command, program));
}

struct ManOptions {
  std::string command;
  bool list = false;
};

int print_man(const ManOptions& options, const CommandSpec& program) {
  std::vector<const CommandSpec*> commands = {&program};
  for (const CommandSpec& command : program.commands()) commands.push_back(&command);
  const std::string wanted = options.command.empty() ? program.name : options.command;
  for (const CommandSpec* command : commands) {
    if (options.list) {
      print(page_name(*command) + "\n");
    } else if (wanted == command->name || wanted == page_name(*command)) {
      print(page(*command, program));
      return kOk;
    }
  }
  if (options.list) return kOk;
  return fail(usage_error("unknown command ", wanted, "; `p2p man --list` lists the pages"));
}

}  // namespace

void add_man(CommandSpec& app, Run& run) {
  auto options = std::make_shared<ManOptions>();
  CommandSpec* command = app.add_subcommand("man", "Print a manual page, for man -l");
  command->hidden();
  add_option(*command, "COMMAND", options->command, "The command; p2p itself by default");
  add_option(*command, "--list", options->list, "List the pages");
  command->callback(
      [options, &app, &run] { run = [options, &app] { return print_man(*options, app); }; });
}

}  // namespace p2p::cli
