#include "tools/p2p/table_text.h"

#include <algorithm>
#include <set>

#include "absl/time/time.h"
#include "base/local_time.h"
#include "base/units.h"
#include "net/terminal_text.h"

namespace p2p::cli {

std::string table_text(std::vector<std::vector<std::string>> rows) {
  for (auto& row : rows)
    for (std::string& cell : row) cell = net::terminal_text(cell);
  std::vector<std::size_t> widths;
  for (const auto& row : rows) {
    widths.resize(row.size());
    for (std::size_t i = 0; i < row.size(); ++i)
      widths[i] = std::max(widths[i], net::text_width(row[i]));
  }
  std::string text;
  for (const auto& row : rows) {
    for (std::size_t i = 0; i < row.size(); ++i) {
      text += row[i];
      if (i + 1 < row.size()) text.append(widths[i] + 2 - net::text_width(row[i]), ' ');
    }
    text += '\n';
  }
  return text;
}

void add_version_times(std::vector<std::vector<std::string>>& rows, std::size_t name_column,
                       const std::string& head, const std::vector<std::int64_t>& times) {
  std::set<std::string> names;
  const auto is_repeated = [&](const std::vector<std::string>& row) {
    return row[name_column] != "-" && !names.insert(row[name_column]).second;
  };
  if (std::none_of(rows.begin() + 1, rows.end(), is_repeated)) return;

  rows.front().push_back(head);
  for (std::size_t i = 0; i < times.size(); ++i)
    rows[i + 1].push_back(times[i] > 0 ? local_time_text(times[i]) : "-");
}

std::string date_text(std::int64_t unix_time) {
  return absl::FormatTime("%Y-%m-%d %H:%M", absl::FromUnixSeconds(unix_time),
                          absl::LocalTimeZone());
}

std::string ago_text(std::int64_t seconds) {
  return seconds < 1 ? "now" : format_duration(std::chrono::seconds(seconds)) + " ago";
}

}  // namespace p2p::cli
