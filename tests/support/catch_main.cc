#define CATCH_CONFIG_RUNNER
#include <catch2/catch.hpp>
#include <csignal>
#include <cstdlib>
#include <iostream>

#include "crypto/keys.h"
#include "tests/support/skip.h"

namespace {

constexpr int kSkippedExitCode = 77;
bool has_skipped = false;

}  // namespace

void p2p::test::skip(const std::string& reason) {
  has_skipped = true;
  std::cout << "\nSKIPPED: " << reason << std::endl;
}

int main(int argc, char* argv[]) {
  std::signal(SIGPIPE, SIG_IGN);  // as p2p does: the other side of a socket may go at any time
  p2p::init_crypto();             // before any thread, since its first use is not thread-safe
  Catch::Session session;
  const int count = session.run(argc, argv);
#if CATCH_VERSION_MAJOR == 2
  // Test discovery reads the number of listed tests from the exit code.
  if (session.configData().listTestNamesOnly) return count;
#endif
  if (count == kSkippedExitCode) return EXIT_FAILURE;  // that many assertions have failed
  return count == 0 && has_skipped ? kSkippedExitCode : count;
}
