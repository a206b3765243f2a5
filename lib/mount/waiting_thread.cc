#include "mount/waiting_thread.h"

#include <charconv>
#include <csignal>
#include <cstdint>
#include <iterator>

#include "absl/strings/str_cat.h"
#include "os/private_file.h"

namespace p2p::mount {
namespace {

// A set of signals, as /proc has it.
constexpr std::uint64_t bit_of(int signal) { return std::uint64_t{1} << (signal - 1); }

// What they do by default harms nobody.
constexpr std::uint64_t kHarmless = bit_of(SIGCHLD) | bit_of(SIGCONT) | bit_of(SIGURG) |
                                    bit_of(SIGWINCH) | bit_of(SIGSTOP) | bit_of(SIGTSTP) |
                                    bit_of(SIGTTIN) | bit_of(SIGTTOU);

// 0 where the line is missing.
std::uint64_t signals_of(std::string_view status, std::string_view name) {
  const std::size_t line = status.find(name);
  if (line == status.npos) return 0;
  const std::size_t digits = status.find_first_not_of(" \t", line + name.size());
  std::uint64_t signals = 0;
  if (digits != status.npos)
    std::from_chars(status.data() + digits, status.data() + status.size(), signals, 16);
  return signals;
}

}  // namespace

bool tells_of_death(std::string_view status) {
  const std::uint64_t pending = signals_of(status, "\nSigPnd:") | signals_of(status, "\nShdPnd:");
  const std::uint64_t passed_over = signals_of(status, "\nSigBlk:") |
                                    signals_of(status, "\nSigIgn:") |
                                    signals_of(status, "\nSigCgt:") | kHarmless;
  return (pending & (~passed_over | bit_of(SIGKILL))) != 0;
}

bool is_dying(pid_t thread) {
  if (thread <= 0) return false;  // of another pid namespace
  const auto status = read_whole_file(absl::StrCat("/proc/", thread, "/status"), UINT64_MAX);
  return status && tells_of_death(*status);
}

}  // namespace p2p::mount
