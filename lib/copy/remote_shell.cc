#include "copy/remote_shell.h"

#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <nlohmann/json.hpp>
#include <thread>

#include "absl/strings/str_cat.h"
#include "base/json.h"

namespace p2p::copy {
namespace {

constexpr Duration kShellExitTime = std::chrono::seconds(3);
constexpr Duration kShellExitPoll = std::chrono::milliseconds(2);
constexpr Duration kCompressionPoll = std::chrono::milliseconds(20);
// The last words on stderr may arrive after stdout has ended.
constexpr Duration kLastErrorsTime = std::chrono::milliseconds(100);
constexpr std::size_t kMaxShellLineBytes = 1000;
constexpr std::size_t kUploadBlockBytes = std::size_t{128} * 1024;

// Its stdin ends when this process does. A stopped process needs CONT to see TERM.
constexpr const char* kWatchdog =
    R"(while read -r id; do ids="$ids -$id"; done; kill -s TERM -- $ids; kill -s CONT -- $ids)";

Result<std::pair<Fd, Fd>> socket_pair() {
  int ends[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
    return system_error("create", "a socket", errno);
  return std::pair(Fd(ends[0]), Fd(ends[1]));
}

}  // namespace

Result<std::unique_ptr<ShellProcesses>> ShellProcesses::make() {
  P2P_ASSIGN(auto ends, socket_pair());
  P2P_ASSIGN(ChildProcess watchdog,
             ChildProcess::start({"/bin/sh", "-c", kWatchdog},
                                 {.own_group = true, .silent = true, .input = ends.second.get()}));
  return std::make_unique<ShellProcesses>(std::move(ends.first), std::move(watchdog));
}

ShellProcesses::~ShellProcesses() {
  watchdog_.send_signal(SIGKILL);
  const Time deadline = net::Loop::now() + kShellExitTime;
  for (ChildProcess& child : children_) {
    while (!child.poll() && net::Loop::now() < deadline)
      std::this_thread::sleep_for(kShellExitPoll);
    child.send_signal(SIGKILL);
  }
}

Result<const ChildProcess*> ShellProcesses::start(std::vector<std::string> command, const Fd& io,
                                                  const Fd& errors) {
  // A jump host's ssh does not inherit BatchMode.
  const bool is_ssh = command.front() == "ssh";
  P2P_ASSIGN(ChildProcess child, ChildProcess::start(std::move(command), {.own_group = true,
                                                                          .output = io.get(),
                                                                          .input = io.get(),
                                                                          .errors = errors.get(),
                                                                          .own_session = is_ssh}));
  net::send_all(to_watchdog_, absl::StrCat(child.id(), "\n"));
  return &children_.emplace_back(std::move(child));
}

RemoteShell::RemoteShell(net::Loop& loop, ShellProcesses& processes, const Bootstrap& bootstrap,
                         const std::vector<std::string>& command, bool as_root, Handlers handlers)
    : bootstrap_(bootstrap),
      as_root_(as_root),
      handlers_(std::move(handlers)),
      compression_timer_(loop,
                         [this] {
                           if (io_) upload(*compressing_, true);
                         }),
      end_timer_(loop, [this] {
        close();
        if (failure_) return handlers_.on_closed(*failure_, LoginFailure::kFinal);
        std::string text = is_ready_ ? "lost the connection" : "cannot run a shell there";
        if (!last_words().empty()) text += ": " + last_words();
        if (!is_ready_ && is_ssh_) text += " (ssh must log in without any prompt)";
        handlers_.on_closed(
            unreachable_error(Cause::kConnectionLost, text),
            errors_seen_.has_refusal() ? LoginFailure::kFinal : LoginFailure::kDropped);
      }) {
  if (const Status started = start(loop, processes, command); !started) fail(started.error());
}

Status RemoteShell::start(net::Loop& loop, ShellProcesses& processes,
                          const std::vector<std::string>& command) {
  P2P_ASSIGN(auto io, socket_pair());
  P2P_ASSIGN(auto errors, socket_pair());
  P2P_ASSIGN(process_, processes.start(command.empty() ? bootstrap_.local_command : command,
                                       io.second, errors.second));
  io_.emplace(loop, std::move(io.first), [this](std::optional<std::string_view> bytes) {
    bytes ? on_bytes(*bytes) : end_timer_.arm(net::Loop::now() + kLastErrorsTime);
  });
  errors_.emplace(loop, std::move(errors.first),
                  std::bind_front(&RemoteShell::on_error_line, this));
  is_ssh_ = !command.empty() && command.front() == "ssh";
  if (!command.empty()) io_->write((as_root_ ? "as_root=yes; " : "as_root=; ") + bootstrap_.script);
  return {};
}

void RemoteShell::send(const Frame& frame) {
  if (io_) io_->write(frame.encode());
}

void RemoteShell::close() {
  io_.reset();
  errors_.reset();
  end_timer_.arm(kNever);
}

void RemoteShell::kill() {
  close();
  if (process_ == nullptr) return;
  process_->send_signal(SIGTERM);
  process_->send_signal(SIGCONT);
}

void RemoteShell::fail(Error why) {
  io_.reset();
  failure_ = std::move(why);
  end_timer_.arm(net::Loop::now());
}

void RemoteShell::on_bytes(std::string_view bytes) {
  while (!is_ready_ && io_) {
    const std::size_t end = bytes.find('\n');
    line_.append(bytes.substr(0, std::min(end, kMaxShellLineBytes - line_.size())));
    if (end == std::string_view::npos) return;
    bytes.remove_prefix(end + 1);
    on_line(std::exchange(line_, {}));
  }
  handlers_.on_activity();
  frames_.add(bytes);
  while (io_) {
    auto frame = frames_.next();
    if (!frame) return fail(frame.error());
    if (!*frame) return;
    handlers_.on_frame(**std::move(frame));
  }
}

void RemoteShell::on_line(std::string_view line) {
  constexpr std::string_view kUnsupported = "unsupported ";
  if (!line.starts_with(kMarker)) return;
  line.remove_prefix(kMarker.size());
  handlers_.on_activity();
  const auto wanted = std::ranges::find_if(bootstrap_.binaries, [&](const HostBinary& each) {
    return line.starts_with("send " + each.machine);
  });
  if (line == "ready") {
    is_ready_ = true;
    errors_seen_ = {};  // a banner
    handlers_.on_ready();
  } else if (wanted != bootstrap_.binaries.end() && ++uploads_ <= kMaxUploads) {
    upload(*wanted, line.ends_with(" gzip"));
  } else if (line != "login") {
    fail(io_error(
        Cause::kUnsupported,
        line.starts_with(kUnsupported)
            ? std::string(line.substr(kUnsupported.size()))
            : "the remote shell must pass stdin and stdout on as they are, without a terminal"));
  }
}

void RemoteShell::upload(const HostBinary& binary, bool may_compress) {
  if (may_compress && binary.compressed() == nullptr) {
    compressing_ = &binary;
    handlers_.on_activity();  // the host is silent only because it waits
    return compression_timer_.arm(net::Loop::now() + kCompressionPoll);
  }

  const bool compresses = may_compress && !binary.compressed()->empty();
  const std::string& bytes = compresses ? *binary.compressed() : binary.bytes;
  if (!uploaded_) handlers_.on_upload(bytes.size());
  io_->write(absl::StrCat(bytes.size(), compresses ? " gzip -dc\n" : " cat\n"));
  upload_from(bytes, 0);
}

void RemoteShell::upload_from(const std::string& bytes, std::size_t offset) {
  uploaded_ = std::min(double(offset) / double(bytes.size()), 1.0);
  if (offset >= bytes.size()) return;
  io_->write(bytes.substr(offset, kUploadBlockBytes), [this, &bytes, offset] {
    handlers_.on_activity();
    upload_from(bytes, offset + kUploadBlockBytes);
  });
}

// `p2p cp-host` logs JSON outside its frames. Other lines are from ssh or the shell, and may
// explain a failure.
void RemoteShell::on_error_line(std::optional<std::string_view> line) {
  if (!line) return;
  const nlohmann::json logged = parse_untrusted_json(*line);
  if (json_member(logged, "message").is_string())
    return handlers_.on_warning(json_text(logged, "message"));
  errors_seen_.add(line->substr(0, kMaxShellLineBytes));
}

}  // namespace p2p::copy
