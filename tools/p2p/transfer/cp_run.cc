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
#include "tools/p2p/transfer/cp_report.h"

namespace p2p::cli {
namespace {

constexpr Duration kCopyJsonInterval = std::chrono::milliseconds(500);
constexpr Duration kRateWindow = std::chrono::seconds(5);
constexpr std::size_t kBarColumns = 10, kBarNameColumns = 16;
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
  // For a survey: gets each host whose copy differs, which then has no outcome yet.
  using OnDiffering = std::function<void(const std::string& host, const copy::Done& response)>;

  CopyRun(const CopyRunOptions& options, const copy::Coordinator::Plan& plan,
          const copy::Bootstrap& bootstrap, copy::ShellProcesses& processes, CopyReport& report,
          OnDiffering on_differing = nullptr)
      : options_(options),
        report_(report),
        on_differing_(std::move(on_differing)),
        is_preview_(plan.fetch.listed &&
                    plan.fetch.listed->step == copy::ListedSource::Step::kPreview),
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

  // Returns the source, once all hosts have ended.
  Result<copy::Seeding> run() {
    for (const copy::Shortage& each : shortages_)
      net::log_warn(each.text, ", or copy to fewer hosts at a time");

    on_interrupt(loop_, [this] { loop_.stop(); });
    timer_.arm(began_);
    loop_.run();
    shells_.clear();
    line_.wipe();
    for (const auto& [reason, hosts] : without_agent_)
      if (!hosts.empty()) net::log_warn(copy::host_ranges(hosts), ": ", kWithoutAgent, reason);
    if (const auto& why = coordinator_.source_failure())
      return names_[0].empty() ? *why : why->prefixed(names_[0] + ": ");
    const copy::Coordinator::Totals totals = coordinator_.totals();
    if (totals.done + totals.failed < totals.hosts) return report_.interruption();
    return coordinator_.source().value_or(copy::Seeding());
  }

 private:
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
    report_.on_warning(sender ? names_[*sender] : "", text);
  }

  // The first host with each reason is named at once, and the others together at the end.
  void on_left_agent(std::size_t number, const std::string& reason) {
    const auto [hosts, is_first] = without_agent_.try_emplace(reason);
    if (is_first || names_[number].empty())
      on_warning(number, kWithoutAgent + reason);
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
    if (!coordinator_.source() || is_survey() || now < next_json_) return;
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

  bool is_survey() const { return on_differing_ != nullptr; }

  void on_change(std::size_t number, const copy::PendingChange& change) {
    if (is_survey() && !change.is_listed) return;
    line_.wipe();
    report_.on_change(names_[number], change);
  }

  void on_outcome(std::size_t number, const Result<std::vector<copy::Done>>& outcome) {
    if (!outcome) return report_.on_failed(names_[number], with_hints(number, outcome.error()));

    const copy::Done& first = outcome->front();
    const bool is_settled = first.lacking && (is_preview_ || first.counts() == UpdateCounts());
    if (is_survey() && !is_settled) return on_differing_(names_[number], first);
    report_.on_done(names_[number], *outcome);
  }

  Error with_hints(std::size_t number, Error why) const {
    // Such as srun's "queued and waiting for resources".
    if (const std::string words = shells_[number]->last_words();
        why.cause == Cause::kTimeout && !words.empty())
      why.message += ": " + words;
    // All shells stay open, so no entry of that table expires.
    if (const auto overflow =
            why.code == ErrorCode::kUnreachable ? find_neighbour_overflow() : std::nullopt)
      absl::StrAppend(&why.message, "; on the host of cp, ", overflow->what, ": ",
                      overflow->advice);
    return why;
  }

  const CopyRunOptions& options_;
  CopyReport& report_;
  const OnDiffering on_differing_;
  const bool is_preview_;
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
  std::map<std::string, std::vector<std::string>> without_agent_;  // hosts, by their reason
  std::size_t uploads_ = 0;
  std::deque<std::pair<Time, std::uint64_t>> history_;  // of the bytes that the hosts lack
  Time next_json_;
};

}  // namespace

Status run_copy(copy::Coordinator::Plan plan, const CopyRunOptions& options, CopyStage* stage) {
  P2P_ASSIGN(copy::Bootstrap bootstrap, copy::Bootstrap::make(plan.timeout));
  if (!options.own_agent.empty()) bootstrap.local_command.push_back("--agent=" + options.own_agent);
  P2P_ASSIGN(const auto processes, copy::ShellProcesses::make());
  CopyReport report(plan.names.size() - 1, plan.fetch.dry_run, options.json);

  const auto run_staged = [&]() -> Result<copy::Seeding> {
    P2P_ASSIGN(const auto survey, stage->plan_survey(plan));
    if (survey) {
      plan.names.resize(1);
      const auto on_differing = [&](const std::string& host, const copy::Done& response) {
        plan.names.push_back(host);
        stage->add_host(response);
      };
      auto surveyed = CopyRun(options, *survey, bootstrap, *processes, report, on_differing).run();
      if (!surveyed || plan.names.size() == 1) return surveyed;
    }
    P2P_TRY(stage->download(plan));
    return CopyRun(options, plan, bootstrap, *processes, report).run();
  };
  auto source =
      stage != nullptr ? run_staged() : CopyRun(options, plan, bootstrap, *processes, report).run();

  report.print_failures();
  P2P_TRY(source);
  if (stage != nullptr) source->bytes = stage->listed_bytes().value_or(source->bytes);
  return report.finish(*source);
}

}  // namespace p2p::cli
