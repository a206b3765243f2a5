#include "copy/ssh_command.h"

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "os/child_process.h"

namespace p2p::copy {
namespace {

constexpr std::size_t kKeyHeaderBytes = 4096;  // comments may precede the header

// ssh also takes a public key, and then asks its agent.
bool is_key_file(const std::string& path) {
  std::string start(kKeyHeaderBytes, ' ');
  std::ifstream(path).read(start.data(), std::ssize(start));
  return absl::StrContains(start, "PRIVATE KEY") || start.starts_with("ssh-") ||
         start.starts_with("ecdsa-") || start.starts_with("sk-");
}

bool ssh_accepts(const char* flag, const std::string& value) {
  return output_of({"ssh", "-G", flag, value, "host"}).has_value();
}

Error not_for_ssh(const char* flag, const char* what) {
  return usage_error(flag, " takes ", what, " as in scp; correct its value, or omit rsync's ",
                     flag);
}

bool is_jump_host(const std::string& text) {
  std::error_code ignored;
  const bool is_path = std::filesystem::exists(text, ignored) ||
                       (absl::StrContains(text, '/') && !text.starts_with("ssh://"));
  return !is_path && ssh_accepts("-J", text);
}

}  // namespace

Status SshCommand::check(const std::vector<std::string>& typed) const {
  for (const std::string& word : typed) {
    if (word == "--") break;
    const std::size_t at = word.find_first_not_of("arpvqTL", 1);
    if (word.starts_with('-') && at > 1 && at != word.npos && absl::StrContains("iPoJF", word[at]))
      return usage_error("-", word.substr(at, 1),
                         " is for ssh, and takes a value as in scp; write it as a word of "
                         "its own, or omit rsync's flag");
  }

  const bool has_ssh_flags =
      !identities.empty() || !options.empty() || !port.empty() || !jump.empty() || !config.empty();
  if (!rsh.empty() && has_ssh_flags)
    return usage_error("-i, -P, -o, -J and -F are for ssh; with --rsh, put them into its command");
  if (!std::ranges::all_of(identities, is_key_file))
    return not_for_ssh("-i", "the file of an ssh key");
  if (unsigned number = 0;
      !port.empty() && (!absl::SimpleAtoi(port, &number) || number == 0 || number > UINT16_MAX))
    return not_for_ssh("-P", "ssh's port");
  for (const std::string& option : options)
    if (!ssh_accepts("-o", option)) return not_for_ssh("-o", "an option of ssh, like User=root,");
  if (!jump.empty() && !is_jump_host(jump))
    return not_for_ssh("-J", "a jump host (ssh://HOST if a file has its name)");
  if (std::error_code ignored; !config.empty() && (std::filesystem::is_directory(config, ignored) ||
                                                   !ssh_accepts("-F", config)))
    return not_for_ssh("-F", "a configuration file of ssh");
  return {};
}

// Paths, links and secrets travel on stdin, so no remote shell parses them.
std::vector<std::string> SshCommand::shell_on(const std::string& host) const {
  if (!rsh.empty()) return {"sh", "-c", rsh + R"( "$@")", "sh", host, "sh"};
  // Many hosts cannot share the terminal for prompts. The other options are those of scp: settings
  // for interactive logins must neither break the copy nor forward anything. The first value wins.
  // Other logins would end with a master, and lack what it does not forward. Only the log tells a
  // refused key from a dropped connection.
  std::vector<std::string> words = {"ssh",
                                    "-T",
                                    "-x",
                                    "-oBatchMode=yes",
                                    "-oClearAllForwardings=yes",
                                    "-oControlMaster=no",
                                    "-oLogLevel=ERROR",
                                    "-oForwardAgent=no",
                                    "-oRemoteCommand=none",
                                    "-oPermitLocalCommand=no"};
  const auto add = [&](const char* flag, const std::string& value) {
    if (!value.empty()) words.insert(words.end(), {flag, value});
  };
  for (const std::string& identity : identities) add("-i", identity);
  for (const std::string& option : options) add("-o", option);
  add("-p", port);
  add("-J", jump);
  add("-F", config);
  words.insert(words.end(), {host, "sh"});
  return words;
}

}  // namespace p2p::copy
