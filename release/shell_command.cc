#include "release/shell_command.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <utility>

#include "absl/strings/ascii.h"
#include "base/redact.h"
#include "release/host_report.h"

namespace p2p::release {
namespace {

constexpr Duration kCommandPoll = std::chrono::milliseconds(10);
// Longer than a report's share, so that a secret is still whole when it is redacted.
constexpr std::size_t kTailBytes = 4096;
constexpr int kReadsPerPoll = 64;

}  // namespace

ShellCommand::ShellCommand(net::Loop& loop, CommandOptions options,
                           std::function<void(const CommandResult&)> on_end)
    : options_(std::move(options)), on_end_(std::move(on_end)), timer_(loop, [this] { poll(); }) {}

ShellCommand::~ShellCommand() {
  child_.reset();
  release_pipe();
}

Status ShellCommand::start(const std::string& command) {
  std::vector<std::string> arguments = {"sh", "-c", command};
  ChildOptions how = options_.child;
  Fd writer;
  if (options_.output != CommandOptions::Output::kPassOn) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) return system_error("create a pipe for", "sh", errno);
    pipe_ = Fd(ends[0]);
    writer = Fd(ends[1]);
    fcntl(pipe_.get(), F_SETFL, O_NONBLOCK);
    how.output = writer.get();
    arguments = {"sh", "-c", R"(exec sh -c "$0" 2>&1)", command};
  }
  P2P_ASSIGN(ChildProcess child, ChildProcess::start(std::move(arguments), how));
  child_.emplace(std::move(child));
  const Time now = net::Loop::now();
  if (options_.timeout > Duration::zero()) deadline_ = now + options_.timeout;
  timer_.arm(now);
  return {};
}

void ShellCommand::poll() {
  const std::optional<int> exit_code = child_->poll();
  if (!exit_code && net::Loop::now() < deadline_) {
    read_output();
    return timer_.arm(net::Loop::now() + kCommandPoll);
  }
  child_.reset();
  release_pipe();
  std::string output(absl::StripAsciiWhitespace(redact_secrets(tail_)));
  output.erase(0, output.size() - std::min(output.size(), kMaxOutputBytes));
  std::exchange(on_end_, nullptr)({exit_code, std::move(output)});
}

void ShellCommand::read_output() {
  char bytes[kTailBytes];
  for (int reads = 0; pipe_ && reads < kReadsPerPoll; ++reads) {
    const ssize_t count = read(pipe_.get(), bytes, sizeof bytes);
    if (count == 0) pipe_ = Fd();
    if (count <= 0) return;
    const auto size = static_cast<std::size_t>(count);
    if (options_.output == CommandOptions::Output::kCopy) std::fwrite(bytes, 1, size, stderr);
    tail_.append(bytes, size);
    tail_.erase(0, tail_.size() - std::min(tail_.size(), kTailBytes));
  }
}

// A daemon that the command has started may still write to the pipe, even after this process has
// ended. Without a reader it would die of SIGPIPE, so a detached cat takes over.
void ShellCommand::release_pipe() {
  read_output();
  if (!pipe_) return;
  fcntl(pipe_.get(), F_SETFL, 0);
  auto starter = ChildProcess::start({"sh", "-c", "cat <&1 >&2 &"},
                                     {.own_group = true, .output = pipe_.get()});
  if (starter) starter->wait();
  pipe_ = Fd();
}

}  // namespace p2p::release
