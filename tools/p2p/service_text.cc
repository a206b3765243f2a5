#include "tools/p2p/service_text.h"

#include <algorithm>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "base/units.h"
#include "net/log.h"
#include "net/terminal_text.h"

namespace p2p::cli {
namespace {

constexpr Duration kFirstResponseTimeout = std::chrono::seconds(2);
constexpr Duration kFirstResponsePoll = std::chrono::milliseconds(20);

using agent::ServiceRow;

bool is_pending(const ServiceRow& row) { return row.kind == "tracker" && row.state == "unknown"; }

bool serves(const ServiceRow& row, const Link& link) {
  if (row.kind != "tracker") return row.kind == "member";
  return std::ranges::count(link.trackers, row.address, &HostPort::to_string) > 0;
}

}  // namespace

std::string service_lines(const std::vector<ServiceRow>& rows) {
  std::string text;
  for (const ServiceRow& row : rows) {
    std::string line = absl::StrFormat("%-10s %s: %s", row.kind, row.address, row.state);
    if (row.state == "down")
      absl::StrAppend(&line, " for ", format_duration(from_seconds(row.down_seconds)), ": ",
                      row.problem);
    absl::StrAppend(&text, net::terminal_text(line), "\n");
  }
  return text;
}

void warn_of_failing_services(const client::Client& agent, const Link& link) {
  const Time deadline = net::Loop::now() + kFirstResponseTimeout;
  std::vector<ServiceRow> rows;
  while (const auto current = client::Client::at(agent.socket())) {
    rows = current->status().services;
    std::erase_if(rows, [&](const ServiceRow& row) { return !serves(row, link); });
    if (std::ranges::none_of(rows, is_pending) || net::Loop::now() >= deadline) break;
    std::this_thread::sleep_for(kFirstResponsePoll);
  }
  for (const ServiceRow& row : rows) {
    if (is_pending(row))
      net::log_warn("tracker ", row.address,
                    " has not responded to the agent yet; see `p2p status`");
    else if (row.state == "down")
      net::log_warn(row.kind, " ", row.address,
                    " is failing, so other hosts may not find this content: ", row.problem);
  }
}

}  // namespace p2p::cli
