#include "copy/jump_host.h"

#include <fcntl.h>
#include <pwd.h>
#include <termios.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <fstream>
#include <sstream>
#include <thread>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "base/text.h"
#include "copy/shell_errors.h"
#include "os/child_process.h"
#include "os/rooted.h"

namespace p2p::copy {
namespace {

// A busy sshd drops logins at random.
constexpr int kJumpProbes = 3;
constexpr auto kJumpProbePause = std::chrono::milliseconds(300);

constexpr const char* kNoPrompts = "BatchMode yes\n";

// The connection ends by itself if this process is killed.
const std::vector<std::string> kMaster = {"-fN",
                                          "-oControlMaster=yes",
                                          "-oControlPersist=10",
                                          "-oClearAllForwardings=yes",
                                          "-oForwardAgent=no",
                                          "-oPermitLocalCommand=no",
                                          "-oConnectTimeout=10"};

std::string setting(const std::string& settings, const std::string& key) {
  for (std::string_view rest = settings; !rest.empty();)
    if (std::string_view line = take_until(rest, '\n'); take_until(line, ' ') == key)
      return std::string(line);
  return "";
}

bool has_refusal(const std::string& log) {
  std::ifstream lines(log);
  for (std::string line; std::getline(lines, line);)
    if (is_ssh_refusal(line)) return true;
  return false;
}

// Including a file would subject it to ssh's check of its mode, which -F does not.
std::string usual_configuration(const std::string& file) {
  // ssh finds its file by the user database, but would expand a "~" here by HOME.
  if (const passwd* const user = getpwuid(getuid()); file.empty() && user != nullptr)
    return absl::StrCat("Include \"", user->pw_dir,
                        "/.ssh/config\"\nInclude /etc/ssh/ssh_config\n");
  std::ostringstream text;
  if (file != "none") text << std::ifstream(file).rdbuf();
  return text.str();
}

// The host's settings, and the files that ssh reads apart from `own`, which cover the other hosts.
std::string evaluate(const SshCommand& ssh, const std::string& host, const std::string& own) {
  std::vector<std::string> words = ssh.shell_on(host);
  words.front() = "-v";
  words.insert(words.begin(), {"sh", "-c", R"(exec ssh -G "$@" 2>&1)", "sh"});
  std::string output = output_of(std::move(words)).value_or(""), kept;
  for (std::string_view rest = output; !rest.empty();)
    if (const std::string line(take_until(rest, '\n'));
        !absl::StrContains(line, own) &&
        (!line.starts_with("debug") || absl::StrContains(line, "Reading configuration")))
      kept += line;
  return kept;
}

}  // namespace

Result<std::unique_ptr<JumpHost>> JumpHost::open(SshCommand& ssh,
                                                 const std::vector<std::string>& hosts) {
  for (const std::string& host : hosts) {
    if (!ssh.rsh.empty() || host.empty()) continue;
    std::vector<std::string> words = ssh.shell_on(host);
    words.insert(words.begin() + 1, "-G");
    const std::string settings = output_of(std::move(words)).value_or(""),
                      chain = setting(settings, "proxyjump");
    if (chain.empty() && setting(settings, "proxycommand").empty()) continue;
    auto jump = std::make_unique<JumpHost>();
    // `ssh -G` does not expand the tokens of ProxyJump (ssh_config(5)).
    const std::string expanded =
        absl::StrReplaceAll(chain, {{"%%", "%"},
                                    {"%h", setting(settings, "hostname")},
                                    {"%n", host.substr(host.rfind('@') + 1)},
                                    {"%p", setting(settings, "port")},
                                    {"%r", setting(settings, "user")}});
    if (!chain.empty()) P2P_TRY(jump->prepare(ssh, host, expanded));
    return jump;
  }
  return std::unique_ptr<JumpHost>();
}

Status JumpHost::prepare(SshCommand& ssh, const std::string& host, const std::string& chain) {
  const std::size_t comma = chain.rfind(',');
  const std::string last = chain.substr(comma + 1);
  if (!ssh.config.empty()) arguments_ = {"-F", ssh.config};
  if (comma != std::string::npos)
    arguments_.insert(arguments_.end(), {"-J", chain.substr(0, comma)});
  // It is printed as [USER@]HOST[:PORT], with an address in brackets. An ssh:// URI allows less.
  const std::size_t end = last.find_last_of(":]@"),
                    colon = end != last.npos && last[end] == ':' ? end : last.npos;
  if (colon != last.npos) arguments_.push_back("-p" + last.substr(colon + 1));
  arguments_.push_back(absl::StrReplaceAll(last.substr(0, colon), {{"[", ""}, {"]", ""}}));
  if (run_ssh({"-Ocheck"})) return {};  // the user's own shared connection

  // TMPDIR may be too long for a socket, and ssh passes this path to a shell without quotes.
  if (std::string path = "/tmp/p2p-ssh-XXXXXX"; mkdtemp(path.data()) != nullptr) {
    folder_ = std::make_unique<TemporaryFolder>("/tmp", path);
  } else {
    P2P_ASSIGN(folder_, TemporaryFolder::make("ssh"));
  }
  const std::string file = folder_->path() / "config", usual = usual_configuration(ssh.config);
  const auto configure = [&](const std::string& more) -> Status {
    if (!(std::ofstream(file) << "ControlMaster no\nLogLevel INFO\n"
                              << more << usual << std::flush))
      return system_error("write", file, errno);
    ssh.config = file;
    return {};
  };
  const SshCommand original = ssh;
  P2P_TRY(configure(kNoPrompts));
  // With other settings, a host's name might lead to another machine.
  if (original.config.empty() && evaluate(ssh, host, file) != evaluate(original, host, file)) {
    ssh = original;
    return {};
  }
  socket_ = absl::StrCat("ControlPath \"", folder_->path().string(), "/%C\"");
  std::vector<std::string> master = kMaster;
  master.push_back("-o" + socket_);
  const Fd terminal(::open("/dev/tty", O_RDWR | O_CLOEXEC));
  const bool may_ask =
      (terminal && tcgetpgrp(terminal.get()) == getpgrp()) || std::getenv("SSH_ASKPASS") != nullptr;
  if (original.config.empty()) arguments_.insert(arguments_.begin(), {"-F", ""});
  arguments_[1] = file;
  const std::string log = folder_->path() / "log";
  std::vector<std::string> logged = master;
  logged.insert(logged.end(), {"-oLogLevel=ERROR", "-E", log});
  for (int probe = 0; probe < (may_ask ? 1 : kJumpProbes) && !has_refusal(log); ++probe) {
    if (probe > 0) std::this_thread::sleep_for(kJumpProbePause);
    // With a connection each, the hosts do not depend on the limits of one process there.
    if (run_ssh(logged)) return run_ssh({"-Oexit", "-o" + std::exchange(socket_, "")}), Status();
  }
  P2P_TRY(configure(""));
  const bool has_logged_in = may_ask && run_ssh(master, true);
  // A password that was typed once too often must not reach the user's shell.
  if (may_ask && terminal) tcflush(terminal.get(), TCIFLUSH);
  if (has_logged_in) return configure(kNoPrompts + socket_ + "\n");
  failure_ = absl::StrCat(
      "cannot log in to the jump host ", last,
      may_ask ? "" : "; if it asks for a password or a second factor, run this on a terminal");
  return configure(kNoPrompts);
}

bool JumpHost::run_ssh(std::vector<std::string> options, bool may_ask) const {
  options.insert(options.begin(), "ssh");
  options.insert(options.end(), arguments_.begin(), arguments_.end());
  auto child = ChildProcess::start(std::move(options), {.silent = !may_ask});
  return child && child->wait() == 0;
}

JumpHost::~JumpHost() {
  if (!socket_.empty() && failure_.empty()) run_ssh({"-Oexit", "-o" + socket_});
}

}  // namespace p2p::copy
