#include "tools/p2p/json_output.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "base/json.h"
#include "base/redact.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {

FlagSpec* add_json_flag(CommandSpec& command, bool& value, std::string_view help) {
  return add_own_option(command, "--json", &value, help);
}

void print_json(const nlohmann::json& object) { print(json_line(object) + "\n"); }

void print_json_event(const nlohmann::json& event) { print_or_warn(json_line(event) + "\n"); }

std::string_view json_cause(ExitCode code, Cause cause) {
  if (cause != Cause::kUnknown) return cause_name(cause);
  return std::ranges::find(kExitMeanings, code, &ExitMeaning::code)->name;
}

void print_json_error(ExitCode code, const std::string& message, Cause cause) {
  if (!origins().prints_json) return;
  print_json({{"event", "error"},
              {"exit_code", static_cast<int>(code)},
              {"cause", json_cause(code, cause)},
              {"message", redact_secrets(message)}});
}

}  // namespace p2p::cli
