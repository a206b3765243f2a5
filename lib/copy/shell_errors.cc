#include "copy/shell_errors.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"

namespace p2p::copy {
namespace {

// OpenSSH's notes on a new host key and on a weak key exchange, its boxes, its debug log, and its
// name for the end of a proxy whose own lines say more.
bool is_beside_the_cause(std::string_view line) {
  constexpr std::string_view kStarts[] = {"Warning: Permanently added", "** ", "@", "debug",
                                          "Connection closed by UNKNOWN"};
  return line.empty() || std::ranges::any_of(kStarts, [&](std::string_view text) {
           return line.starts_with(text);
         });
}

}  // namespace

bool is_ssh_refusal(std::string_view line) {
  constexpr std::string_view kRefusals[] = {
      "Permission denied (", "Too many authentication failures", "Host key verification failed"};
  return std::ranges::any_of(kRefusals,
                             [&](std::string_view text) { return line.find(text) != line.npos; });
}

void ShellErrors::add(std::string_view line) {
  std::string text(line);
  absl::StripAsciiWhitespace(&text);
  if (has_refusal_ || is_beside_the_cause(text)) return;

  has_refusal_ = is_ssh_refusal(text);
  lines_.push_back(std::move(text));
  if (lines_.size() > kKeptErrorLines) lines_.pop_front();
}

std::string ShellErrors::cause() const { return absl::StrJoin(lines_, " "); }

}  // namespace p2p::copy
