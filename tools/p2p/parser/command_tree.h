// The commands and flags of p2p as its parser has them, for what is generated from them:
// completions and manual pages. Nothing is written down a second time, so nothing goes stale.
#pragma once

#include <string>
#include <vector>

#include "tools/p2p/parser/command_spec.h"

namespace p2p::cli {

// A flag, or an argument that is known by its place.
struct Parameter : FlagSpec {
  std::vector<std::string> names;  // "-o", "--output"; none for one known by its place
  std::string value;               // what stands for its value, like FILE; empty: it takes none
  std::vector<std::string> variables;
  std::vector<std::string> choice_names;  // all values that are possible; empty: others are
};

// What is hidden from --help is in none of these.
struct Command {
  std::vector<std::string> words;  // like "p2p", "keys", "add"
  std::string help;
  std::string footer;
  std::string group_title;
  bool is_runnable = false;  // without a subcommand
  std::vector<Parameter> flags;
  std::vector<Parameter> arguments;  // in their order
  std::vector<Command> commands;

  std::string name() const;  // the words with blanks between them
};

Command describe(const CommandSpec& app);

struct FlagSection {
  std::string title;
  std::vector<Parameter> flags;
};
// The common flags come first, and --help is the last of them. A short list is a single section.
std::vector<FlagSection> flag_sections(const Command& command);

// Those flags of the whole program that may stand behind a command too.
std::vector<Parameter> common_flags(const Command& program);

// The command itself, then all below it, each before its own.
std::vector<const Command*> all_commands(const Command& command);

// The paragraphs of a footer: what stands under "Example:", line by line without its indentation,
// and the rest.
struct Footer {
  std::vector<std::string> examples;
  std::vector<std::string> paragraphs;
};
Footer parse_footer(const std::string& text);

}  // namespace p2p::cli
