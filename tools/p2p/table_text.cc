#include "tools/p2p/table_text.h"

#include <algorithm>

#include "absl/time/time.h"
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

std::string date_text(std::int64_t unix_time) {
  return absl::FormatTime("%Y-%m-%d %H:%M", absl::FromUnixSeconds(unix_time),
                          absl::LocalTimeZone());
}

std::string ago_text(std::int64_t seconds) {
  return seconds < 1 ? "now" : format_duration(std::chrono::seconds(seconds)) + " ago";
}

}  // namespace p2p::cli
