#include "release/shell_command.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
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

ShellCommand::ShellCommand(net::Loop& loop, net::JobThreads& thread, CommandOptions options,
                           std::function<void(const CommandResult&)> on_end)
    : thread_(thread),
      options_(std::move(options)),
      on_end_(std::move(on_end)),
      timer_(loop, [this] { poll(); }) {}

ShellCommand::~ShellCommand() {
  if (child_) release();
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
  child_ = std::make_shared<ChildProcess>(std::move(child));
  const Time now = net::Loop::now();
  if (options_.timeout > Duration::zero()) deadline_ = now + options_.timeout;
  timer_.arm(now);
  return {};
}

void ShellCommand::poll() {
  const std::optional<int> exit_code = child_->poll();
  if (!exit_code) {
    if (net::Loop::now() >= deadline_) {
      child_->send_signal(std::exchange(has_timed_out_, true) ? SIGKILL : SIGTERM);
      deadline_ = net::Loop::now() + kChildGracePeriod;
    }
    read_output();
    return timer_.arm(net::Loop::now() + kCommandPoll);
  }
  release();
  std::string output(absl::StripAsciiWhitespace(redact_secrets(tail_)));
  output.erase(0, output.size() - std::min(output.size(), kMaxOutputBytes));
  std::exchange(on_end_, nullptr)({has_timed_out_ ? std::nullopt : exit_code, std::move(output)});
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
void ShellCommand::release() {
  read_output();
  thread_.post(
      [child = std::move(child_), pipe = std::make_shared<Fd>(std::move(pipe_))]() mutable {
        child.reset();
        if (!*pipe) return;
        fcntl(pipe->get(), F_SETFL, 0);
        auto starter = ChildProcess::start({"sh", "-c", "cat <&1 >&2 &"},
                                           {.own_group = true, .output = pipe->get()});
        if (starter) starter->wait();
      });
}

}  // namespace p2p::release
