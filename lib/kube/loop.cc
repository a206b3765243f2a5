#include "kube/loop.h"

#include <csignal>
#include <thread>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/redact.h"
#include "kube/objects.h"
#include "net/log.h"
#include "net/loop.h"
#include "origin/retry.h"
#include "os/atomic_file.h"

namespace p2p::kube {
namespace {

// Changes that arrive within this time share a pass.
constexpr Duration kShortestPause = std::chrono::milliseconds(100);
// An event has room for about 1 KiB.
constexpr std::size_t kReportedProblems = 5;

std::string summary_of(std::vector<std::string> problems) {
  if (problems.empty()) return "ok";
  if (const std::size_t count = problems.size(); count > kReportedProblems) {
    problems.resize(kReportedProblems);
    problems.push_back(absl::StrCat("and ", count - kReportedProblems, " more"));
  }
  return redact_secrets(absl::StrJoin(problems, "; "));
}

Status write_report(const std::string& path, const std::string& text) {
  if (path.empty()) return {};
  return write_file_atomically(path, text + "\n", {.sync = false, .single_writer = true});
}

// Signals are blocked and awaited, since a request to the agent would take over their handlers.
std::jthread stop_on_signal(std::stop_source source) {
  sigset_t signals;
  sigemptyset(&signals);
  for (const int number : {SIGTERM, SIGINT}) sigaddset(&signals, number);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  return std::jthread([signals, source](const std::stop_token& ended) mutable {
    const std::stop_callback wake(ended, [self = pthread_self()] { pthread_kill(self, SIGINT); });
    int number = 0;
    sigwait(&signals, &number);
    source.request_stop();
    // A pass that waits for the agent cannot be interrupted, and need not be finished.
    if (origin::pause_for(std::chrono::seconds(1), ended)) _exit(128 + number);
  });
}

}  // namespace

void Wakeup::notify() {
  const std::lock_guard lock(mutex_);
  is_set_ = true;
  changed_.notify_all();
}

void Wakeup::wait(Duration limit, const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  changed_.wait_for(lock, stop, limit, [this] { return is_set_; });
  is_set_ = false;
}

Status run_role(MakeRole make, nlohmann::json settings, std::vector<std::string> arguments) {
  std::stop_source source;
  const std::stop_token stop = source.get_token();
  const std::jthread signals = stop_on_signal(source);
  const std::string report = text_at(settings, "report");
  std::string status = "starting";
  P2P_TRY(write_report(report, status));
  Wakeup wakeup;
  std::unique_ptr<Role> role;
  try {
    role = make({std::move(settings), std::move(arguments), wakeup, stop});
  } catch (const nlohmann::json::exception& problem) {
    return usage_error("invalid settings; use the chart of this version: ", problem.what());
  }
  while (!stop.stop_requested()) {
    const Pass pass = role->reconcile(net::Loop::now());
    if (stop.stop_requested()) break;
    const std::string summary = summary_of(pass.problems);
    if (pass.is_last) {
      source.request_stop();  // the role may have a job running
      return pass.problems.empty() ? Status() : io_error(summary);
    }
    if (summary != status && !report.empty()) {
      pass.problems.empty() ? net::log_info(summary) : net::log_warn(summary);
      // On a full disk, a missing report fails the probe; a stale one might pass it.
      const Status written = write_report(report, summary);
      written ? void(status = summary) : void(unlink(report.c_str()));
    }
    origin::pause_for(kShortestPause, stop);
    wakeup.wait(pass.pause - kShortestPause, stop);
  }
  // Only a role that runs for ever has a report.
  return report.empty() ? interrupted_error("interrupted") : Status();
}

}  // namespace p2p::kube
