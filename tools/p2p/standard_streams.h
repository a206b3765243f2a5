// Stdin and stdout as the commands use them. On the main thread, but for write_to_stdout().
#pragma once

#include <string>
#include <string_view>

#include "absl/strings/str_cat.h"
#include "base/result.h"

namespace p2p::cli {

// Puts something in the place of descriptors 0 to 2 that are closed: it can be neither read nor
// written. A file or socket that is opened later would else get what is meant for stdout.
void occupy_closed_streams();

// Says a line to the person, on stderr. What would steer a terminal is shown, not obeyed, as in all
// that is printed below (net/terminal_text.h).
void tell(std::string_view line);

// Prints what the person has asked for. It may wait here until flush_answer().
void print(std::string_view text);
// Joins its arguments as absl::StrCat() does.
void print(const auto& first, const auto& second, const auto&... more) {
  print(absl::StrCat(first, second, more...));
}

// Sees to it that all that was printed has left this process. Main does so when a command ends; who
// prints and goes on running does it too. The first error since the process began: kDiskFull, kIo,
// kInterrupted. That the reader wants no more is none.
Status flush_answer();

// For a daemon, which is of use also where nobody can read this: prints at once, and only warns
// where that fails.
void print_or_warn(std::string_view text);

// Writes all of it to stdout, byte by byte as it is, also where stdout does not block. kIo where
// the reader has gone too.
Status write_to_stdout(std::string_view bytes);

// Appends the next line of stdin to `text`, with its end; what follows is left there. False where
// nothing is left. kMalformed where `text` would have more than `max_bytes`.
Result<bool> append_stdin_line(std::string& text, std::size_t max_bytes);

}  // namespace p2p::cli
