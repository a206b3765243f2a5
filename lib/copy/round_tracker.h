// RoundTracker: decides which host gets which round of one source, and when the source scans again.
// It has no sockets, threads or clock. Hosts are numbered from 1.
//
// Feed it the events. Then send the offer to each host for
// which take_job() is true, and the result of take_rescan() to the source.
#pragma once

#include <optional>
#include <vector>

#include "copy/messages.h"

namespace p2p::copy {

class RoundTracker {
 public:
  RoundTracker(Seeding first, std::size_t hosts);

  void on_offer(Seeding offer);
  void on_stale();
  void on_shrunk(const Shrunk& shrunk);
  void on_done(std::size_t host, const Done& done);
  void on_lost(std::size_t host);

  bool take_job(std::size_t host);
  // `is_stalled`: no host has received data for a while.
  std::optional<Rescan> take_rescan(bool is_stalled);

  const Seeding& offer() const { return offer_; }
  // Whether the host has done the last round.
  bool is_complete(std::size_t host) const;
  // The sum of its rounds.
  const Done& result(std::size_t host) const { return hosts_[host].result; }

 private:
  enum class Step : std::uint8_t { kNeedsJob, kWorking, kDone, kLost };
  struct Host {
    Step step = Step::kNeedsJob;
    Done result = {};
    bool is_pending() const { return step == Step::kNeedsJob || step == Step::kWorking; }
  };

  void set_step(Host& host, Step step);

  Seeding offer_;
  enum class Source { kServing, kStale, kScanning } source_ = Source::kServing;
  FileSizes earlier_sizes_;  // for the next Rescan
  std::vector<Host> hosts_;
  std::size_t pending_writers_ = 0;  // hosts that have written in an earlier round
};

// Ends a message about a file or a deletion that was withheld because of a writer.
inline constexpr char kAsIsAdvice[] =
    ". --as-is copies open files as far as they are written, withholds no deletion for them, and "
    "accepts vanished files, so it may replace or delete the last whole checkpoint";

// Lists the first few, and counts the rest.
std::string name_files(const std::vector<std::string>& paths);

// Continues the words "withheld " for deletions that a file which is being written has stopped.
std::string describe_spared(std::size_t deletions, const Round& round);

}  // namespace p2p::copy
