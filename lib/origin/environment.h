// The variables, text files and programs from which a command takes its credentials and its proxy.
#pragma once

#include <cstddef>
#include <initializer_list>
#include <map>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "base/time.h"

namespace p2p::origin {

// For netrc, the AWS files and tokens. A generated AWS file with 10,000 profiles has 3 MiB.
inline constexpr std::size_t kMaxSettingsBytes = std::size_t{16} * 1024 * 1024;

// The value of the first variable that is set and not empty, or else `fallback`.
std::string first_variable(std::initializer_list<const char*> names, std::string fallback = {});

// Without the white space around it, by Python's definition, which the AWS CLI and the hub's client
// use. That includes the no-break space, but no zero-width character.
std::string_view trim_spaces(std::string_view text);

// Advice if a credential has what looks like a mistake of pasting, such as quotes; else empty. It
// quotes nothing of the value. Some servers accept any value, so this only explains a refusal.
std::string advice_on_credential(const std::string& name, std::string_view value);

// The variables from which libcurl takes a proxy. It ignores HTTP_PROXY in capitals.
inline constexpr const char* kProxyVariables[] = {"http_proxy", "https_proxy", "HTTPS_PROXY",
                                                  "all_proxy", "ALL_PROXY"};
bool has_proxy_variable();

// Replaces the "~" of a leading "~/" with the user's home folder.
std::string expand_home(const std::string& path);

// The file as UTF-8 without a byte-order mark. It may be a pipe. All errors are kUsage.
Result<std::string> read_settings(const std::string& path,
                                  std::size_t max_bytes = kMaxSettingsBytes);
// The same, but a file that is missing, or in a folder that the user cannot enter, is empty.
Result<std::string> read_optional_settings(const std::string& path);
// False for a pipe or a terminal, where a second read would block or find nothing.
bool can_read_again(const std::string& path);

struct ProgramOutput {
  int exit_code = 0;
  std::string text;  // its stdout; stderr goes to ours
};

// Blocks until the program has ended. `input` becomes its stdin, and has at most PIPE_BUF bytes.
// kLimit if it prints more than `max_bytes`.
Result<ProgramOutput> run_program(const std::vector<std::string>& words, const std::string& input,
                                  std::size_t max_bytes, const std::stop_token& stop);

// The same for a program that nobody attends: it has no terminal and no input, and is killed with
// its descendants after `timeout`. Returns its stdout. If it fails, the error is kRefused, and
// quotes its stderr.
Result<std::string> run_unattended(const std::vector<std::string>& words,
                                   const std::map<std::string, std::string>& variables,
                                   Duration timeout, std::size_t max_bytes,
                                   const std::stop_token& stop);

bool is_in_path(const std::string& program);

}  // namespace p2p::origin
