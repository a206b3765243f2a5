// The flag --json. With it, stdout holds only JSON, one object per line; docs/json.md has the keys.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>

#include "base/exit_code.h"
#include "tools/p2p/parser/command_spec.h"

namespace p2p::cli {

inline constexpr char kJsonLinesHelp[] = "Print one JSON object per line";
inline constexpr char kJsonEventsHelp[] = "Print progress and results as JSON, one event per line";

// Its variable has the command's name, as in P2P_VERIFY_JSON. Scripts that set P2P_JSON for one
// command still parse the text of others, so no further command may read that one.
FlagSpec* add_json_flag(CommandSpec& command, bool& value,
                        std::string_view help = "Print the result as JSON");

// As print().
void print_json(const nlohmann::json& object);
// As print_or_warn(), for a command that goes on running.
void print_json_event(const nlohmann::json& event);
// Prints the event "error" if the command runs with --json.
void print_json_error(ExitCode code, const std::string& message, Cause cause = Cause::kUnknown);
// The value of a failure's key "cause". Without a Cause, it is the name of the exit code.
std::string_view json_cause(ExitCode code, Cause cause = Cause::kUnknown);

}  // namespace p2p::cli
