#include "os/neighbour_table.h"

#include <algorithm>
#include <cstdint>
#include <fstream>
#include <sstream>
#include <utility>

#include "absl/strings/str_cat.h"

namespace p2p {
namespace {

struct TableCounts {
  std::uint64_t entries = 0, overflows = 0;
};

// The file has a header, and a line of hexadecimal counters for each CPU. The first column is the
// whole table's size, and the last is table_fulls; see lnstat(8).
TableCounts read_counts(const std::filesystem::path& path) {
  constexpr int kTableFullsColumn = 12;
  std::ifstream file(path);
  TableCounts counts;
  std::string line;
  std::getline(file, line);
  while (std::getline(file, line)) {
    std::istringstream columns(line);
    std::uint64_t value = 0;
    for (int column = 0; columns >> std::hex >> value; ++column) {
      if (column == 0) counts.entries = value;
      if (column == kTableFullsColumn) counts.overflows += value;
    }
  }
  return counts;
}

}  // namespace

std::optional<NeighbourOverflow> find_neighbour_overflow(const std::filesystem::path& root) {
  for (const auto& [family, table] :
       {std::pair("ipv4", "arp_cache"), std::pair("ipv6", "ndisc_cache")}) {
    const TableCounts counts = read_counts(root / "proc/net/stat" / table);
    std::uint64_t limit = 0;
    std::ifstream(root / "proc/sys/net" / family / "neigh/default/gc_thresh3") >> limit;
    if (counts.overflows == 0 || limit == 0 || 2 * counts.entries < limit) continue;

    return NeighbourOverflow{
        absl::StrCat("the kernel's neighbour table of ", limit,
                     " entries has overflowed, so this host cannot reach some peers on its subnet"),
        absl::StrCat("run `sysctl net.", family, ".neigh.default.gc_thresh3=", 4 * limit,
                     "`, and add that to /etc/sysctl.d")};
  }
  return std::nullopt;
}

}  // namespace p2p
