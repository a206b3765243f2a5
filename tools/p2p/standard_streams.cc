#include "tools/p2p/standard_streams.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>

#include "base/redact.h"
#include "net/log.h"
#include "net/terminal_text.h"

namespace p2p::cli {
namespace {

// So much is written at once.
constexpr std::size_t kBufferBytes = 64 * 1024;

// What was printed and not written yet, and what became of what was.
std::string unwritten_answer;
int answer_errno = 0;

void wait_for(int fd, short event) {
  pollfd waiting{fd, event, 0};
  poll(&waiting, 1, -1);
}

// 0, or an error number.
int try_write(std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t count = ::write(STDOUT_FILENO, bytes.data(), bytes.size());
    if (count >= 0) {
      bytes.remove_prefix(static_cast<std::size_t>(count));
    } else if (errno == EAGAIN) {
      wait_for(STDOUT_FILENO, POLLOUT);
    } else if (errno != EINTR) {
      return errno;
    }
  }
  return 0;
}

Error write_error(int error_number) {
  if (error_number == EINTR) return interrupted_error("interrupted");
  const bool full = error_number == ENOSPC || error_number == EDQUOT;
  return {full                    ? ErrorCode::kDiskFull
          : error_number == EFBIG ? ErrorCode::kLimit
                                  : ErrorCode::kIo,
          absl::StrCat("cannot write to stdout: ",
                       error_number == EBADF ? "it is closed" : std::strerror(error_number))};
}

void write_unwritten() {
  if (answer_errno == 0) answer_errno = try_write(unwritten_answer);
  unwritten_answer.clear();
}

}  // namespace

void occupy_closed_streams() {
  for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; ++fd) {
    // The lowest free number is taken. O_PATH: neither read() nor write() work on it.
    if (fcntl(fd, F_GETFD) < 0 && errno == EBADF) open("/", O_PATH | O_DIRECTORY);
  }
}

void tell(std::string_view line) {
  if (net::log_format() == net::LogFormat::kJson) return net::log_info(std::string(line));
  std::fprintf(stderr, "%s\n", net::terminal_text(redact_secrets(line)).c_str());
}

void print(std::string_view text) {
  unwritten_answer.append(net::terminal_text(text, net::Lines::kMany));
  if (unwritten_answer.size() >= kBufferBytes) write_unwritten();
}

Status flush_answer() {
  write_unwritten();
  // A library may print by itself.
  if (std::fflush(stdout) != 0 && answer_errno == 0) answer_errno = errno;
  const int failure = answer_errno;
  if (failure == 0 || failure == EPIPE) return {};
  return write_error(failure);
}

void print_or_warn(std::string_view text) {
  const std::string shown = net::terminal_text(text, net::Lines::kMany);
  if (const int failure = try_write(shown); failure != 0 && failure != EPIPE)
    net::log_warn(write_error(failure).message);
}

Status write_to_stdout(std::string_view bytes) {
  if (const int failure = try_write(bytes); failure != 0) return write_error(failure);
  return {};
}

Result<bool> append_stdin_line(std::string& text, std::size_t max_bytes) {
  const std::size_t before = text.size();
  for (;;) {
    // One at a time: what is read too much would be lost to others.
    char next = 0;
    const ssize_t count = ::read(STDIN_FILENO, &next, 1);
    if (count == 0) return text.size() > before;
    if (count == 1) {
      text += next;
      if (next == '\n') return true;
      if (text.size() > max_bytes)
        return malformed_error("the first line on stdin has more than ", max_bytes, " characters");
    } else if (errno == EAGAIN) {
      wait_for(STDIN_FILENO, POLLIN);
    } else if (errno != EINTR) {
      return io_error("cannot read stdin: ",
                      errno == EBADF ? "it is closed" : std::strerror(errno));
    }
  }
}

}  // namespace p2p::cli
