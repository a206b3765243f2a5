#include "tools/p2p/transfer/cp_report.h"

#include <algorithm>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "base/counted.h"
#include "base/exit_code.h"
#include "base/units.h"
#include "copy/host_list.h"
#include "net/log.h"
#include "net/loop.h"
#include "net/terminal_text.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

constexpr std::size_t kMaxNamedPaths = 3;

std::string of_host(const std::string& host, const std::string& text) {
  return host.empty() ? text : host + ": " + text;
}

}  // namespace

CopyReport::CopyReport(std::size_t hosts, bool is_dry_run, bool as_json)
    : hosts_(hosts), is_dry_run_(is_dry_run), as_json_(as_json), began_(net::Loop::now()) {}

void CopyReport::on_warning(const std::string& host, const std::string& text) {
  if (warnings_.insert(text).second) net::log_warn(of_host(host, text));
}

void CopyReport::on_change(const std::string& host, const copy::PendingChange& change) const {
  if (!as_json_) {
    const std::string line =
        of_host(host, absl::StrFormat("%-8s %s%s", change.change, net::terminal_text(change.path),
                                      change.detail.empty() ? "" : " (" + change.detail + ")"));
    return is_dry_run_ ? print(line + "\n") : tell(line);
  }

  nlohmann::json json = {
      {"event", "change"}, {"host", host}, {"change", change.change}, {"path", change.path}};
  if (!change.detail.empty()) json["detail"] = change.detail;
  print_json_event(json);
}

void CopyReport::on_done(const std::string& host, const std::vector<copy::Done>& sources) {
  UpdateCounts counts;
  std::uint64_t fetched = 0;
  for (const copy::Done& done : sources) {
    counts = counts + done.counts();
    fetched += done.bytes_fetched;
  }
  const auto has_existed = [](const copy::Done& done) { return done.updated.has_value(); };
  const std::filesystem::path first = sources.front().path;
  const std::string path = sources.size() == 1 ? first : first.parent_path() / "";
  done_[host] = counts == UpdateCounts() && std::ranges::all_of(sources, has_existed);
  paths_.insert(net::terminal_text(path));
  changes_ = changes_ + counts;
  if (!as_json_) return;

  nlohmann::json json = {
      {"event", "host"}, {"host", host}, {"ok", true}, {"path", path}, {"bytes_fetched", fetched}};
  if (std::ranges::any_of(sources, has_existed)) json["updated"] = counts;
  print_json_event(json);
}

void CopyReport::on_failed(const std::string& host, const Error& why) {
  done_.erase(host);
  failures_.emplace_back(host, why);
  if (as_json_)
    print_json_event({{"event", "host"},
                      {"host", host},
                      {"ok", false},
                      {"message", why.message},
                      {"exit_code", exit_code_of(why.code)},
                      {"cause", json_cause(exit_code_of(why.code), why.cause)}});
}

// The messages of ssh name the host. That of the first host then stands for all.
void CopyReport::print_failures() const {
  std::map<std::string, std::map<std::string, std::string>> by_text;  // then by host
  for (const auto& [host, why] : failures_) {
    const std::string word = " " + host.substr(host.rfind('@') + 1);
    const std::string text = absl::StrReplaceAll(
        why.message,
        {{word + " ", " HOST "}, {word + ":", " HOST:"}, {"@" + word.substr(1) + ":", "@HOST:"}});
    by_text[text].emplace(host, why.message);
  }

  std::set<std::string> lines;
  for (const auto& [text, messages] : by_text) {
    std::vector<std::string> hosts;
    for (const auto& [host, message] : messages) hosts.push_back(host);
    lines.insert(of_host(copy::host_ranges(hosts), messages.begin()->second));
  }
  for (const std::string& line : lines)
    if (!as_json_) net::log_error(line);
}

Error CopyReport::interruption() const {
  return interrupted_error("interrupted with ", done_.size(), " of ", counted(hosts_, "host"),
                           " done; run it again to resume");
}

Status CopyReport::finish(const copy::Seeding& source) const {
  const bool is_whole = failures_.empty() && source.unreadable == 0;
  if (as_json_ ? is_whole : !done_.empty()) tell_summary(source);
  if (!failures_.empty()) return failure();
  if (is_whole) return {};
  return corrupt_error(Cause::kPermissionDenied, "skipped ",
                       counted(source.unreadable, "unreadable path"), ", and deleted nothing");
}

// It has the hosts' code and cause, if they agree.
Error CopyReport::failure() const {
  Error all = failures_.front().second;
  std::vector<std::string> failed;
  for (const auto& [host, why] : failures_) {
    if (why.code != all.code) all.code = ErrorCode::kIo;
    if (why.cause != all.cause) all.cause = Cause::kUnknown;
    failed.push_back(host);
  }

  const std::string list = copy::host_ranges(failed);
  return all.reworded(failed.size(), " of ", counted(hosts_, "host"), " failed",
                      list.empty() ? "" : ": '" + list + "'",
                      all.code == ErrorCode::kUnreachable ? "; run it again to resume" : "");
}

void CopyReport::tell_summary(const copy::Seeding& source) const {
  const Duration took = net::Loop::now() - began_;
  std::size_t unchanged = 0;
  for (const auto& [host, is_unchanged] : done_) unchanged += is_unchanged ? 1 : 0;
  if (as_json_)
    return print_json({{"event", "done"},
                       {"name", source.name},
                       {"bytes", source.bytes},
                       {"hosts", hosts_},
                       {"unchanged", unchanged},
                       {"dry_run", is_dry_run_},
                       {"seconds", to_seconds(took)}});
  if (!net::logs(net::LogLevel::kInfo)) return;

  (void)flush_answer();
  const auto named = static_cast<std::ptrdiff_t>(std::min(paths_.size(), kMaxNamedPaths));
  const std::string where =
      absl::StrCat(absl::StrJoin(paths_.begin(), std::next(paths_.begin(), named), ", "),
                   paths_.size() > kMaxNamedPaths ? " and others" : "");
  const std::string hosts = counted(done_.size(), "host");
  if (unchanged == done_.size()) return tell(absl::StrCat(where, " is up to date on ", hosts));

  const std::string counts = absl::StrCat(
      changes_.added, " added, ", changes_.replaced, " replaced, ", changes_.deleted, " deleted",
      changes_.metadata == 0 ? "" : absl::StrCat(", ", changes_.metadata, " with new metadata"));
  if (is_dry_run_)
    return tell(absl::StrCat("dry run, nothing was changed; ", where, " differs on ",
                             done_.size() - unchanged, " of ", hosts, ": ", counts));
  tell(absl::StrCat("copied ", net::terminal_text(source.name), " (", format_bytes(source.bytes),
                    ") to ", where, " on ", hosts, " in ", format_duration(took),
                    unchanged == 0 ? "" : absl::StrCat("; ", unchanged, " had it already"),
                    done_.size() > 1 ? "; in all " : ": ", counts));
}

}  // namespace p2p::cli
