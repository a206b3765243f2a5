#include "tools/p2p/transfer/cp_run.h"

#include <sys/resource.h>

#include <algorithm>
#include <deque>
#include <map>
#include <memory>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "base/units.h"
#include "copy/host_list.h"
#include "copy/remote_shell.h"
#include "copy/source_limits.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "os/neighbour_table.h"
#include "tools/p2p/engine_choice.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/progress_line.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

constexpr Duration kCopyJsonInterval = std::chrono::milliseconds(500);
constexpr Duration kRateWindow = std::chrono::seconds(5);
constexpr std::size_t kBarColumns = 10, kBarNameColumns = 16;
constexpr std::size_t kMaxNamedPaths = 3;
// The binary is not relayed, so more uploads than this get a notice.
constexpr std::size_t kMaxSilentUploads = 50;
constexpr const char* kWithoutAgent = "copying without the agent and its limits: ";

copy::SourceLimits own_limits() {
  rlimit files{RLIM_INFINITY, RLIM_INFINITY};
  getrlimit(RLIMIT_NOFILE, &files);
  return {files.rlim_cur, read_spare_tasks("/"), own_resources().memory_bytes};
}

// Shows one run of a Coordinator, and connects it to the shells.
class CopyRun {
 public:
  CopyRun(const CopyRunOptions& options, const copy::Coordinator::Plan& plan,
          const copy::Bootstrap& bootstrap, copy::ShellProcesses& processes)
      : options_(options),
        is_dry_run_(plan.fetch.dry_run),
        names_(plan.names),
        bootstrap_(bootstrap),
        processes_(processes),
        coordinator_(
            plan,
            {std::bind_front(&CopyRun::start, this), [this](std::size_t i) { shells_[i]->kill(); },
             [this](std::size_t i, const copy::Frame& frame) { shells_[i]->send(frame); },
             std::bind_front(&CopyRun::on_change, this),
             std::bind_front(&CopyRun::on_outcome, this),
             std::bind_front(&CopyRun::on_warning, this),
             std::bind_front(&CopyRun::on_left_agent, this),
             [] { return find_neighbour_overflow().has_value(); }},
            began_),
        shells_(names_.size()) {}

  Status run() {
    for (const copy::Shortage& each : shortages_)
      net::log_warn(each.text, ", or copy to fewer hosts at a time");

    on_interrupt(loop_, [this] { loop_.stop(); });
    timer_.arm(began_);
    loop_.run();
    shells_.clear();
    line_.wipe();
    for (const auto& [reason, hosts] : without_agent_)
      if (!hosts.empty()) net::log_warn(copy::host_ranges(hosts), ": ", kWithoutAgent, reason);
    if (!options_.json)
      for (const auto& [number, why] : failures_) net::log_error(named(number, why.message));
    if (const auto& why = coordinator_.source_failure())
      return names_[0].empty() ? *why : why->prefixed(names_[0] + ": ");
    const copy::Coordinator::Totals totals = coordinator_.totals();
    if (totals.done + totals.failed < totals.hosts)
      return interrupted_error("interrupted with ", totals.done, " of ",
                               counted(totals.hosts, "host"), " done; run it again to resume");
    if (!failures_.empty()) return failure(totals);

    const std::size_t skipped = coordinator_.source()->unreadable;
    if (skipped == 0 || !options_.json) tell_result(totals);
    if (skipped == 0) return {};
    return corrupt_error(Cause::kPermissionDenied, "skipped ", counted(skipped, "unreadable path"),
                         ", and deleted nothing");
  }

 private:
  std::string named(std::size_t number, const std::string& text) const {
    return names_[number].empty() ? text : names_[number] + ": " + text;
  }

