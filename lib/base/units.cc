#include "base/units.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <optional>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "base/text.h"

namespace p2p {
namespace {

struct Unit {
  std::string_view name;
  double factor;
};

constexpr double kMinute = 60, kHour = 60 * kMinute, kDay = 24 * kHour;
constexpr std::array<Unit, 25> kTimeUnits = {{{"", 1},
                                              {"ms", 1e-3},
                                              {"s", 1},
                                              {"sec", 1},
                                              {"secs", 1},
                                              {"second", 1},
                                              {"seconds", 1},
                                              {"m", kMinute},
                                              {"min", kMinute},
                                              {"mins", kMinute},
                                              {"minute", kMinute},
                                              {"minutes", kMinute},
                                              {"h", kHour},
                                              {"hr", kHour},
                                              {"hrs", kHour},
                                              {"hour", kHour},
                                              {"hours", kHour},
                                              {"d", kDay},
                                              {"day", kDay},
                                              {"days", kDay},
                                              {"w", 7 * kDay},
                                              {"week", 7 * kDay},
                                              {"weeks", 7 * kDay},
                                              {"year", 365 * kDay},
                                              {"years", 365 * kDay}}};

// Above it a rate is a slip of the keyboard.
constexpr double kMostBytesPerSecond = 1e15;
// Thirty years are for ever, and fit a Duration.
constexpr double kMostSeconds = 1e9;

// Of "64 KiB"; no number where it does not begin with one.
struct Quantity {
  std::optional<double> number;
  std::string_view unit;
};

Quantity split_unit(std::string_view text) {
  text = trimmed(text);
  // TOML writes 1_000_000.
  const std::size_t digits = text.find_first_not_of("0123456789._");
  std::string number(text.substr(0, digits));
  std::erase(number, '_');
  Quantity found;
  if (digits != std::string_view::npos) found.unit = trimmed(text.substr(digits));
  double value = 0;
  if (!number.empty() && absl::SimpleAtod(number, &value)) found.number = value;
  return found;
}

bool take_end(std::string_view& text, std::string_view end) {
  if (!text.ends_with(end)) return false;
  text.remove_suffix(end.size());
  return true;
}

// 1000 or 1024 to the power that a prefix stands for; none where it is no prefix. `alone`: the "i"
// of 1024 may be left out.
std::optional<double> factor_of(std::string_view prefix, bool alone) {
  if (prefix.empty()) return 1;
  const std::size_t power = std::string_view("kmgtp").find(prefix.front());
  const bool binary = prefix.substr(1) == "i";
  if (power == std::string_view::npos || (prefix.size() > 1 && !binary)) return std::nullopt;
  return std::pow(binary || alone ? 1024 : 1000, power + 1);
}

// Bytes in one of this unit, which is in small letters.
std::optional<double> bytes_in(std::string_view unit) {
  if (unit == "byte" || unit == "bytes") return 1;
  const bool alone = !take_end(unit, "b");
  return factor_of(unit, alone);
}

// Bytes a second in one of this unit. What is in bits says "bit" or "bps"; who writes "MBps" with a
// large B means bytes.
std::optional<double> bytes_per_second_in(std::string_view written) {
  std::string in_small_letters = lower_case(written);
  std::erase(in_small_letters, ' ');
  std::string_view unit = in_small_letters;
  const bool per_second = take_end(unit, "/s") || take_end(unit, "/sec");
  if (!per_second && written.ends_with("Bps")) return bytes_in(unit.substr(0, unit.size() - 2));
  if (take_end(unit, "bit") || take_end(unit, "bits") || (!per_second && take_end(unit, "bps"))) {
    const auto factor = factor_of(unit, false);
    return factor ? std::optional(*factor / 8) : std::nullopt;
  }
  return unit.empty() ? std::nullopt : bytes_in(unit);
}

// Three digits that matter: 1.25, 12.5, 125.
std::string three_digits(double value) {
  if (value < 9.995) return absl::StrFormat("%.2f", value);
  if (value < 99.95) return absl::StrFormat("%.1f", value);
  return absl::StrFormat("%.0f", value);
}

}  // namespace

Result<std::uint64_t> parse_size(std::string_view text) {
  const auto [number, name] = split_unit(text);
  const auto unit = bytes_in(lower_case(name));
  if (number && unit) {
    const double bytes = *number * *unit;
    if (bytes < 9.2e18) return static_cast<std::uint64_t>(std::llround(bytes));
  }
  return Error{ErrorCode::kUsage, absl::StrCat("invalid size '", std::string(text),
                                               "'; write it like 65536, 64KiB, 4MiB or 1GB")};
}

Result<double> parse_rate(std::string_view text) {
  const auto [number, name] = split_unit(text);
  const auto unit = number == 0 && name.empty() ? std::optional(1.0) : bytes_per_second_in(name);
  if (number && unit && *number * *unit <= kMostBytesPerSecond) return *number * *unit;
  const bool bare = number && name.empty();
  return Error{
      ErrorCode::kUsage,
      absl::StrCat(bare ? "missing unit in the rate '" : "invalid rate '", std::string(text),
                   "'; write it like 300MB/s (bytes) "
                   "or 25Mbit/s (bits)")};
}

Result<double> parse_seconds(std::string_view text) {
  const auto refusal = [text] {
    return Error{ErrorCode::kUsage, absl::StrCat("invalid duration '", std::string(text),
                                                 "'; write it like 90s, 5min, 12h, 30d or 2w")};
  };
  double seconds = 0;
  std::string_view rest = trimmed(text);
  // 1e3 is a number too.
  if (!absl::SimpleAtod(absl::string_view(rest.data(), rest.size()), &seconds)) {
    if (rest.empty()) return refusal();
    seconds = 0;             // of what it could read
    while (!rest.empty()) {  // "1h 30min"
      const std::size_t end = std::min(
          rest.find_first_of("0123456789.", rest.find_first_not_of("0123456789.")), rest.size());
      const auto [number, name] = split_unit(rest.substr(0, end));
      const std::string unit = lower_case(name);
      const auto found = std::ranges::find(kTimeUnits, unit, &Unit::name);
      if (!number || found == kTimeUnits.end()) return refusal();
      seconds += *number * found->factor;
      rest.remove_prefix(end);
    }
  }
  if (seconds >= 0 && seconds <= kMostSeconds) return seconds;
  return refusal();
}

bool is_bare_number(std::string_view text) {
  double value = 0;
  return absl::SimpleAtod(absl::string_view(text.data(), text.size()), &value);
}

std::string format_bytes(std::uint64_t bytes) {
  if (bytes < kKiB) return absl::StrCat(bytes, " B");
  constexpr std::array<const char*, 5> kNames = {"KiB", "MiB", "GiB", "TiB", "PiB"};
  double value = static_cast<double>(bytes) / 1024;
  std::size_t unit = 0;
  while (value >= 1023.5 && unit + 1 < kNames.size()) value /= 1024, ++unit;
  return absl::StrCat(three_digits(value), " ", kNames[unit]);
}

std::string format_rate(double bytes_per_second) {
  constexpr std::array<const char*, 5> kNames = {"B/s", "kB/s", "MB/s", "GB/s", "TB/s"};
  std::size_t unit = 0;
  while (bytes_per_second >= 999.5 && unit + 1 < kNames.size()) bytes_per_second /= 1000, ++unit;
  if (unit == 0) return absl::StrFormat("%.0f B/s", bytes_per_second);
  return absl::StrCat(three_digits(bytes_per_second), " ", kNames[unit]);
}

std::string format_duration(Duration duration) {
  const double seconds = to_seconds(duration);
  if (seconds < 9.95) return absl::StrFormat("%.1f s", seconds);
  const auto whole = static_cast<std::int64_t>(std::llround(seconds));
  if (whole < 60) return absl::StrCat(whole, " s");
  if (whole < 3600) return absl::StrCat(whole / 60, " min ", whole % 60, " s");
  return absl::StrCat(whole / 3600, " h ", whole % 3600 / 60, " min");
}

}  // namespace p2p
