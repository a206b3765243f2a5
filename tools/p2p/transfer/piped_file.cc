#include "tools/p2p/transfer/piped_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstring>

#include "absl/strings/str_cat.h"
#include "base/bytes.h"
#include "base/units.h"
#include "net/loop.h"
#include "os/rooted.h"
#include "tools/p2p/progress_line.h"

namespace p2p::cli {
namespace {

constexpr std::size_t kBlockBytes = 1024 * 1024;
constexpr Duration kLineInterval = std::chrono::milliseconds(200);

// For the signal handler, which may do no more than unlink() and rmdir().
char file_to_remove[4096], folder_to_remove[4096];

void remove_and_end(int number) {
  unlink(file_to_remove);
  rmdir(folder_to_remove);
  std::signal(number, SIG_DFL);
  raise(number);
}

void handle_signals(void (*handler)(int)) {
  for (const int number : {SIGINT, SIGTERM, SIGHUP}) std::signal(number, handler);
}

}  // namespace

PipedFile::PipedFile(std::unique_ptr<TemporaryFolder> folder, std::filesystem::path path)
    : folder_(std::move(folder)), path_(std::move(path)) {
  std::snprintf(file_to_remove, sizeof file_to_remove, "%s", path_.c_str());
  std::snprintf(folder_to_remove, sizeof folder_to_remove, "%s", folder_->path().c_str());
  handle_signals(remove_and_end);
}

PipedFile::~PipedFile() { handle_signals(SIG_DFL); }

Result<std::unique_ptr<PipedFile>> PipedFile::read() {
  if (isatty(STDIN_FILENO) == 1)
    return usage_error(
        "- reads stdin, but stdin is a terminal; pipe the data in, like `tar c FOLDER | "
        "p2p seed - --name FOLDER.tar`");
  P2P_ASSIGN(auto folder, TemporaryFolder::make("seed"));
  const std::filesystem::path path = folder->path() / "stdin";
  auto piped = std::make_unique<PipedFile>(std::move(folder), path);
  if (Status filled = piped->fill(); !filled)
    return piped->folder_->without_path(std::move(filled).error());
  return piped;
}

Status PipedFile::fill() {
  const Fd file(::open(path_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!file) return system_error("create", path_, errno);
  ProgressLine line;
  Bytes block(kBlockBytes);
  Time next_line;
  for (std::uint64_t total = 0;;) {
    const ssize_t count = ::read(STDIN_FILENO, block.data(), block.size());
    if (count == 0) return {};
    if (count < 0 && errno == EINTR) continue;
    if (count < 0)
      return io_error("cannot read stdin: ",
                      errno == EBADF ? "it is closed" : std::strerror(errno));
    const auto bytes = static_cast<std::size_t>(count);
    P2P_TRY(write_all(file.get(), block.data(), bytes, static_cast<off_t>(total), path_));
    total += bytes;
    const Time now = net::Loop::now();
    if (now < next_line) continue;
    next_line = now + kLineInterval;
    line.draw(absl::StrCat("reading stdin: ", format_bytes(total)));
  }
}

}  // namespace p2p::cli