  void start(std::size_t number) {
    const auto stop_if_finished = [this] {
      if (coordinator_.is_finished()) loop_.stop();
    };
    copy::RemoteShell::Handlers handlers{
        [this, number] { coordinator_.on_activity(number, net::Loop::now()); },
        std::bind_front(&CopyRun::on_upload, this),
        [=, this] {
          coordinator_.on_ready(number, net::Loop::now());
          stop_if_finished();
        },
        [=, this](copy::Frame frame) {
          coordinator_.on_frame(number, std::move(frame), net::Loop::now());
          stop_if_finished();
        },
        std::bind_front(&CopyRun::on_warning, this, number),
        [=, this](const Error& why, copy::LoginFailure login) {
          coordinator_.on_closed(number, with_shortage(why), login);
          stop_if_finished();
        }};
    const std::string& name = names_[number];
    const bool as_root = options_.as_root && number > 0;
    const std::vector<std::string> command = !name.empty()
                                                 ? options_.ssh.shell_on(name)
                                                 : std::vector<std::string>(as_root ? 1 : 0, "sh");
    shells_[number] = std::make_unique<copy::RemoteShell>(loop_, processes_, bootstrap_, command,
                                                          as_root, std::move(handlers));
  }

  Error with_shortage(Error why) const {
    for (const copy::Shortage& each : shortages_)
      if (why.cause == Cause::kOutOfResources ||
          (why.cause == Cause::kConnectionLost && each.ends_shells))
        why.message += "; " + each.text;
    return why;
  }

  void on_upload(std::size_t bytes) {
    if (++uploads_ != kMaxSilentUploads + 1) return;
    net::log_info("over ", kMaxSilentUploads, " hosts lack this version of p2p, and each gets ",
                  format_bytes(bytes), " from this host, once: up to ",
                  format_bytes(bytes * (names_.size() - 1)),
                  " in all. A shared home or an installed p2p avoids that");
  }

  void on_warning(std::optional<std::size_t> sender, const std::string& text) {
    // Most hosts have the same to say.
    if (warnings_.insert(text).second) net::log_warn(sender ? named(*sender, text) : text);
  }

  // The first host with each reason is named at once, and the others together at the end.
  void on_left_agent(std::size_t number, const std::string& reason) {
    const auto [hosts, is_first] = without_agent_.try_emplace(reason);
    if (is_first || names_[number].empty())
      net::log_warn(named(number, kWithoutAgent + reason));
    else
      hosts->second.push_back(names_[number]);
  }

  void tick() {
    const Time now = net::Loop::now();
    coordinator_.on_timeout(now);
    if (coordinator_.is_finished()) return loop_.stop();
    timer_.arm(now + copy::kCoordinatorTick);
    const copy::Coordinator::Totals totals = coordinator_.totals();
    if (coordinator_.source() && totals.bytes > 0)
      history_.emplace_back(now, totals.total - totals.bytes);
    while (!history_.empty() && now - history_.front().first > kRateWindow) history_.pop_front();
    if (!options_.json) return line_.enabled() ? line_.draw(bar_text(totals)) : void();
    if (!coordinator_.source() || now < next_json_) return;
    next_json_ = now + kCopyJsonInterval;
    print_json_event({{"event", "progress"},
                      {"bytes_total", totals.total},
                      {"bytes_verified", totals.bytes},
                      {"hosts", totals.hosts},
                      {"done", totals.done},
                      {"failed", totals.failed}});
  }

