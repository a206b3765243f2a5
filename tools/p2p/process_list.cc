#include "tools/p2p/process_list.h"

#include <string>
#include <string_view>

#include "absl/strings/str_replace.h"
#include "base/redact.h"

namespace p2p::cli {
namespace {

// The value of any header may be a credential. "@FILE" only names a file.
std::string without_header_value(std::string_view word, std::string_view previous) {
  const bool is_header = previous == "--header" || word.starts_with("--header=");
  const std::size_t colon = word.find(':');
  if (!is_header || colon == word.npos || colon + 1 == word.size()) return std::string(word);
  return std::string(word.substr(0, colon + 1)) + kRedacted;
}

// No longer than the word.
std::string public_argument(std::string_view word, std::string_view previous) {
  std::string shown = redact_secrets(without_header_value(word, previous));
  if (shown.size() > word.size()) absl::StrReplaceAll({{kRedacted, "*"}}, &shown);
  return shown.substr(0, word.size());
}

}  // namespace

void hide_secret_arguments(std::span<char* const> arguments) {
  std::string typed, shown;
  std::string_view previous;
  for (const std::string_view word : arguments) {
    typed.append(word).push_back('\0');
    shown.append(public_argument(word, previous)).push_back('\0');
    previous = word;
  }
  if (shown == typed) return;

  // The kernel lays the arguments out one after the other, and shows all of that memory (proc(5)).
  shown.resize(typed.size());
  shown.copy(arguments.front(), shown.size());
}

}  // namespace p2p::cli
