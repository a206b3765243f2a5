#include "tools/p2p/script_run.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstring>
#include <filesystem>
#include <memory>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "os/rooted.h"

namespace p2p::cli {
namespace {

// This very program is the first `p2p` that the script finds.
std::vector<std::string> environment() {
  std::error_code failure;
  const std::filesystem::path program = std::filesystem::read_symlink("/proc/self/exe", failure);
  std::vector<std::string> variables;
  std::size_t count = 0;
  while (environ[count] != nullptr) ++count;
  variables.reserve(count);
  for (char** variable = environ; *variable != nullptr; ++variable)
    variables.push_back(!failure && absl::StartsWith(*variable, "PATH=")
                            ? absl::StrCat("PATH=", program.parent_path().string(), ":",
                                           *variable + std::strlen("PATH="))
                            : *variable);
  variables.push_back(absl::StrCat("FOLLOWER=", getpid()));
  return variables;
}

std::vector<char*> pointers_to(std::vector<std::string>& texts) {
  std::vector<char*> pointers;
  pointers.reserve(texts.size() + 1);
  for (std::string& text : texts) pointers.push_back(text.data());
  pointers.push_back(nullptr);
  return pointers;
}

// A file without a name, so that no list of processes shows what is in it.
Result<Fd> input_with(const std::string& text) {
  Fd file(memfd_create("input", MFD_CLOEXEC));
  const auto size = static_cast<ssize_t>(text.size());
  if (!file || write(file.get(), text.data(), text.size()) != size ||
      lseek(file.get(), 0, SEEK_SET) != 0)
    return system_error("write", "the script's input", errno);
  return file;
}

int exit_code_of(int status) {
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

}  // namespace

Result<std::unique_ptr<ScriptRun>> ScriptRun::start(net::Loop& loop, const char* script,
                                                    const std::vector<std::string>& arguments,
                                                    const std::string& input,
                                                    std::function<void(int)> on_end) {
  P2P_ASSIGN(const Fd stdin_file, input_with(input));
  std::vector<std::string> words = {"sh", "-c", script, "release"};
  words.insert(words.end(), arguments.begin(), arguments.end());
  std::vector<std::string> variables = environment();

  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  posix_spawn_file_actions_adddup2(&actions, stdin_file.get(), STDIN_FILENO);
  posix_spawn_file_actions_adddup2(&actions, STDERR_FILENO, STDOUT_FILENO);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes,
                           POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK);
  sigset_t all, none;
  sigfillset(&all);
  sigemptyset(&none);
  posix_spawnattr_setsigdefault(&attributes, &all);
  posix_spawnattr_setsigmask(&attributes, &none);
  std::unique_ptr<ScriptRun> run(new ScriptRun());
  const int failure = posix_spawnp(&run->process_, "sh", &actions, &attributes,
                                   pointers_to(words).data(), pointers_to(variables).data());
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&actions);
  if (failure != 0) return system_error("run", "sh", failure);

  run->waiting_ =
      std::thread([&loop, process = run->process_, has_ended = &run->has_ended_,
                   on_end = std::move(on_end), alive = std::weak_ptr<bool>(run->alive_)] {
        int status = 0;
        while (waitpid(process, &status, 0) < 0 && errno == EINTR) {
        }
        *has_ended = true;
        loop.post([alive, on_end, status] {
          if (!alive.expired()) on_end(exit_code_of(status));
        });
      });
  return run;
}

ScriptRun::~ScriptRun() {
  if (!has_ended_) kill(-process_, SIGTERM);
  waiting_.join();
}

}  // namespace p2p::cli
