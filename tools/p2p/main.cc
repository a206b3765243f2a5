// p2p: the command line. How a process begins, whatever state it was started in, and how it ends.
#include <malloc.h>
#include <sys/prctl.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <new>
#include <span>
#include <sstream>
#include <string>
#include <system_error>

#include "base/check.h"
#include "base/exit_code.h"
#include "base/version.h"
#include "client/call.h"
#include "crypto/keys.h"
#include "net/log.h"
#include "node/node.h"
#include "tools/p2p/commands.h"
#include "tools/p2p/flag_warnings.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/parser/command_line.h"
#include "tools/p2p/parser/help_text.h"
#include "tools/p2p/process_list.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

Error error_of(const std::exception_ptr& exception) {
  try {
    std::rethrow_exception(exception);
  } catch (const std::bad_alloc&) {
    return io_error(Cause::kOutOfResources, "out of memory");
  } catch (const std::system_error& error) {
    const bool full = error.code() == std::errc::no_space_on_device;
    return {full ? ErrorCode::kDiskFull : ErrorCode::kIo, error.what(),
            cause_of_errno(error.code().value())};
  } catch (const std::exception& error) {
    return io_error(error.what(), " (this is a bug in p2p ", kProgramVersion,
                    "; please report it with the command line)");
  } catch (...) {
    return io_error("unknown exception");
  }
}

[[noreturn]] void end_by_exception() try {
  const std::exception_ptr exception = std::current_exception();
  P2P_CHECK(exception != nullptr);  // else something else is wrong: a bug
  const Error error = error_of(exception);
  net::log_error("fatal error: " + error.message);
  print_json_error(exit_code_of(error.code), error.message, error.cause);
  (void)flush_answer();
  std::_Exit(exit_code_of(error.code));
} catch (const std::bad_alloc&) {
  // The log needs memory too.
  std::fputs("fatal error: out of memory\n", stderr);
  std::_Exit(exit_code_of(ErrorCode::kIo));
}

void keep_memory_private() {
  const char* wanted = std::getenv("P2P_CORE_DUMPS");
  if (wanted && *wanted) return;
  // A limit on the size of core files would not do: it does not bind where they go to a program
  // (core(5)).
  prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
}

// Without a fixed threshold, glibc keeps freed chunks of 4 MiB: a fetch stood at 115 MiB with 60 in
// use. It lies above the buffer that libcurl allocates for each request, which would otherwise be
// mapped and faulted in each time.
void give_freed_memory_back() {
  constexpr int kMappedBytes = 320 * 1024;
  mallopt(M_MMAP_THRESHOLD, kMappedBytes);
  mallopt(M_TRIM_THRESHOLD, 2 * kMappedBytes);
}

// First of all in main:
// - descriptors 0 to 2 are taken (tools/p2p/standard_streams.h);
// - a reader that has gone and a file size limit are errors of the write, not signals that kill;
// - memory, which holds keys and links, is neither dumped nor open to other processes of the same
//   user, debuggers among them, unless P2P_CORE_DUMPS is set in the environment;
// - an exception that nobody catches, on any thread, ends the process with a message and the exit
//   code of its kind. Nothing is unwound then: files that are being written are sound after any
//   death, but a loop that is taken apart in the middle of a step may hang.
void begin_process() {
  occupy_closed_streams();
  std::signal(SIGPIPE, SIG_IGN);
  std::signal(SIGXFSZ, SIG_IGN);
  keep_memory_private();
  std::set_terminate(end_by_exception);
}

// The parser and what it writes to, in one: its options are bound to places in the rest.
struct Program {
  Program();

  CommandSpec app{"p2p",
                  "Distribute files, folders, container images and models from peer to peer"};
  std::string config;
  bool verbose = false, quiet = false;
  net::LogFormat log_format = net::LogFormat::kText;
  Run run;
};

