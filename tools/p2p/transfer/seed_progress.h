// What a person sees of `p2p seed` while it runs: who fetches, how far they are, and how fast it
// goes. On a terminal that is one line, elsewhere a line in the log when somebody has got all of
// it, and for a program JSON.
#pragma once

#include <string>
#include <vector>

#include "client/seed_run.h"
#include "engine/download/rate_history.h"
#include "tools/p2p/progress_line.h"

namespace p2p::cli {

class SeedProgress {
 public:
  SeedProgress(client::SeedRun& run, bool as_json);

  // To a person at a terminal as it is, else as a line of the log.
  void say(const std::string& text) const;
  void on_fetcher_gone(const node::Fetcher& fetcher, bool complete);
  // Ends the seeder. On a terminal it goes on for those who fetch, until the person says it again.
  void on_signal(int number);

 private:
  void tick();
  void print_progress(const engine::Uploads& uploads);
  void log_complete();
  void stop();

  bool as_json_;
  client::SeedRun& run_;
  ProgressLine line_;
  engine::RateHistory sent_;
  std::size_t done_ = 0;  // who got all of it here
  // The addresses of those who are done, since the last line in the log.
  std::vector<std::string> to_log_, parts_to_log_;
  Time next_log_;
  std::string last_json_;
  bool is_ending_ = false;
  net::Timer timer_;
};

// The first line on stdout.
std::string link_line(const Link& link, bool as_json);

}  // namespace p2p::cli
