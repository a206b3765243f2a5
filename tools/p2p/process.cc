#include "tools/p2p/process.h"

#include <sys/prctl.h>

#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <new>
#include <system_error>

#include "base/check.h"
#include "base/exit_code.h"
#include "base/version.h"
#include "net/log.h"
#include "tools/p2p/json_output.h"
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

}  // namespace

void begin_process() {
  occupy_closed_streams();
  std::signal(SIGPIPE, SIG_IGN);
  std::signal(SIGXFSZ, SIG_IGN);
  keep_memory_private();
  std::set_terminate(end_by_exception);
}

}  // namespace p2p::cli
