#include "tools/p2p/transfer/seed_progress.h"

#include <algorithm>
#include <csignal>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "base/json.h"
#include "base/transformed.h"
#include "base/units.h"
#include "net/log.h"
#include "net/terminal_text.h"
#include "tools/p2p/json_output.h"
#include "tools/p2p/standard_streams.h"

namespace p2p::cli {
namespace {

constexpr Duration kLookInterval = std::chrono::milliseconds(500);
// Who got all of it is told of together with others.
constexpr Duration kLogInterval = std::chrono::seconds(5);
// Of those who fetch, or have fetched, as many as a person wants to read.
constexpr std::size_t kShown = 5;

double percent(const node::Fetcher& fetcher) {
  // Who lacks something has not all of it.
  return std::min(99.0, static_cast<double>(static_cast<int>(100 * fetcher.share)));
}

std::string fetcher_text(const node::Fetcher& fetcher) {
  return absl::StrFormat("%s %.0f %%", fetcher.address, percent(fetcher));
}

// "10.0.0.7 45 %, 10.0.0.8 12 %, and 1 more". `unnamed` counts further hosts.
std::string list_of(const std::vector<std::string>& texts, std::size_t shown,
                    std::size_t unnamed = 0) {
  shown = std::min(shown, texts.size());
  std::string list = absl::StrJoin(texts.begin(), texts.begin() + static_cast<long>(shown), ", ");
  if (const std::size_t more = texts.size() - shown + unnamed; more > 0)
    absl::StrAppend(&list, shown > 0 ? ", and " : "", more, " more");
  return list;
}

// As many of those who fetch are named as there is space for.
std::string line_of(const engine::Uploads& uploads, double rate, std::size_t done,
                    std::size_t columns) {
  const std::vector<node::Fetcher>& fetchers = uploads.fetchers;
  const std::string are_done = done == 0 ? "" : absl::StrCat("  ", done, " done");
  if (fetchers.empty())
    return absl::StrCat(done == 0 ? "no peers yet" : "no active peers", are_done);
  const std::string count = absl::StrCat(uploads.count(), " downloading");
  const std::string figures = absl::StrCat("  ", format_rate(rate), are_done);
  const std::vector<std::string> texts = transformed(fetchers, fetcher_text);
  for (std::size_t shown = std::min(kShown, texts.size()); shown > 0; --shown)
    if (std::string text =
            absl::StrCat(count, ": ", list_of(texts, shown, uploads.more_fetchers), figures);
        net::text_width(text) <= columns)
      return text;
  return absl::StrCat(count, figures);
}

}  // namespace

SeedProgress::SeedProgress(client::SeedRun& run, bool as_json)
    : as_json_(as_json),
      run_(run),
      sent_(net::Loop::now()),
      timer_(run.callee().loop, [this] { tick(); }) {
  timer_.arm(net::Loop::now() + kLookInterval);
}

void SeedProgress::say(const std::string& text) const {
  if (!line_.enabled()) return net::log_info(text);
  if (net::logs(net::LogLevel::kInfo)) tell(text);
}

void SeedProgress::on_fetcher_gone(const node::Fetcher& fetcher, bool complete) {
  done_ += complete;
  if (as_json_) {
    nlohmann::json line = {{"event", complete ? "fetched" : "left"},
                           {"address", fetcher.address},
                           {"percent", complete ? 100 : percent(fetcher)}};
    if (fetcher.of_part) line["part"] = true;
    print_json_event(line);
  } else if (complete && !line_.enabled()) {
    (fetcher.of_part ? parts_to_log_ : to_log_).push_back(fetcher.address);
  }
}

void SeedProgress::tick() {
  const Time now = net::Loop::now();
  timer_.arm(now + kLookInterval);
  const engine::Uploads uploads = run_.handle()->uploads();
  if (is_ending_ && uploads.fetchers.empty()) return stop();
  sent_.on_total(uploads.sent_bytes, now);
  if (as_json_) return print_progress(uploads);
  if (!line_.enabled()) {
    if (now >= next_log_) log_complete();
    return;
  }
  line_.draw(line_of(uploads, sent_.now(), done_, line_.columns()));
}

// Where nothing has changed there is nothing to tell.
void SeedProgress::print_progress(const engine::Uploads& uploads) {
  nlohmann::json each = nlohmann::json::array();
  for (const node::Fetcher& fetcher : uploads.fetchers)
    each.push_back({{"address", fetcher.address}, {"percent", percent(fetcher)}});
  std::string text = json_line({{"event", "progress"},
                                {"fetchers", std::move(each)},
                                {"downloading", uploads.count()},
                                {"done", done_},
                                {"bytes_sent", uploads.sent_bytes},
                                {"bytes_per_second", sent_.now()}});
  if (text == last_json_) return;
  print_or_warn(text + "\n");
  last_json_ = std::move(text);
}

void SeedProgress::log_complete() {
  const auto log = [&](std::vector<std::string>& whose, const char* what) {
    const std::vector<std::string> new_ones = std::exchange(whose, {});
    if (new_ones.empty()) return;
    net::log_info(list_of(new_ones, kShown), new_ones.size() == 1 ? " has " : " have ", what,
                  done_ > 1 ? absl::StrCat(" (", done_, " so far)") : "");
    next_log_ = net::Loop::now() + kLogInterval;
  };
  log(to_log_, "the whole content");
  log(parts_to_log_, "the selected files");
}

void SeedProgress::on_signal(int number) {
  log_complete();
  const engine::Uploads uploads = run_.handle()->uploads();
  const std::vector<node::Fetcher>& fetchers = uploads.fetchers;
  const bool asked_before = std::exchange(is_ending_, true);
  if (fetchers.empty() || asked_before) return stop();
  const std::string who =
      absl::StrCat(list_of(transformed(fetchers, fetcher_text), kShown, uploads.more_fetchers),
                   fetchers.size() == 1 ? " is still downloading" : " are still downloading");
  if (number != SIGINT || !line_.enabled()) {
    net::log_info("stopping, although ", who);
    return stop();
  }
  net::log_info(who, "; seeding stops after that, or press Ctrl-C again to stop now");
  run_.handle()->stop_announcing();
}

void SeedProgress::stop() {
  timer_.arm(kNever);
  line_.wipe();
  run_.begin_stop();
}

std::string link_line(const Link& link, bool as_json) {
  const std::string text = link.to_string();
  if (!as_json) return text + "\n";
  return json_line({{"event", "seeding"}, {"link", text}, {"id", link.content.hex()}}) + "\n";
}

}  // namespace p2p::cli
