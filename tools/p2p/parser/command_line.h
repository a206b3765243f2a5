// How the words of a command line, a file and the environment become what a command runs with. A
// flag that is typed counts more than its line in the file, and that more than its variable.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/result.h"
#include "tools/p2p/parser/parser.h"
#include "tools/p2p/parser/variables.h"

namespace p2p::cli {

// Checks that need to know what the flags mean.
struct FlagChecks {
  // Why the host-wide variable of `flag` must be ignored; empty if it applies.
  std::string (*unrelated_variable)(const std::string& command, const std::string& flag,
                                    const std::string& value, const GivenFlags& given);
  // A warning about a flag that has a valid value; empty if there is none.
  std::string (*warning)(const std::string& command, const FlagSpec& flag, const GivenFlags& given);
};

// Reads all three into the flags' targets and calls the chosen command's callback. Returns the text
// of --help or --version, or "" if a command is to run. Errors are kUsage, name the place of the
// mistake, and contain no secret.
Result<std::string> read_command_line(const CommandSpec& app, Words words,
                                      const FlagChecks& checks);

// What was read last, for a daemon that reads again.
struct Origins {
  std::string command;                 // "fetch"
  std::vector<std::string> words;      // as they were typed
  std::string config_file;             // empty: there is none
  bool logs_json = false;              // also known after an error
  bool prints_json = false;            // --json; after an error, known if it was typed
  std::vector<std::string> overruled;  // "max-size, in line 3": a flag of the command line counts
  std::vector<std::string> warnings;   // for the log
  std::map<std::string, std::string> inherited;  // for a flag, the command whose setting it took
  std::set<std::string> host_wide;               // flags whose value is from a shared variable
  std::set<std::string> typed;
  std::map<std::string, std::string> places;  // of a flag's value that was not typed
};
const Origins& origins();

// Returns the source of a flag's value: the flag's name if it was typed, the name of a variable, or
// "line 3 of FILE". Empty if the flag was not given.
std::string origin_of(const std::string& flag);

// Whether the flag's value came from a variable that holds a key's text, as CI systems provide
// secrets, in place of a path. For --cluster-key, commands get a path all the same.
bool is_key_in_variable(const std::string& flag, const std::string& value);

// An error names a flag first: "--listen: ...". Where its value was not typed, the same with the
// line or the variable that it came from.
std::string with_origin(const std::string& message);

}  // namespace p2p::cli
