// p2p cp-host: seeds or fetches for a `p2p cp` that is at the other end of stdin and stdout.
#include <pwd.h>
#include <unistd.h>

#include "absl/strings/str_cat.h"
#include "base/too_old.h"
#include "copy/bootstrap.h"
#include "copy/host/host.h"
#include "copy/location.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/network_options.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

struct CopyHostOptions : copy::HostOptions {
  bool only_checks = false;
  AgentOptions agent_options;
};

// Some sudo keeps the login's variables, but root must leave no state in that home.
void take_own_home() {
  if (const passwd* const user = getpwuid(geteuid())) setenv("HOME", user->pw_dir, 1);
  for (const char* name : {"XDG_STATE_HOME", "XDG_CACHE_HOME", "XDG_RUNTIME_DIR"}) unsetenv(name);
}

Result<int> serve_copy(const CopyHostOptions& given) {
  CopyHostOptions options = given;
  if (options.version < copy::kProtocolVersion)
    return too_old_error("the host of `p2p cp`", ErrorCode::kUsage);
  if (options.version > copy::kProtocolVersion)
    return usage_error(Cause::kUnsupported, "unknown version of `p2p cp`");
  struct stat input {};
  if (!options.only_checks &&
      (fstat(STDIN_FILENO, &input) != 0 || !(S_ISFIFO(input.st_mode) || S_ISSOCK(input.st_mode))))
    return usage_error("only `p2p cp` runs this command, with a pipe as its stdin");
  P2P_TRY(write_to_stdout(absl::StrCat("\n", std::string(copy::kMarker), "ready\n")));
  if (options.only_checks) return kOk;

  if (options.connection.empty()) {
    const char* const connection = std::getenv("SSH_CONNECTION");
    options.connection = connection != nullptr ? connection : "";
    options.home = copy::own_home();
  } else {
    take_own_home();
  }
  if (!options.agent_options.never) options.agent = options.agent_options.socket;
  copy::run_host(options);
}

}  // namespace

void add_cp_host(CommandSpec& app, Run& run) {
  const auto [command, options] =
      add_command(app, run, "cp-host", serve_copy, "One host's part of `p2p cp`");
  command->hidden();
  add_option(*command, "VERSION", options->version, "Of the protocol")->required();
  add_option(*command, "SECONDS", options->timeout_seconds, "End after this silence")->required();
  add_option(*command, "--check", options->only_checks,
             "Only say whether the version is supported");
  add_option(*command, "--home", options->home, "Under sudo: the login's HOME");
  add_option(*command, "--connection", options->connection, "Under sudo: its SSH_CONNECTION");
  add_agent_options(*command, options->agent_options, true);
}

}  // namespace p2p::cli
