#include "os/child_process.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <thread>

#include "absl/strings/str_cat.h"
#include "os/rooted.h"

namespace p2p {
namespace {

constexpr std::chrono::milliseconds kExitPoll{5};

std::vector<std::string> environment_with(const std::map<std::string, std::string>& overrides) {
  std::vector<std::string> variables;
  variables.reserve(overrides.size());
  for (const auto& [name, value] : overrides) variables.push_back(absl::StrCat(name, "=", value));
  for (char** variable = environ; *variable != nullptr; ++variable)
    if (!overrides.contains(std::string(*variable, std::strcspn(*variable, "="))))
      variables.emplace_back(*variable);
  return variables;
}

std::vector<char*> pointers_to(std::vector<std::string>& texts) {
  std::vector<char*> pointers;
  pointers.reserve(texts.size() + 1);
  for (std::string& text : texts) pointers.push_back(text.data());
  pointers.push_back(nullptr);
  return pointers;
}

}  // namespace

Result<ChildProcess> ChildProcess::start(std::vector<std::string> arguments,
                                         const ChildOptions& options) {
  // If SIGCHLD was inherited as ignored, the kernel would discard the exit status.
  std::signal(SIGCHLD, SIG_DFL);
  std::vector<std::string> variables = environment_with(options.environment);
  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  if (options.input >= 0)
    posix_spawn_file_actions_adddup2(&actions, options.input, STDIN_FILENO);
  else
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  if (options.errors >= 0)
    posix_spawn_file_actions_adddup2(&actions, options.errors, STDERR_FILENO);
  if (options.silent)
    posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
  posix_spawn_file_actions_adddup2(&actions, options.output >= 0 ? options.output : STDERR_FILENO,
                                   STDOUT_FILENO);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes,
                           static_cast<short>(POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK |
                                              (options.own_session ? POSIX_SPAWN_SETSID
                                               : options.own_group ? POSIX_SPAWN_SETPGROUP
                                                                   : 0)));
  sigset_t all, none;
  sigfillset(&all);
  sigdelset(&all, SIGHUP);  // nohup applies to the child too
  sigemptyset(&none);
  posix_spawnattr_setsigdefault(&attributes, &all);
  posix_spawnattr_setsigmask(&attributes, &none);
  pid_t id = 0;
  const int failure = posix_spawnp(&id, arguments.front().c_str(), &actions, &attributes,
                                   pointers_to(arguments).data(), pointers_to(variables).data());
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&actions);
  if (failure != 0) {
    Error why = system_error("run", arguments.front(), failure);
    if (failure == EAGAIN) why.cause = Cause::kOutOfResources;  // a limit on processes
    return why;
  }
  return ChildProcess(id, options.own_group);
}

ChildProcess::~ChildProcess() {
  if (poll()) return;
  send_signal(SIGTERM);
  for (auto polls = kChildGracePeriod / kExitPoll; polls > 0; --polls) {
    std::this_thread::sleep_for(kExitPoll);
    if (poll()) return;
  }
  send_signal(SIGKILL);
  wait();
}

void ChildProcess::send_signal(int number) const {
  if (id_ != 0) kill(own_group_ ? -id_ : id_, number);
}

void ChildProcess::reap(int flags) {
  int status = 0;
  const pid_t reaped = waitpid(id_, &status, flags);
  if (reaped == 0 || (reaped < 0 && errno == EINTR)) return;
  if (reaped > 0) exit_code_ = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
  id_ = 0;
}

std::optional<int> ChildProcess::poll() {
  if (id_ != 0) reap(WNOHANG);
  return id_ == 0 ? std::optional(exit_code_) : std::nullopt;
}

int ChildProcess::wait() {
  while (id_ != 0) reap(0);
  return exit_code_;
}

std::optional<std::string> output_of(std::vector<std::string> arguments, int input) {
  const Fd file(memfd_create("output", MFD_CLOEXEC));
  auto child = ChildProcess::start(std::move(arguments),
                                   {.silent = true, .output = file.get(), .input = input});
  if (!file || !child || child->wait() != 0) return std::nullopt;
  std::string output(static_cast<std::size_t>(lseek(file.get(), 0, SEEK_END)), '\0');
  return try_read_all(file.get(), output.data(), output.size(), 0) == 0 ? std::optional(output)
                                                                        : std::nullopt;
}

}  // namespace p2p
