// RemoteShell: one `p2p cp-host`, here or behind ssh.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "copy/bootstrap.h"
#include "copy/frames.h"
#include "copy/login_queue.h"
#include "copy/shell_errors.h"
#include "net/sockets/line_client.h"
#include "os/child_process.h"

namespace p2p::copy {

// Owns the processes of the shells, and ends them even if this one is killed.
class ShellProcesses {
 public:
  static Result<std::unique_ptr<ShellProcesses>> make();
  ShellProcesses(Fd to_watchdog, ChildProcess watchdog)
      : to_watchdog_(std::move(to_watchdog)), watchdog_(std::move(watchdog)) {}
  // Waits a moment for those whose stdin has ended, so that their hosts are done too.
  ~ShellProcesses();

  // No child is reaped before the destructor, so its id cannot come to mean another process.
  Result<const ChildProcess*> start(std::vector<std::string> command, const Fd& io,
                                    const Fd& errors);

 private:
  Fd to_watchdog_;
  ChildProcess watchdog_;
  std::deque<ChildProcess> children_;
};

class RemoteShell {
 public:
  // None runs within a call, and none may destroy the shell.
  struct Handlers {
    std::function<void()> on_activity;
    std::function<void(std::size_t bytes)> on_upload;  // the host needs the binary; once
    std::function<void()> on_ready;
    std::function<void(Frame)> on_frame;
    std::function<void(const std::string&)> on_warning;
    std::function<void(const Error&, LoginFailure)> on_closed;
  };

  // An empty `command` runs p2p on this host. The first three arguments must outlive the shell.
  RemoteShell(net::Loop& loop, ShellProcesses& processes, const Bootstrap& bootstrap,
              const std::vector<std::string>& command, bool as_root, Handlers handlers);

  // The share of the binary that has been sent, while the host waits for it.
  std::optional<double> uploaded() const { return io_ && !is_ready_ ? uploaded_ : std::nullopt; }
  // What ssh or its replacement has last said on stderr.
  std::string last_words() const { return errors_seen_.cause(); }
  void send(const Frame& frame);
  // The other side ends when it sees that. No handler runs afterwards.
  void close();
  // Also ends the local process, which may hang.
  void kill();

 private:
  Status start(net::Loop& loop, ShellProcesses& processes, const std::vector<std::string>& command);
  void on_bytes(std::string_view bytes);
  void on_line(std::string_view line);
  void on_error_line(std::optional<std::string_view> line);
  void upload(const HostBinary& binary, bool may_compress);
  void upload_from(const std::string& bytes, std::size_t offset);
  void fail(Error why);

  const Bootstrap& bootstrap_;
  const bool as_root_;
  const Handlers handlers_;
  const ChildProcess* process_ = nullptr;
  std::optional<net::ByteStream> io_;
  std::optional<net::LineClient> errors_;
  std::string line_;  // before it is ready
  ShellErrors errors_seen_;
  FrameReader frames_;
  int uploads_ = 0;
  std::optional<double> uploaded_;
  bool is_ready_ = false, is_ssh_ = false;
  std::optional<Error> failure_;
  const HostBinary* compressing_ = nullptr;
  net::Timer compression_timer_, end_timer_;
};

}  // namespace p2p::copy
