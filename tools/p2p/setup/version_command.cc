// p2p version, and the flag --version.
#include <memory>
#include <nlohmann/json.hpp>

#include "base/version.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {

void add_version(CommandSpec& app, Run& run) {
  static const std::string commit = program_commit();
  static const std::string text =
      std::string("p2p ") + kProgramVersion + (commit.empty() ? "" : " (" + commit + ")");
  app.add("--version", FlagSpec::Version{text.c_str()}, "Print the version");
  auto json = std::make_shared<bool>(false);
  CommandSpec* command = app.add_subcommand("version", "Print the version and its commit");
  add_json_flag(*command, *json);
  command->footer("Example:\n  p2p version --json");
  command->callback([json, &run] {
    run = [json] {
      *json ? print_json({{"version", kProgramVersion}, {"commit", commit}}) : print(text + "\n");
      return kOk;
    };
  });
}

}  // namespace p2p::cli
