#include "origin/environment.h"

#include <fcntl.h>
#include <poll.h>
#include <pwd.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstdlib>
#include <filesystem>
#include <system_error>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "base/check.h"
#include "base/plain_text.h"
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
                                      const std::stop_token& stop,
                                      Duration timeout = Duration::max()) {
  const auto began = std::chrono::steady_clock::now();
  constexpr int kPollMilliseconds = 50;
  std::string output;
  std::array<char, 4096> buffer{};
  for (pollfd readable{pipe.get(), POLLIN, 0}; !stop.stop_requested();) {
    const bool has_exited = child.poll().has_value();
    if (!has_exited && std::chrono::steady_clock::now() - began > timeout)
      return unreachable_error("it did not end within ", to_seconds(timeout), " seconds");
    if (poll(&readable, 1, has_exited ? 0 : kPollMilliseconds) <= 0) {
      if (has_exited) return output;
      continue;
    }
    const ssize_t count = read(pipe.get(), buffer.data(), buffer.size());
    if (count > 0) output.append(buffer.data(), static_cast<std::size_t>(count));
    if (count == 0 && has_exited) return output;
    if (count == 0) pause_for(std::chrono::milliseconds(1), stop);
    if (output.size() > max_bytes) return limit_error("it printed more than ", max_bytes, " bytes");
  }
  return interrupted_error("interrupted");
}

// The end of a file, in one line.
std::string last_words_in(const Fd& file) {
  constexpr off_t kQuotedBytes = 600;
  std::string text(kQuotedBytes, ' ');
  const off_t from = std::max<off_t>(lseek(file.get(), 0, SEEK_END) - kQuotedBytes, 0);
  if (pread(file.get(), text.data(), text.size(), from) < 0) return "";
  std::ranges::replace_if(text, absl::ascii_iscntrl, ' ');
  absl::RemoveExtraAsciiWhitespace(&text);
  return text;
}

constexpr std::string_view kSpaces[] = {"\t",     "\n",     "\v",     "\f",     "\r",     "\x1c",
                                        "\x1d",   "\x1e",   "\x1f",   " ",      "\u0085", "\u00a0",
                                        "\u1680", "\u2000", "\u2001", "\u2002", "\u2003", "\u2004",
                                        "\u2005", "\u2006", "\u2007", "\u2008", "\u2009", "\u200a",
                                        "\u2028", "\u2029", "\u202f", "\u205f", "\u3000"};
constexpr std::string_view kInvisibles[] = {"\u00ad", "\u200b", "\u200c", "\u200d",
                                            "\u200e", "\u200f", "\u2060", "\ufeff"};

const char* flaw_of_credential(std::string_view value) {
  const auto has = [&](std::string_view part) { return value.find(part) != value.npos; };
  if (has("\n") || has("\r")) return "a line break";
  if (has(" #") || has(" ;") || has("\t#") || has("\t;")) return "a trailing comment";
  if (value.starts_with('"') || value.starts_with('\'') || straight_quote(value) != 0)
    return "quotes";
  if (std::ranges::any_of(kInvisibles, has)) return "a zero-width character";
  return std::ranges::any_of(kSpaces, has) ? "a space" : nullptr;
}

}  // namespace

std::string_view trim_spaces(std::string_view text) {
  for (std::size_t before = 0; std::exchange(before, text.size()) != text.size();)
    for (const std::string_view space : kSpaces) {
      if (text.starts_with(space)) text.remove_prefix(space.size());
      if (text.ends_with(space)) text.remove_suffix(space.size());
    }
  return text;
}

std::string advice_on_credential(const std::string& name, std::string_view value) {
  const char* const flaw = flaw_of_credential(value);
  if (flaw == nullptr) return {};
  return absl::StrCat(name, " contains ", flaw, "; correct the variable or file that sets it");
}

std::string first_variable(std::initializer_list<const char*> names, std::string fallback) {
  for (const char* name : names)
    if (const char* value = std::getenv(name); value != nullptr && *value != '\0') return value;
  return fallback;
}

bool has_proxy_variable() {
  return std::ranges::any_of(kProxyVariables,
                             [](const char* name) { return !first_variable({name}).empty(); });
}

std::string expand_home(const std::string& path) {
  if (!path.starts_with("~/")) return path;
  std::string home = first_variable({"HOME"});
  if (home.empty()) {
    passwd entry{}, *found = nullptr;
    std::array<char, 4096> buffer{};
    getpwuid_r(geteuid(), &entry, buffer.data(), buffer.size(), &found);
    if (found != nullptr) home = found->pw_dir;
  }
  return home + path.substr(1);
}

Result<std::string> read_settings(const std::string& path, std::size_t max_bytes) {
  const auto failure = [&](const std::string& reason, int number = 0) {
    return usage_error(cause_of_errno(number), "cannot read ", path, ": ", reason);
  };
  const Fd file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NOCTTY));
  if (!file) return failure(std::generic_category().message(errno), errno);
  std::string bytes;
  std::array<char, 16384> buffer{};
  while (const ssize_t count = read(file.get(), buffer.data(), buffer.size())) {
    if (count < 0 && errno == EINTR) continue;
    if (count < 0) return failure(std::generic_category().message(errno), errno);
    bytes.append(buffer.data(), static_cast<std::size_t>(count));
    if (bytes.size() > max_bytes)
      return failure(absl::StrCat("it is larger than ", max_bytes, " bytes"));
  }
  auto text = plain_text(bytes);
  if (!text) return failure("it is not a text file");
  return text;
}

Result<std::string> read_optional_settings(const std::string& path) {
  if (access(path.c_str(), F_OK) != 0 && (errno == ENOENT || errno == ENOTDIR || errno == EACCES))
    return std::string();
  return read_settings(path);
}

bool can_read_again(const std::string& path) {
  struct stat file = {};
  return stat(path.c_str(), &file) != 0 || S_ISREG(file.st_mode) || path == "/dev/null";
}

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

Result<std::string> run_unattended(const std::vector<std::string>& words,
                                   const std::map<std::string, std::string>& variables,
                                   Duration timeout, std::size_t max_bytes,
                                   const std::stop_token& stop) {
  const Fd errors(memfd_create("stderr", MFD_CLOEXEC));
  if (!errors) return system_error("run", words.front(), errno);
  P2P_ASSIGN(ProgramPipe out, pipe_for(words.front()));
  P2P_ASSIGN(ChildProcess child, ChildProcess::start(words, {.environment = variables,
                                                             .own_group = true,
                                                             .output = out.writing.get(),
                                                             .errors = errors.get(),
                                                             .own_session = true}));
  out.writing = Fd();

  P2P_ASSIGN(std::string text, read_child_output(child, out.reading, max_bytes, stop, timeout));
  if (child.wait() == 0) return text;
  const std::string said = last_words_in(errors);
  return refused_error(words.front(), " exited with code ", child.wait(), said.empty() ? "" : ": ",
                       said);
}

bool is_in_path(const std::string& program) {
  const std::vector<std::string> folders = absl::StrSplit(first_variable({"PATH"}), ':');
  return std::ranges::any_of(folders, [&](const std::filesystem::path& folder) {
    return access((folder / program).c_str(), X_OK) == 0;
  });
}

}  // namespace p2p::origin
