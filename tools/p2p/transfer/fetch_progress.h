// What a person sees of a fetch: one line on a terminal, fitted to its width, that says how far it
// is, or what it waits for.
#pragma once

#include <cstddef>
#include <string>

#include "engine/fetch_progress.h"
#include "tools/p2p/progress_line.h"

namespace p2p::cli {

class FetchLine {
 public:
  void on_progress(const engine::FetchProgress& progress);
  void on_waiting(const engine::FetchWait& wait);
  void wipe() { line_.wipe(); }

 private:
  ProgressLine line_;
  std::string share_;  // "45.2 %", once it is known
  std::string wait_;   // what is shown of it
  std::string told_;   // what was last in the log, where there is no terminal
  Time waits_since_ = Time::min(), waits_until_ = Time::min(), next_log_ = Time::min();
};

// "big.iso  16.2 % of 2.79 GiB  116 MB/s  22 s left  1 peer": the name is shortened first, then
// what tells least is left out.
std::string progress_text(const engine::FetchProgress& progress, std::size_t columns);
// "28.6 %  no peer has what is missing; gives up in 28 s": the share, which may be empty, is left
// out where there is no space for both.
std::string wait_text(const engine::FetchWait& wait, const std::string& share, std::size_t columns);
// "4 of 37 files, 15.3 MiB".
std::string part_text(std::size_t entries, std::size_t of, std::uint64_t bytes);
// "2 added, 1 deleted".
std::string update_text(const UpdateCounts& counts);
std::string done_text(const engine::FetchProgress& progress);

}  // namespace p2p::cli
