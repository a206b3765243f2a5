#include "mount/waiting_thread.h"

#include <unistd.h>

#include <catch2/catch.hpp>
#include <string>

using p2p::mount::is_dying;
using p2p::mount::tells_of_death;

namespace {

// Each by the numbers of the signals: 1 is SIGHUP, 9 SIGKILL, 10 SIGUSR1, 15 SIGTERM, 17 SIGCHLD.
std::string status(const std::string& of_thread, const std::string& of_process,
                   const std::string& blocked, const std::string& ignored,
                   const std::string& handled) {
  return "Name:\tcat\nSigQ:\t0/95000\nSigPnd:\t" + of_thread + "\nShdPnd:\t" + of_process +
         "\nSigBlk:\t" + blocked + "\nSigIgn:\t" + ignored + "\nSigCgt:\t" + handled +
         "\nCapInh:\tffffffffffffffff\n";
}

const std::string kNone = "0000000000000000", kKill = "0000000000000100",
                  kTerm = "0000000000004000", kUser1 = "0000000000000200",
                  kChild = "0000000000010000";

}  // namespace

TEST_CASE("a signal that nobody handles ends a thread", "[waiting_thread]") {
  CHECK(tells_of_death(status(kKill, kNone, kNone, kNone, kNone)));
  CHECK(tells_of_death(status(kNone, kTerm, kNone, kNone, kNone)));
  CHECK(tells_of_death(status(kNone, kTerm, kNone, kNone, kUser1)));
  CHECK(tells_of_death(status(kKill, kNone, kNone, kNone, kTerm)));
}

TEST_CASE("a thread goes on over other signals", "[waiting_thread]") {
  CHECK_FALSE(tells_of_death(status(kNone, kNone, kNone, kNone, kNone)));
  CHECK_FALSE(tells_of_death(status(kNone, kTerm, kNone, kNone, kTerm)));
  CHECK_FALSE(tells_of_death(status(kNone, kTerm, kTerm, kNone, kNone)));
  CHECK_FALSE(tells_of_death(status(kNone, kTerm, kNone, kTerm, kNone)));
  CHECK_FALSE(tells_of_death(status(kNone, kChild, kNone, kNone, kNone)));
}

TEST_CASE("a thread that cannot be seen keeps waiting", "[waiting_thread]") {
  CHECK_FALSE(is_dying(getpid()));
  CHECK_FALSE(is_dying(0));
  CHECK_FALSE(is_dying(1 << 29));  // more than the kernel gives
}