// The whole command line. `run` is set to the body of the command that is chosen.
Program::Program() {
  app.add("--help-all", FlagSpec::Help{}, "Show the help with all flags");
  add_flag_option(app, "--config FILE", config,
                  "Read flags from this TOML file, which has a [section] for each command");
  add_flag_option(app, "-v,--verbose", verbose, "Also log debug messages");
  add_flag_option(app, "-q,--quiet", quiet, "Log only warnings and errors");
  app.add_enum("--log-format", log_format,
               "Format of the log on stderr; json is one object per line",
               {{"text", net::LogFormat::kText}, {"json", net::LogFormat::kJson}})
      ->from_environment()
      ->ignore_case();
  app.footer(
      "Example:\n"
      "  p2p cp ./model 'gpu[01-16]:/data'  copies it to these hosts by ssh\n"
      "  here:   p2p seed big.iso           prints a link\n"
      "  there:  p2p fetch 'p2p://...'      downloads it, on any number of hosts\n\n"
      "Run `p2p COMMAND --help` for a command's flags. Flags can also be set in the file of "
      "--config, or by the environment variable that --help shows for them, if any.");

  app.start_command_group("Transfer files");
  add_seed(app, run);
  add_fetch(app, run);
  add_cp(app, run);
  add_cp_host(app, run);
  add_mount(app, run);
  add_umount(app, run);
  add_inspect(app, run);
  add_verify(app, run);
  app.start_command_group("Releases and rollouts");
  add_publish(app, run);
  add_follow(app, run);
  add_releases(app, run);
  add_deploy(app, run);
  app.start_command_group("Replicas and images");
  add_replicate(app, run);
  add_replicas(app, run);
  add_drain(app, run);
  add_images(app, run);
  app.start_command_group("This host's agent");
  add_store_commands(app, run);
  add_grant(app, run);
  app.start_command_group("Services");
  add_agent(app, run);
  add_tracker(app, run);
  add_node(app, run);
  add_kubernetes(app, run);
  app.start_command_group("Diagnostics");
  add_doctor(app, run);
  add_hosts(app, run);
  add_lookup(app, run);
  add_members(app, run);
  add_reachability(app, run);
  app.start_command_group("Setup");
  add_init(app, run);
  add_join(app, run);
  add_set_store(app, run);
  add_keygen(app, run);
  add_keys(app, run);
  add_completion(app, run);
  add_man(app, run);
  add_version(app, run);
}

Words typed;

constexpr FlagChecks kFlagChecks{unrelated_variable, flag_warning};

int run_command_line(std::span<char* const> arguments) {
  typed.assign(arguments.begin(), arguments.end());
  Program program;
  if (typed.empty()) {
    print(help_text({&program.app}, help_columns()));
    return kUsage;
  }
  const auto asked = read_command_line(program.app, typed, kFlagChecks);
  hide_secret_arguments(arguments);
  if (!asked) print_json_error(kUsage, asked.error().message, asked.error().cause);
  if (!asked && origins().logs_json) {
    net::set_log_format(net::LogFormat::kJson);
    net::log_error(asked.error().message);
    return kUsage;
  }
  if (!asked) {
    // Such a message may have lines of its own.
    std::istringstream lines("p2p: " + asked.error().message + "\nRun with --help for usage.");
    for (std::string line; std::getline(lines, line);) tell(line);
    return kUsage;
  }
  if (!asked->empty()) {
    print(*asked);
    return kOk;
  }
  net::set_log_format(program.log_format);
  if (program.verbose) net::set_log_level(net::LogLevel::kDebug);
  if (program.quiet) net::set_log_level(net::LogLevel::kWarn);
  for (const std::string& warning : origins().warnings) net::log_warn(warning);
  const auto code = client::read_answers([&] { return Result<int>(program.run()); });
  return code ? *code : fail(code.error());
}

}  // namespace

Status parse_command_line(const std::vector<std::string>& words) {
  Program program;
  P2P_TRY(read_command_line(program.app, words, kFlagChecks));
  return {};
}

Status parse_command_line_again() { return parse_command_line(typed); }

}  // namespace p2p::cli

int main(int argc, char** argv) {
  using namespace p2p;
  cli::begin_process();
  cli::give_freed_memory_back();
  init_crypto();
  net::raise_descriptor_limit();

  const int code = cli::run_command_line({argv + std::min(argc, 1), argv + argc});
  const Status answered = cli::flush_answer();
  if (answered) return code;
  const int lost = cli::fail(answered.error());
  return code == kOk ? lost : code;
}
