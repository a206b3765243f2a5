#include "engine/cache/limits.h"

#include <algorithm>

#include "absl/strings/numbers.h"
#include "base/units.h"

namespace p2p::engine {

Result<DiskReserve> DiskReserve::parse(const std::string& text, const char* flag) {
  if (double share = 0; text.ends_with('%') &&
                        absl::SimpleAtod(text.substr(0, text.size() - 1), &share) && share >= 0 &&
                        share < 100)
    return DiskReserve{.percent = share};
  // A small number without a unit most likely lacks its "%" or "GiB".
  if (const auto size = parse_size(text);
      size && (*size == 0 || *size >= kMiB || !is_bare_number(text)))
    return DiskReserve{.bytes = *size};
  return usage_error(flag, ": '", text,
                     "' is neither a size nor a percentage below 100; "
                     "write it like 50GiB or 20%, or 0 for none");
}

std::uint64_t DiskReserve::bytes_on(std::uint64_t disk_bytes) const {
  const auto share = static_cast<std::uint64_t>(static_cast<double>(disk_bytes) * percent / 100);
  return std::min({disk_bytes, ceiling, std::max(bytes, share)});
}

std::uint64_t CacheLimits::expected_free(std::uint64_t disk_bytes) const {
  const std::uint64_t reserve = min_free.bytes_on(disk_bytes);
  return std::max(reserve - std::min(reserve, min_size.bytes_on(disk_bytes)),
                  critical_free.bytes_on(disk_bytes));
}

}  // namespace p2p::engine
