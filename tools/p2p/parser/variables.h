// The environment, which one host may have for all its commands: each takes what makes sense for
// it.
#pragma once

#include <functional>
#include <optional>
#include <string>

namespace p2p::cli {

// Empty where it is not set, or set to nothing but blanks.
std::string variable(const std::string& name);

// P2P_AGENT_STORE for "agent" and P2P_STORE.
std::string own_name(const std::string& command, const std::string& shared);

struct VariableValue {
  std::string name, text;
};

// The value of a flag of the command by now. Empty if it has none, or is switched off.
using GivenFlags = std::function<std::string(const std::string& flag)>;

// A flag that depends on others is looked up after them: 0 comes first.
constexpr int kDependencies = 3;
int dependency_of(const std::string& command, const std::string& flag);

// What the environment has for a flag. `shared` is the name for all commands, like P2P_STORE; the
// one for this command, P2P_AGENT_STORE, counts more.
std::optional<VariableValue> value_of_variable(const std::string& command, const std::string& flag,
                                               const std::string& shared, const GivenFlags& given);

}  // namespace p2p::cli
