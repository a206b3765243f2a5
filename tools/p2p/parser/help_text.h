// The text of --help, and the parts that manual pages share with it.
#pragma once

#include <cstddef>
#include <string>

#include "tools/p2p/parser/parser.h"

namespace p2p::cli {

inline constexpr std::size_t kPipedHelpColumns = 80;
inline constexpr std::size_t kMinHelpColumns = 30;

// The value of COLUMNS, or else the width of the terminal on stdout, or else kPipedHelpColumns.
std::size_t help_columns();

// Describes the last command of the chain. Only examples, and single words, may exceed `columns`.
std::string help_text(const Chain& chain, std::size_t columns);
// The same if that is short. Otherwise it describes the flags that most people need, and only names
// the others, since scripts search --help for a flag.
std::string short_help_text(const Chain& chain, std::size_t columns);

struct FlagSection {
  std::string title;
  std::vector<FlagSpec> flags;
};
// The common flags come first, and --help is the last of them. A short list is a single section.
std::vector<FlagSection> flag_sections(const CommandSpec& command);

// The paragraphs of a footer: what stands under "Example:", line by line without its indentation,
// and the rest.
struct Footer {
  std::vector<std::string> examples;
  std::vector<std::string> paragraphs;
};
Footer parse_footer(const std::string& text);

}  // namespace p2p::cli
