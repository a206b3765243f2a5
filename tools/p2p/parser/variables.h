// The environment, which one host may have for all its commands: each takes what makes sense for
// it.
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "tools/p2p/parser/command_spec.h"

namespace p2p::cli {

// Empty where it is not set, or set to nothing but blanks.
std::string variable(const std::string& name);

// Replaces a leading ~/ by the home folder. Returns an error message, or "".
std::string expand_home(std::string& path);

// P2P_CHUNK_SIZE for --chunk-size.
std::string shared_name(const std::string& flag);

// P2P_AGENT_STORE for "agent" and P2P_STORE.
std::string own_name(const std::string& command, const std::string& shared);

struct VariableValue {
  std::string name, text;
  std::string present_name;  // differs from `name` if that is a former one
  bool is_shared = false;    // by all commands
};

// The first that is set of the flag's variables for this command alone. The variable with the
// flag's present name overrides the one with its former name.
std::optional<VariableValue> own_variable(const std::string& command, const FlagSpec& flag);

// The value of a flag of the command by now. Empty if it has none, or is switched off.
using GivenFlags = std::function<std::string(const std::string& flag)>;

// A flag that depends on others is looked up after them: 0 comes first.
constexpr int kDependencies = 3;
int dependency_of(const std::string& command, const std::string& flag);

// The command's own variable, such as P2P_AGENT_STORE, or else the shared one, P2P_STORE.
std::optional<VariableValue> value_of_variable(const std::string& command, const FlagSpec& flag,
                                               const GivenFlags& given);

bool is_one_of(std::string_view word, std::initializer_list<std::string_view> words);

}  // namespace p2p::cli