  std::string bar_text(const copy::Coordinator::Totals& totals) const {
    const auto& source = coordinator_.source();
    std::size_t uploads = 0;
    double sent = 0;
    for (const auto& shell : shells_)
      if (const auto share = shell ? shell->uploaded() : std::nullopt) ++uploads, sent += *share;
    if (uploads > 0 && (!source || totals.bytes == 0))
      return absl::StrFormat("sending p2p to %s: %.0f %%", counted(uploads, "host"),
                             100 * sent / double(uploads));
    if (!source)
      return absl::StrCat("hashing: ", format_bytes(totals.bytes), " of ",
                          format_bytes(totals.total));
    const double share = totals.total == 0 ? 0 : double(totals.bytes) / double(totals.total);
    std::string bar(static_cast<std::size_t>(share * kBarColumns), '#');
    bar.resize(kBarColumns, '.');
    std::string text = absl::StrFormat(
        "%s [%s] %.0f %%", net::shortened(net::terminal_text(source->name), kBarNameColumns), bar,
        100 * share);
    if (!history_.empty() && history_.front().second > history_.back().second) {
      const double rate = double(history_.front().second - history_.back().second) /
                          to_seconds(history_.back().first - history_.front().first);
      const std::size_t working =
          std::max<std::size_t>(totals.hosts - totals.done - totals.failed, 1);
      absl::StrAppend(&text, " ", format_rate(rate / double(working)), ", ",
                      format_duration(from_seconds(double(history_.back().second) / rate)),
                      " left");
    }
    absl::StrAppend(
        &text, "; ", totals.done, " of ", totals.hosts, " done",
        totals.failed == 0 ? "" : absl::StrCat(", ", totals.failed, " failed"),
        totals.hosts > 1 && totals.slowest > 0 ? "; slowest: " + names_[totals.slowest] : "");
    return text;
  }

  void on_change(std::size_t number, const copy::PendingChange& change) {
    if (!options_.json) {
      const std::string line =
          named(number, absl::StrFormat("%-8s %s%s", change.change, net::terminal_text(change.path),
                                        change.detail.empty() ? "" : " (" + change.detail + ")"));
      line_.wipe();
      return is_dry_run_ ? print(line + "\n") : tell(line);
    }
    nlohmann::json json = {{"event", "change"},
                           {"host", names_[number]},
                           {"change", change.change},
                           {"path", change.path}};
    if (!change.detail.empty()) json["detail"] = change.detail;
    print_json_event(json);
  }

  void on_outcome(std::size_t number, const Result<std::vector<copy::Done>>& outcome) {
    nlohmann::json json = {{"event", "host"}, {"host", names_[number]}, {"ok", bool(outcome)}};
    if (outcome) {
      UpdateCounts counts;
      std::uint64_t fetched = 0;
      for (const copy::Done& done : *outcome) {
        counts = counts + done.counts();
        fetched += done.bytes_fetched;
      }
      const auto has_existed = [](const copy::Done& done) { return done.updated.has_value(); };
      unchanged_ += counts == UpdateCounts() && std::ranges::all_of(*outcome, has_existed);
      const std::filesystem::path first = outcome->front().path;
      const std::string path = outcome->size() == 1 ? first : first.parent_path() / "";
      json.update({{"path", path}, {"bytes_fetched", fetched}});
      if (std::ranges::any_of(*outcome, has_existed)) json["updated"] = counts;
      paths_.insert(net::terminal_text(path));
      changes_ = changes_ + counts;
    } else {
      Error& why = failures_.emplace(number, outcome.error()).first->second;
      // Such as srun's "queued and waiting for resources".
      if (const std::string words = shells_[number]->last_words();
          why.cause == Cause::kTimeout && !words.empty())
        why.message += ": " + words;
      // All shells stay open, so no entry of that table expires.
      if (const auto overflow =
              why.code == ErrorCode::kUnreachable ? find_neighbour_overflow() : std::nullopt)
        absl::StrAppend(&why.message, "; on the host of cp, ", overflow->what, ": ",
                        overflow->advice);
      json.update({{"message", why.message},
                   {"exit_code", exit_code_of(why.code)},
                   {"cause", json_cause(exit_code_of(why.code), why.cause)}});
    }
    if (options_.json) print_json_event(json);
  }

