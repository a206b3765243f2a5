// The text of --help.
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

}  // namespace p2p::cli
