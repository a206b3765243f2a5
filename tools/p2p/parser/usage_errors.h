// What is wrong with a command line, in plain words: here all that the parser finds is said.
#pragma once

#include <string>
#include <vector>

#include "base/result.h"
#include "tools/p2p/parser/parser.h"

namespace p2p::cli {

// Words that are no command, no flag, or too many; the app has parsed them. None: all have a place.
Status check_words(const Parser& parser);

// What the parser said of the value of an option, or of one that is missing.
Error value_error(Parser& parser, const Chain& chain, const std::string& failure);

// " Did you mean 'fetch'?", or nothing.
std::string did_you_mean(const std::string& word, const std::vector<std::string>& known);

}  // namespace p2p::cli
