#include "tools/p2p/limit_options.h"

#include <array>
#include <cmath>

#include "absl/strings/str_cat.h"
#include "base/units.h"

namespace p2p::cli {
namespace {

struct LimitFlag {
  const char* name;
  std::string LimitOptions::*text;
  std::uint64_t net::BandwidthLimits::*rate;
  const char* help;
};
constexpr std::array<LimitFlag, 4> kLimitFlags = {{
    {"--up-limit", &LimitOptions::up, &net::BandwidthLimits::up,
     "Total upload bandwidth limit, like 10MB/s or 80Mbit/s; 0 for none"},
    {"--down-limit", &LimitOptions::down, &net::BandwidthLimits::down,
     "Total download bandwidth limit"},
    {"--peer-up-limit", &LimitOptions::peer_up, &net::BandwidthLimits::peer_up,
     "Upload bandwidth limit per peer"},
    {"--peer-down-limit", &LimitOptions::peer_down, &net::BandwidthLimits::peer_down,
     "Download bandwidth limit per peer"},
}};

Result<std::uint64_t> parse_limit(const std::string& flag, const std::string& text) {
  if (text.empty()) return std::uint64_t{0};
  const auto rate = parse_rate(text);
  if (!rate) return usage_error(flag, ": ", rate.error().message);
  const auto bytes = static_cast<std::uint64_t>(std::llround(*rate));
  if (bytes >= net::kLeastBytesPerSecond || *rate == 0) return bytes;
  return usage_error(flag, ": ", text, " is below the minimum of ",
                     format_rate(static_cast<double>(net::kLeastBytesPerSecond)),
                     "; use 0 for no limit");
}

}  // namespace

std::vector<std::string> LimitOptions::given_flags() const {
  std::vector<std::string> flags;
  for (const LimitFlag& flag : kLimitFlags)
    if (!(this->*flag.text).empty()) flags.emplace_back(flag.name);
  return flags;
}

void add_limit_options(CommandSpec& command, LimitOptions& options) {
  for (const LimitFlag& flag : kLimitFlags)
    add_flag_option(command, flag.name, options.*flag.text, flag.help)
        ->type_name("RATE")
        ->group(FlagGroup::kLimits);
}

Result<net::BandwidthLimits> parse_limits(const LimitOptions& options) {
  net::BandwidthLimits limits;
  for (const LimitFlag& flag : kLimitFlags)
    P2P_SET(limits.*flag.rate, parse_limit(flag.name, options.*flag.text));
  return limits;
}

std::string limits_text(const net::BandwidthLimits& rates) {
  const auto text = [](std::uint64_t rate) {
    return rate == 0 ? std::string("none") : format_rate(static_cast<double>(rate));
  };
  return absl::StrCat("up ", text(rates.up), ", down ", text(rates.down), "; per peer: up ",
                      text(rates.peer_up), ", down ", text(rates.peer_down));
}

}  // namespace p2p::cli