  // It has the hosts' code and cause, if they agree.
  Error failure(const copy::Coordinator::Totals& totals) const {
    Error all = failures_.begin()->second;
    for (const auto& [number, why] : failures_) {
      if (why.code != all.code) all.code = ErrorCode::kIo;
      if (why.cause != all.cause) all.cause = Cause::kUnknown;
    }
    std::vector<std::string> failed;
    for (const auto& [number, why] : failures_) failed.push_back(names_[number]);
    const std::string list = copy::host_ranges(failed);
    return all.reworded(totals.failed, " of ", counted(totals.hosts, "host"), " failed",
                        list.empty() ? "" : ": '" + list + "'",
                        all.code == ErrorCode::kUnreachable ? "; run it again to resume" : "");
  }

  void tell_result(const copy::Coordinator::Totals& totals) const {
    const copy::Seeding& source = *coordinator_.source();
    const Duration took = net::Loop::now() - began_;
    if (options_.json)
      return print_json({{"event", "done"},
                         {"name", source.name},
                         {"bytes", source.bytes},
                         {"hosts", totals.hosts},
                         {"unchanged", unchanged_},
                         {"dry_run", is_dry_run_},
                         {"seconds", to_seconds(took)}});
    if (!net::logs(net::LogLevel::kInfo)) return;
    (void)flush_answer();
    const std::string where = absl::StrCat(
        absl::StrJoin(
            paths_.begin(),
            std::next(paths_.begin(), std::ptrdiff_t(std::min(paths_.size(), kMaxNamedPaths))),
            ", "),
        paths_.size() > kMaxNamedPaths ? " and others" : "");
    const std::string hosts = counted(totals.hosts, "host");
    if (unchanged_ == totals.hosts) return tell(absl::StrCat(where, " is up to date on ", hosts));
    const std::string counts = absl::StrCat(
        changes_.added, " added, ", changes_.replaced, " replaced, ", changes_.deleted, " deleted",
        changes_.metadata == 0 ? "" : absl::StrCat(", ", changes_.metadata, " with new metadata"));
    if (is_dry_run_)
      return tell(absl::StrCat("dry run, nothing was changed; ", where, " differs on ",
                               totals.hosts - unchanged_, " of ", hosts, ": ", counts));
    tell(absl::StrCat("copied ", net::terminal_text(source.name), " (", format_bytes(source.bytes),
                      ") to ", where, " on ", hosts, " in ", format_duration(took),
                      unchanged_ == 0 ? "" : absl::StrCat("; ", unchanged_, " had it already"),
                      totals.hosts > 1 ? "; in all " : ": ", counts));
  }

  const CopyRunOptions& options_;
  const bool is_dry_run_;
  const std::vector<std::string> names_;  // that of the source is empty if it is this host
  const std::vector<copy::Shortage> shortages_ =
      copy::find_shortages(names_.size() - 1, options_.has_proxy, own_limits());
  const copy::Bootstrap& bootstrap_;
  copy::ShellProcesses& processes_;
  const Time began_ = net::Loop::now();
  ProgressLine line_;
  net::Loop loop_;
  copy::Coordinator coordinator_;
  std::vector<std::unique_ptr<copy::RemoteShell>> shells_;
  net::Timer timer_{loop_, [this] { tick(); }};
  std::map<std::size_t, Error> failures_;
  std::set<std::string> warnings_, paths_;
  std::map<std::string, std::vector<std::string>> without_agent_;  // hosts, by their reason
  std::size_t unchanged_ = 0, uploads_ = 0;
  UpdateCounts changes_;                                // of all hosts together
  std::deque<std::pair<Time, std::uint64_t>> history_;  // of the bytes that the hosts lack
  Time next_json_;
};

}  // namespace

Status run_copy(const copy::Coordinator::Plan& plan, const CopyRunOptions& options) {
  P2P_ASSIGN(copy::Bootstrap bootstrap, copy::Bootstrap::make(plan.timeout));
  if (!options.own_agent.empty()) bootstrap.local_command.push_back("--agent=" + options.own_agent);
  P2P_ASSIGN(const auto processes, copy::ShellProcesses::make());
  return CopyRun(options, plan, bootstrap, *processes).run();
}

}  // namespace p2p::cli
