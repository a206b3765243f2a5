#include "tools/p2p/transfer/fetch_progress.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "base/counted.h"
#include "base/units.h"
#include "net/log.h"
#include "net/loop.h"
#include "net/terminal_text.h"

namespace p2p::cli {
namespace {

// Between two looks of an agent at what it waits for lies a second.
constexpr Duration kWaitShown = std::chrono::milliseconds(1300);
// Nobody reads a log within a second.
constexpr Duration kLogAfter = std::chrono::milliseconds(900);
constexpr Duration kWaitLogInterval = std::chrono::seconds(10);
// Of a name so much is worth more than the last of the figures.
constexpr std::size_t kLeastName = 8;
constexpr std::size_t kLogColumns = 1000;
constexpr std::uint64_t kLeastWireDifference = 16 * 1024;
// "100.0 %", "  1.05 MB/s" and "  59 s left".
constexpr std::size_t kWidestShare = 7, kWidestRate = 11, kWidestTime = 11;

std::string share_of(const engine::FetchProgress& progress) {
  const double whole = static_cast<double>(progress.bytes_total);
  const double percent =
      progress.bytes_total == 0 ? 100 : 100 * static_cast<double>(progress.bytes_present()) / whole;
  return absl::StrFormat("%.1f %%", percent);
}

// Empty if the downloaded bytes are about those on the wire.
std::string wire_text(const engine::FetchProgress& progress) {
  const std::uint64_t wire = progress.bytes_wire.value_or(progress.bytes_fetched);
  const auto [less, more] = std::minmax(wire, progress.bytes_fetched);
  if (more - less <= std::max(kLeastWireDifference, more / 20)) return "";
  return absl::StrCat("; ", format_bytes(wire + progress.bytes_origin), " on the wire");
}

}  // namespace

void FetchLine::on_progress(const engine::FetchProgress& progress) {
  share_ = share_of(progress);
  const bool waits = progress.rate <= 0 && net::Loop::now() < waits_until_;
  if (!waits) told_.clear();
  line_.draw(waits ? wait_ : progress_text(progress, line_.columns()));
}

void FetchLine::on_waiting(const engine::FetchWait& wait) {
  const Time now = net::Loop::now();
  if (now >= waits_until_) waits_since_ = now;
  waits_until_ = now + kWaitShown;
  if (!line_.enabled()) {
    if (now - waits_since_ < kLogAfter || now < next_log_ || told_ == wait.what) return;
    told_ = wait.what;
    next_log_ = now + kWaitLogInterval;
    return net::log_info(wait.text(kLogColumns));
  }
  wait_ = wait_text(wait, share_, line_.columns());
  line_.draw(wait_);
}

std::string wait_text(const engine::FetchWait& wait, const std::string& share,
                      std::size_t columns) {
  const std::string before = share.empty() ? "" : share + "  ";
  const std::size_t left = columns - std::min(columns, net::text_width(before));
  const std::string text = wait.text(left);
  return net::text_width(text) <= left ? before + text : wait.text(columns);
}

std::string progress_text(const engine::FetchProgress& progress, std::size_t columns) {
  const std::uint64_t left = progress.bytes_total - progress.bytes_present();
  const std::string share = share_of(progress), rate = "  " + format_rate(progress.rate);
  const std::string of_all = " of " + format_bytes(progress.bytes_total);
  const std::string peers = "  " + counted(progress.peers, "peer");
  std::string time;
  if (progress.rate > 0)
    time =
        "  " + format_duration(from_seconds(static_cast<double>(left) / progress.rate)) + " left";
  const std::string name = net::terminal_text(progress.name);
  const std::size_t least_name = std::min(kLeastName, net::text_width(name));
  // What is shown does not depend on how long the figures are now: the line would jump.
  struct Figures {
    std::string text;
    std::size_t widest;
  };
  const std::size_t of_rate = kWidestShare + kWidestRate, of_time = of_rate + kWidestTime;
  for (const auto& [text, widest] :
       {Figures{absl::StrCat(share, of_all, rate, time, peers),
                of_time + of_all.size() + peers.size()},
        Figures{absl::StrCat(share, of_all, rate, time), of_time + of_all.size()},
        Figures{absl::StrCat(share, rate, time), of_time}, Figures{share + rate, of_rate},
        Figures{share, kWidestShare}})
    if (const std::size_t taken = std::max(text.size(), widest) + 2; taken + least_name <= columns)
      return absl::StrCat(net::shortened(name, columns - taken), "  ", text);
  return share;
}

std::string part_text(std::size_t entries, std::size_t of, std::uint64_t bytes) {
  return absl::StrCat(entries, " of ", counted(of, "file"), ", ", format_bytes(bytes));
}

std::string update_text(const UpdateCounts& counts) {
  std::vector<std::string> changes;
  for (const auto& [count, what] :
       {std::pair(counts.added, " added"), std::pair(counts.replaced, " replaced"),
        std::pair(counts.metadata, " with new metadata"), std::pair(counts.deleted, " deleted"),
        std::pair(counts.unverified, " not compared")})
    if (count > 0) changes.push_back(absl::StrCat(count, what));
  return absl::StrJoin(changes, ", ");
}

std::string done_text(const engine::FetchProgress& progress) {
  const std::uint64_t came = progress.bytes_fetched + progress.bytes_origin;
  if (progress.updated == UpdateCounts())
    return absl::StrCat(
        progress.path.string(), " is up to date",
        progress.bytes_origin == 0 ? "" : "; downloaded " + format_bytes(came) + " to compare");
  if (progress.updated)
    return absl::StrCat("updated ", progress.path.string(), " in ",
                        format_duration(progress.elapsed), ": ", update_text(*progress.updated),
                        "; downloaded ", format_bytes(came), wire_text(progress));
  const auto& part = progress.part;
  const std::string what =
      part ? part_text(part->entries, part->of, part->bytes) : format_bytes(progress.bytes_total);
  if (part && part->entries == 0)
    return absl::StrCat(progress.path.string(), " already has the selected files");
  if (progress.bytes_total == 0 && progress.peers_met == 0)
    return absl::StrCat("fetched ", progress.path.string(), ": ", what);
  if (progress.bytes_zero > 0 && progress.bytes_zero == progress.bytes_total)
    return absl::StrCat("fetched ", progress.path.string(), ": ", what, ", all zeros");
  if (came == 0 &&
      (progress.peers_met == 0 || (progress.bytes_older == 0 && progress.bytes_total > 0)))
    return absl::StrCat("fetched ", progress.path.string(), ": ", what, ", already on this host");
  const double seconds = std::max(to_seconds(progress.elapsed), 1e-3);
  std::string text = absl::StrCat("fetched ", progress.path.string(), ": ", what, " in ",
                                  format_duration(progress.elapsed));
  // The rate is that of the download, so its size is shown unless it is the content's.
  if (format_bytes(came) != format_bytes(part ? part->bytes : progress.bytes_total))
    absl::StrAppend(&text, "; downloaded ", format_bytes(came));
  absl::StrAppend(&text, " (", format_rate(static_cast<double>(came) / seconds), ") from ",
                  engine::sources_text(progress));
  const std::uint64_t resumed =
      progress.bytes_reused -
      std::min(progress.bytes_reused, progress.bytes_older + progress.bytes_zero);
  for (const auto& [bytes, how] :
       {std::pair(resumed, " already on this host"),
        std::pair(progress.bytes_zero, " of zeros skipped"),
        std::pair(progress.bytes_older, " reused from the older version"),
        std::pair(progress.bytes_repeated, " copied from identical files")})
    if (bytes > 0) absl::StrAppend(&text, ", ", format_bytes(bytes), how);
  return text + wire_text(progress);
}

}  // namespace p2p::cli
