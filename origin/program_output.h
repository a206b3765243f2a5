// Runs a program that prints credentials.
#pragma once

#include <cstddef>
#include <stop_token>
#include <string>
#include <vector>

#include "base/result.h"

namespace p2p::origin {

struct ProgramOutput {
  int exit_code = 0;
  std::string text;  // its stdout; stderr goes to ours
};

// Blocks until the program has ended. `input` becomes its stdin, and has at most PIPE_BUF bytes.
// kLimit if it prints more than `max_bytes`.
Result<ProgramOutput> run_program(const std::vector<std::string>& words, const std::string& input,
                                  std::size_t max_bytes, const std::stop_token& stop);

}  // namespace p2p::origin
