#include "os/removal_guard.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>

namespace p2p {

RemovalGuard::RemovalGuard(const std::filesystem::path& folder) {
  std::array<int, 2> ends{};
  if (pipe2(ends.data(), O_CLOEXEC) != 0) return;
  const Fd input(ends[0]);
  pipe_ = Fd(ends[1]);

  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_adddup2(&files, input.get(), STDIN_FILENO);
  posix_spawn_file_actions_addclose(&files, STDOUT_FILENO);
  posix_spawn_file_actions_addclose(&files, STDERR_FILENO);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID);

  const char* const words[] = {"sh", "-c", R"(read -r _; exec rm -rf -- "$0")", folder.c_str(),
                               nullptr};
  char* const no_variables[] = {nullptr};
  if (posix_spawn(&shell_, "/bin/sh", &files, &attributes, const_cast<char**>(words),
                  no_variables) != 0)
    shell_ = 0;
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&files);
}

// The shell ends before the pipe is closed.
RemovalGuard::~RemovalGuard() {
  if (shell_ == 0) return;
  kill(shell_, SIGKILL);
  TEMP_FAILURE_RETRY(waitpid(shell_, nullptr, 0));
}

}  // namespace p2p
