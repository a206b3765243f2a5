// CopyReport: shows what a `p2p cp` has done on each host, and sums it up. A host's name is empty
// for this one.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "copy/messages.h"

namespace p2p::cli {

class CopyReport {
 public:
  CopyReport(std::size_t hosts, bool is_dry_run, bool as_json);

  // Most hosts have the same to say, so each text is shown once.
  void on_warning(const std::string& host, const std::string& text);
  void on_change(const std::string& host, const copy::PendingChange& change) const;
  void on_done(const std::string& host, const std::vector<copy::Done>& sources);
  // It may follow on_done().
  void on_failed(const std::string& host, const Error& why);

  // Each failure once, with the hosts that share it.
  void print_failures() const;
  // Once all hosts have ended: prints the summary of those that are done, and returns the result.
  Status finish(const copy::Seeding& source) const;
  Error interruption() const;

 private:
  Error failure() const;
  void tell_summary(const copy::Seeding& source) const;

  const std::size_t hosts_;
  const bool is_dry_run_, as_json_;
  const Time began_;
  std::vector<std::pair<std::string, Error>> failures_;
  std::map<std::string, bool> done_;  // whether the host was up to date
  std::set<std::string> warnings_, paths_;
  UpdateCounts changes_;  // of all hosts together
};

}  // namespace p2p::cli
