#include "kube/own_command.h"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <filesystem>

#include "kube/objects.h"
#include "os/child_process.h"
#include "os/rooted.h"

namespace p2p::kube {

Result<nlohmann::json> run_own_command(std::vector<std::string> words, const std::stop_token& stop,
                                       const Variables& variables) {
  const std::string name = "p2p " + words.front();
  std::error_code ignored;
  words.insert(words.begin(), std::filesystem::read_symlink("/proc/self/exe", ignored));
  words.insert(words.end(), {"--json", "--quiet"});
  std::array<int, 2> ends{};
  if (pipe2(ends.data(), O_CLOEXEC) != 0) return system_error("run", name, errno);
  const Fd reading(ends[0]);
  Fd writing(ends[1]);
  P2P_ASSIGN(ChildProcess child,
             ChildProcess::start(words, {.environment = variables, .output = writing.get()}));
  writing = Fd();
  // A download prints progress for hours, so only the last line is kept.
  std::string last;
  {
    const std::stop_callback interrupt(stop, [&child] { child.send_signal(SIGTERM); });
    std::array<char, 4096> buffer{};
    for (ssize_t bytes = 0; (bytes = read(reading.get(), buffer.data(), buffer.size())) != 0;) {
      if (bytes < 0 && errno != EINTR) break;
      last.append(buffer.data(), std::max<ssize_t>(bytes, 0));
      if (last.size() > 1) last.erase(0, last.rfind('\n', last.size() - 2) + 1);
    }
  }
  const int code = child.wait();
  Result<nlohmann::json> result = parse_json(last);
  if (!result) return io_error(name, " exited with code ", code);
  return result;
}

}  // namespace p2p::kube
