#include "origin/program_output.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <climits>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "origin/retry.h"
#include "os/child_process.h"
#include "os/rooted.h"

namespace p2p::origin {
namespace {

struct ProgramPipe {
  Fd reading, writing;
};

Result<ProgramPipe> pipe_for(const std::string& program) {
  std::array<int, 2> ends{};
  if (pipe2(ends.data(), O_CLOEXEC) != 0) return system_error("run", program, errno);
  return ProgramPipe{Fd(ends[0]), Fd(ends[1])};
}

// Ends when the child does, even if a daemon that it started keeps the pipe open.
Result<std::string> read_child_output(ChildProcess& child, const Fd& pipe, std::size_t max_bytes,
                                      const std::stop_token& stop) {
  constexpr int kPollMilliseconds = 50;
  std::string output;
  std::array<char, 4096> buffer{};
  for (pollfd readable{pipe.get(), POLLIN, 0}; !stop.stop_requested();) {
    const bool has_exited = child.poll().has_value();
    if (poll(&readable, 1, has_exited ? 0 : kPollMilliseconds) <= 0) {
      if (has_exited) return output;
      continue;
    }
    const ssize_t count = read(pipe.get(), buffer.data(), buffer.size());
    if (count > 0) output.append(buffer.data(), static_cast<std::size_t>(count));
    if (count == 0 && has_exited) return output;
    if (count == 0) pause_for(std::chrono::milliseconds(1), stop);
    if (output.size() > max_bytes)
      return Error{ErrorCode::kLimit, absl::StrCat("it printed more than ", max_bytes, " bytes")};
  }
  return Error{ErrorCode::kInterrupted, "interrupted"};
}

}  // namespace

Result<ProgramOutput> run_program(const std::vector<std::string>& words, const std::string& input,
                                  std::size_t max_bytes, const std::stop_token& stop) {
  P2P_CHECK(input.size() <= PIPE_BUF);  // so that the write does not block
  P2P_ASSIGN(ProgramPipe in, pipe_for(words.front()));
  P2P_ASSIGN(ProgramPipe out, pipe_for(words.front()));
  if (write(in.writing.get(), input.data(), input.size()) < 0)
    return system_error("run", words.front(), errno);
  in.writing = Fd();
  P2P_ASSIGN(ChildProcess child,
             ChildProcess::start(words, {.output = out.writing.get(), .input = in.reading.get()}));
  out.writing = Fd();
  P2P_ASSIGN(std::string text, read_child_output(child, out.reading, max_bytes, stop));
  return ProgramOutput{child.wait(), std::move(text)};
}

}  // namespace p2p::origin
