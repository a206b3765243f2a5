// Sizes, rates and times as a person reads and writes them.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.h"
#include "base/time.h"

namespace p2p {

inline constexpr std::uint64_t kKiB = 1024;
inline constexpr std::uint64_t kMiB = 1024 * kKiB;
inline constexpr std::uint64_t kGiB = 1024 * kMiB;

// Units are read in small and large letters alike, with or without blanks before them.

// "512", "64KiB", "64K", "4m", "1gb": K, M, G, T, P and KiB... are powers of 1024; KB, MB... of
// 1000.
Result<std::uint64_t> parse_size(std::string_view text);
// Bytes a second: "50KB/s", "10mb/s", "10M", "800kbit/s", "1Gbps". They are bits only where "bit"
// or "bps" is written. The "/s" may be left out, the unit may not: a bare number could be bits or
// bytes. "0" needs none.
Result<double> parse_rate(std::string_view text);
// "90", "5m", "24H", "30 days", "1w", "1h30m", at most 1e9 seconds. A bare number is of seconds.
Result<double> parse_seconds(std::string_view text);
// Is there no unit, so that somebody may have meant another?
bool is_bare_number(std::string_view text);
// 1536 -> "1.5 KiB".
std::string format_bytes(std::uint64_t bytes);
// 1.2e8 -> "120 MB/s": rates are decimal, as links are sold.
std::string format_rate(double bytes_per_second);
// "0.8 s", "42 s", "3 min 10 s", "2 h 5 min".
std::string format_duration(Duration duration);

}  // namespace p2p
