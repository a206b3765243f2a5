#include "os/child_process.h"

#include <sys/stat.h>

#include <catch2/catch.hpp>
#include <csignal>
#include <fstream>

#include "tests/support/temp_folder.h"

using namespace p2p;

TEST_CASE("a child gets its environment and reports how it ended") {
  CHECK(ChildProcess::start({"sh", "-c", "exit $HOME"}, {{{"HOME", "7"}}})->wait() == 7);
  CHECK(ChildProcess::start({"sh", "-c", "kill -9 $$"}, {})->wait() == 128 + SIGKILL);
  CHECK_FALSE(ChildProcess::start({"/no/such/program"}, {}));
}

TEST_CASE("a child that ignores SIGTERM is killed with its group after the grace period") {
  const test::TempFolder folder;
  const std::string fifo = folder / "fifo";
  REQUIRE(mkfifo(fifo.c_str(), 0600) == 0);
  std::ifstream output;
  {
    auto child = ChildProcess::start(
        {"sh", "-c", "trap '' TERM; (sleep 100; echo survived) >\"$0\" & wait", fifo},
        {.own_group = true});
    output.open(fifo);
    CHECK_FALSE(child->poll());
  }
  CHECK(output.get() == EOF);
}
