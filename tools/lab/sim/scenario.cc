#include "tools/lab/sim/scenario.h"

#include <algorithm>
#include <cmath>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "base/random.h"
#include "base/units.h"
#include "tools/lab/sim/control_traffic.h"
#include "tools/lab/sim/tuning_flags.h"
#include "tracker/announcer.h"

namespace p2p::sim {
namespace {

// Nothing takes longer, and nothing happens later.
constexpr double kLatestSeconds = 1e6;

Error bad(std::string_view what, const std::string& text, std::string_view example) {
  return Error{ErrorCode::kUsage, absl::StrCat("not ", std::string(what), ": '", text,
                                               "'; write it like ", std::string(example))};
}

// Number and unit of "100us".
std::pair<double, std::string> split_unit(const std::string& text) {
  const std::size_t digits = text.find_first_not_of("0123456789.");
  double value = -1;
  if (digits == 0 || !absl::SimpleAtod(text.substr(0, digits), &value)) return {-1, ""};
  return {value, digits == std::string::npos ? "" : text.substr(digits)};
}

// "0.05" or "5%".
Result<double> parse_share(const std::string& text) {
  const auto [value, unit] = split_unit(text);
  const double share = unit == "%" ? value / 100 : value;
  if ((unit.empty() || unit == "%") && share >= 0 && share <= 1) return share;
  return bad("a share between 0 and 1", text, "0.05 or 5%");
}

Status parse_size_range(const std::string& text, std::uint64_t& smallest, std::uint64_t& largest) {
  const std::size_t colon = text.find(':');
  if (colon == std::string::npos) return bad("two sizes", text, "1MB:1GB");
  P2P_ASSIGN(smallest, parse_size(text.substr(0, colon)));
  P2P_ASSIGN(largest, parse_size(text.substr(colon + 1)));
  if (smallest == 0 || smallest > largest)
    return bad("two ascending sizes above 0", text, "1MB:1GB");
  return {};
}

Result<Period> parse_period(const std::string& text) {
  const std::size_t colon = text.find(':');
  if (colon == std::string::npos) return bad("two moments", text, "20%:80%");
  Period period;
  P2P_ASSIGN(period.from, parse_moment(text.substr(0, colon)));
  P2P_ASSIGN(period.to, parse_moment(text.substr(colon + 1)));
  return period;
}

Status parse_share_and_rate(const std::string& text, double& share, double& rate) {
  const std::size_t colon = text.find(':');
  if (colon == std::string::npos) return bad("a share and a rate", text, "0.1:2.5Mbit/s");
  P2P_ASSIGN(share, parse_share(text.substr(0, colon)));
  P2P_ASSIGN(rate, parse_link_rate(text.substr(colon + 1)));
  return {};
}

std::string rate_text(double rate) { return absl::StrCat(std::llround(rate), "B/s"); }
std::string time_text(Duration time) { return absl::StrCat(time.count() / 1000, "us"); }

// As to_flags() writes them, so that the flags make the same run.
double whole(double rate) { return std::max(1.0, std::round(rate)); }
double six_digits(double value) {
  double written = 0;
  return absl::SimpleAtod(absl::StrCat(value), &written) ? written : value;
}
double short_share(double share) { return std::round(share * 1000) / 1000; }
Duration whole_us(double seconds) { return std::chrono::microseconds(std::llround(seconds * 1e6)); }

// Turns a random scenario into one with several contents.
void draw_contents(Scenario& s, Random& random) {
  const auto size_up_to = [&](std::uint64_t chunks) {
    return 1 + random.below(chunks * kMinChunkBytes);
  };
  s.peers = std::min(s.peers, 30u);
  s.contents = 2 + static_cast<std::uint32_t>(random.below(11));
  s.size_bytes = s.contents * size_up_to(20);
  if (random.chance(0.5)) s.chunk_bytes = 0;
  if (random.chance(0.5)) {
    s.smallest_bytes = size_up_to(2);
    s.largest_bytes = s.smallest_bytes + size_up_to(80);
  }
  if (s.peers > 1 && s.parts == 0 && random.chance(0.3)) make_gather(s);
  const double bound = s.fluid_bound_seconds();
  if (random.chance(0.5)) s.jitter = whole_us(bound * random.unit());
  if (random.chance(0.3)) {
    s.late_bytes = size_up_to(20);
    s.late_after = whole_us(1.5 * bound * random.unit());
  }
}

// Gives a random scenario more peers than a seeder has slots, and what makes them wait.
void draw_crowd(Scenario& s, Random& random) {
  s.peers += 20;
  if (random.chance(0.4)) {
    s.chunk_bytes = kMaxChunkBytes >> random.below(3);
    s.size_bytes = 1 + random.below(std::uint64_t{12} * s.chunk_bytes);
  }
  if (random.chance(0.5)) s.seed_up = whole(5e4 * std::pow(20, random.unit()));
  if (random.chance(0.5)) s.closed = random.chance(0.5) ? 1 : short_share(random.unit());
  if (random.chance(0.3)) s.seeder_connections = 40 + static_cast<std::uint32_t>(random.below(40));
  if (random.chance(0.5)) s.linger.reset();
}

// Gives a random scenario what real fleets have.
void draw_fleet(Scenario& s, Random& random) {
  const auto moment = [&](double from, double to) {
    return Moment{short_share(from + (to - from) * random.unit()), true};
  };
  if (s.slow > 0 && random.chance(0.5)) s.head_start = whole_us(5 * random.unit());
  if (s.contents > 1 && random.chance(0.5))
    s.background = static_cast<std::uint32_t>(random.below(s.contents));
  if (s.gather) return;

  if (s.racks > 1) {
    s.nat = random.chance(0.5);
  } else if (s.direct && random.chance(0.3)) {
    s.second_share = random.chance(0.5) ? 1 : short_share(random.unit());
    s.second_rate = whole(s.up * std::pow(4, 2 * random.unit() - 1));
  }

  const std::uint64_t fault = random.below(4);
  if (fault == 0) {
    s.vanish = short_share(0.5 * random.unit());
    s.vanish_at = moment(0, 1);
  } else if (fault == 1) {
    s.partition = {moment(0, 0.5), moment(0.501, 1.5)};
    s.stall_timeout += whole_us(s.seconds_of(s.partition->to)) + tracker::kLastRetry;
  } else if (fault == 2 && s.tracker && !s.has_tracker_down && s.closed == 0 && !s.nat) {
    s.seeders_leave = moment(0.5, 2);
  }
}

// Most hosts are slow, and nothing else goes wrong; see Scenario::is_calm().
Scenario unequal_fleet(std::uint64_t seed, Random random) {
  Scenario s;
  s.seed = seed;
  s.peers = 10 + static_cast<std::uint32_t>(random.below(80));
  s.chunk_bytes = kMinChunkBytes;
  s.size_bytes = (30 + random.below(300)) * kMinChunkBytes;
  s.up = s.down = whole(static_cast<double>(s.size_bytes) / (1 + 9 * random.unit()));
  s.slow = short_share(0.5 + 0.45 * random.unit());
  s.slow_rate = whole(s.up / (10 + 50 * random.unit()));
  if (random.chance(0.7)) s.head_start = whole_us(30 * random.unit());
  // A small content has no search before its first chunks have arrived.
  if (s.size_bytes <= 128 * kMinChunkBytes)
    s.head_start += whole_us(3 * kMinChunkBytes / s.slow_rate);
  s.direct = random.chance(0.5);
  // Each content gets at least as many chunks as a single one.
  if (s.peers <= 40 && s.size_bytes >= 90 * kMinChunkBytes && random.chance(0.5)) {
    s.contents = 2 + static_cast<std::uint32_t>(random.below(2));
    s.head_start += whole_us(3 * s.contents * kMinChunkBytes / s.slow_rate);
  }
  return s;
}

}  // namespace

Result<double> parse_link_rate(const std::string& text) {
  auto rate = parse_rate(text);
  if (rate && *rate == 0) return bad("a rate", text, "300MB/s or 25Mbit/s");
  return rate;
}

Result<Duration> parse_duration(const std::string& text) {
  const auto [value, unit] = split_unit(text);
  if (value >= 0) {
    for (const auto& [name, seconds] :
         {std::pair{"us", 1e-6}, {"ms", 1e-3}, {"s", 1.0}, {"min", 60.0}, {"h", 3600.0}})
      if (unit == name && value * seconds < kLatestSeconds)
        return Duration(std::llround(value * seconds * 1e9));
  }
  return bad("a time", text, "100us, 1ms, 5s or 2min");
}

Result<Moment> parse_moment(const std::string& text) {
  const auto [value, unit] = split_unit(text);
  if (value >= 0 && unit == "%") return Moment{value / 100, true};
  const auto duration = parse_duration(text);
  if (!duration) return bad("a moment", text, "50% (of the fluid bound) or 3s");
  return Moment{to_seconds(*duration), false};
}

std::string moment_text(const Moment& moment) {
  // All digits: what it prints must lead to the same run.
  return moment.is_share ? absl::StrFormat("%.17g%%", moment.value * 100)
                         : absl::StrFormat("%.17gs", moment.value);
}

Status parse_arrive(const std::string& text, Scenario& scenario) {
  if (text.starts_with("poisson:")) {
    scenario.arrival = Scenario::Arrival::kPoisson;
    if (absl::SimpleAtod(text.substr(8), &scenario.arrive_rate) && scenario.arrive_rate > 0)
      return {};
    return bad("a rate of arrival", text, "poisson:100 (peers a second)");
  }
  scenario.arrival = Scenario::Arrival::kSpread;
  P2P_ASSIGN(scenario.arrive_over, parse_duration(text));
  return {};
}

Status parse_churn(const std::string& text, Scenario& scenario) {
  const std::size_t at = text.find('@');
  P2P_ASSIGN(scenario.churn, parse_share(text.substr(0, at)));
  if (at == std::string::npos) return {};
  const std::size_t plus = text.find('+', at);
  scenario.churn_at_once = true;
  P2P_ASSIGN(scenario.churn_at, parse_moment(text.substr(at + 1, plus - at - 1)));
  if (plus == std::string::npos) return {};
  P2P_ASSIGN(scenario.churn_back, parse_duration(text.substr(plus + 1)));
  return {};
}

Status parse_slow(const std::string& text, Scenario& scenario) {
  return parse_share_and_rate(text, scenario.slow, scenario.slow_rate);
}

Status parse_second_network(const std::string& text, Scenario& scenario) {
  return parse_share_and_rate(text, scenario.second_share, scenario.second_rate);
}

Status parse_vanish(const std::string& text, Scenario& scenario) {
  const std::size_t at = text.find('@');
  if (at == std::string::npos) return bad("a share and a moment", text, "0.3@25%");
  P2P_ASSIGN(scenario.vanish, parse_share(text.substr(0, at)));
  P2P_ASSIGN(scenario.vanish_at, parse_moment(text.substr(at + 1)));
  return {};
}

Status parse_partition(const std::string& text, Scenario& scenario) {
  P2P_ASSIGN(scenario.partition, parse_period(text));
  return {};
}

Status parse_parts(const std::string& text, Scenario& scenario) {
  const std::size_t colon = text.find(':');
  if (colon == std::string::npos) return bad("a share and a part", text, "0.5:0.1");
  P2P_ASSIGN(scenario.parts, parse_share(text.substr(0, colon)));
  P2P_ASSIGN(scenario.part_share, parse_share(text.substr(colon + 1)));
  return {};
}

Status parse_tracker_down(const std::string& text, Scenario& scenario) {
  P2P_ASSIGN(const Period period, parse_period(text));
  scenario.tracker_from = period.from;
  scenario.tracker_to = period.to;
  scenario.has_tracker_down = true;
  return {};
}

Status parse_racks(const std::string& text, Scenario& scenario) {
  const std::size_t colon = text.find(':');
  if (colon == std::string::npos || !absl::SimpleAtoi(text.substr(0, colon), &scenario.racks) ||
      scenario.racks == 0)
    return bad("a number of racks and a rate", text, "4:1GB/s");
  P2P_ASSIGN(scenario.rack_rate, parse_link_rate(text.substr(colon + 1)));
  return {};
}

Status parse_files(const std::string& text, Scenario& scenario) {
  return parse_size_range(text, scenario.smallest_file, scenario.largest_file);
}

Status parse_sizes(const std::string& text, Scenario& scenario) {
  return parse_size_range(text, scenario.smallest_bytes, scenario.largest_bytes);
}

Status parse_late(const std::string& text, Scenario& scenario) {
  const std::size_t at = text.find('@');
  if (at == std::string::npos) return bad("a size and a time", text, "4MiB@3s");
  P2P_ASSIGN(scenario.late_bytes, parse_size(text.substr(0, at)));
  P2P_ASSIGN(scenario.late_after, parse_duration(text.substr(at + 1)));
  if (scenario.late_bytes == 0) return bad("a size above 0 and a time", text, "4MiB@3s");
  return {};
}

Status check(const Scenario& scenario) {
  const auto fail = [](std::string text) { return Error{ErrorCode::kUsage, std::move(text)}; };
  if (scenario.peers == 0 || (scenario.seeders == 0 && !scenario.gather))
    return fail("there must be at least one peer and one seeder");
  if (scenario.peers + scenario.seeders > 1'000'000) return fail("at most 1,000,000 hosts");
  if (scenario.size_bytes == 0) return fail("the size must not be 0");
  if (scenario.chunk_bytes != 0 && !is_valid_chunk_size(scenario.chunk_bytes))
    return fail("the chunk size must be a power of two from 64KiB to 4MiB");
  if (Status status = check_contents(scenario); !status) return status;
  if (!scenario.tracker && !scenario.direct)
    return fail("peers need a tracker or the seeders' addresses");
  if (scenario.has_tracker_down && !scenario.tracker) return fail("there is no tracker to be down");
  if (scenario.has_tracker_down &&
      scenario.seconds_of(scenario.tracker_from) >= scenario.seconds_of(scenario.tracker_to))
    return fail("the tracker must go down before it comes back");
  const auto is_too_late = [&](const Moment& moment) {
    return !(scenario.seconds_of(moment) < kLatestSeconds);
  };
  if ((scenario.has_tracker_down && is_too_late(scenario.tracker_to)) ||
      (scenario.churn_at_once && is_too_late(scenario.churn_at)) ||
      std::any_of(scenario.events.begin(), scenario.events.end(),
                  [&](const ListedEvent& event) { return is_too_late(event.at); }))
    return fail("nothing may happen later than after 1,000,000 s");
  if ((scenario.partition && is_too_late(scenario.partition->to)) ||
      (scenario.seeders_leave && is_too_late(*scenario.seeders_leave)) ||
      is_too_late(scenario.vanish_at))
    return fail("nothing may happen later than after 1,000,000 s");
  if (scenario.partition &&
      scenario.seconds_of(scenario.partition->from) >= scenario.seconds_of(scenario.partition->to))
    return fail("the partition must begin before it ends");
  if (scenario.nat && (scenario.racks < 2 || scenario.gather || scenario.second_rate > 0))
    return fail("--nat needs --racks, and combines with neither --gather nor --second-network");
  return check_events(scenario);
}

bool Scenario::is_calm() const {
  const bool has_faults = churn > 0 || liars > 0 || disk_faults > 0 || vanish > 0 || partition ||
                          seeders_leave || has_tracker_down || !events.empty();
  const bool has_other_limits = racks > 1 || disk > 0 || parts > 0 || late_bytes > 0 ||
                                background > 0 || smallest_bytes > 0 || gather ||
                                seeder_connections != kDefaultSeederConnections;
  return !has_faults && !has_other_limits && seeders == 1 && !origin;
}

std::uint32_t Scenario::slow_peers() const {
  return static_cast<std::uint32_t>(std::lround(slow * peers));
}

std::uint32_t Scenario::second_peers() const {
  return static_cast<std::uint32_t>(std::lround(second_share * peers));
}

std::uint32_t Scenario::part_peers() const {
  return static_cast<std::uint32_t>(std::lround(parts * peers));
}

Bitfield Scenario::wanted_by(std::uint32_t peer, ContentIndex content) const {
  if (peer >= part_peers()) return {};
  const ChunkIndex chunks = layout(content).chunk_count();
  const auto count = static_cast<ChunkIndex>(std::ceil(part_share * chunks));
  const auto first = static_cast<ChunkIndex>(std::llround(part_share * chunks * peer));
  Bitfield wanted(chunks);
  for (ChunkIndex i = 0; i < count; ++i) wanted.set((first + i) % chunks);
  return wanted;
}

double Scenario::seconds_of(const Moment& moment) const {
  return moment.is_share ? moment.value * fluid_bound_seconds() : moment.value;
}

std::string to_flags(const Scenario& s) {
  std::string flags = absl::StrCat("--peers ", s.peers);
  if (s.largest_bytes > 0)
    absl::StrAppend(&flags, " --sizes ", s.smallest_bytes, ":", s.largest_bytes);
  else
    absl::StrAppend(&flags, " --size ", s.size_bytes);
  if (s.chunk_bytes != 0 || s.content_count() == 1)
    absl::StrAppend(&flags, " --chunk ", s.layout(0).chunk_bytes);
  if (s.largest_file > 0)
    absl::StrAppend(&flags, " --files ", s.smallest_file, ":", s.largest_file);
  if (s.contents > 1) absl::StrAppend(&flags, " --contents ", s.contents);
  if (s.gather) absl::StrAppend(&flags, " --gather");
  if (s.late_bytes > 0)
    absl::StrAppend(&flags, " --late ", s.late_bytes, "@", time_text(s.late_after));
  if (s.jitter > Duration::zero()) absl::StrAppend(&flags, " --jitter ", time_text(s.jitter));
  absl::StrAppend(&flags, " --up ", rate_text(s.up), " --down ", rate_text(s.down), " --seeders ",
                  s.seeders, " --seed-up ", rate_text(s.seeder_up()), " --latency ",
                  time_text(s.latency), " --seed ", s.seed);
  if (s.queue > Duration::zero()) absl::StrAppend(&flags, " --queue ", time_text(s.queue));
  if (s.loss > 0) absl::StrAppend(&flags, " --loss ", s.loss);
  if (s.arrival == Scenario::Arrival::kPoisson)
    absl::StrAppend(&flags, " --arrive poisson:", s.arrive_rate);
  else if (s.arrive_over > Duration::zero())
    absl::StrAppend(&flags, " --arrive ", time_text(s.arrive_over));
  if (s.churn > 0) {
    absl::StrAppend(&flags, " --churn ", s.churn);
    if (s.churn_at_once)
      absl::StrAppend(&flags, "@", moment_text(s.churn_at), "+", time_text(s.churn_back));
  }
  if (s.slow > 0) absl::StrAppend(&flags, " --slow ", s.slow, ":", rate_text(s.slow_rate));
  if (s.parts > 0) absl::StrAppend(&flags, " --parts ", s.parts, ":", s.part_share);
  if (s.closed > 0) absl::StrAppend(&flags, " --closed ", s.closed);
  if (s.stall_timeout != kDefaultStallTimeout)
    absl::StrAppend(&flags, " --stall-timeout ", time_text(s.stall_timeout));
  if (s.seeder_connections != kDefaultSeederConnections)
    absl::StrAppend(&flags, " --seeder-connections ", s.seeder_connections);
  if (s.liars > 0) absl::StrAppend(&flags, " --liars ", s.liars);
  if (s.has_tracker_down)
    absl::StrAppend(&flags, " --tracker-down ", moment_text(s.tracker_from), ":",
                    moment_text(s.tracker_to));
  if (!s.events.empty()) absl::StrAppend(&flags, " --events '", events_text(s), "'");
  if (s.racks > 1) absl::StrAppend(&flags, " --racks ", s.racks, ":", rate_text(s.rack_rate));
  if (s.nat) absl::StrAppend(&flags, " --nat");
  if (s.second_rate > 0)
    absl::StrAppend(&flags, " --second-network ", s.second_share, ":", rate_text(s.second_rate));
  if (s.head_start > Duration::zero())
    absl::StrAppend(&flags, " --head-start ", time_text(s.head_start));
  if (s.background > 0) absl::StrAppend(&flags, " --background ", s.background);
  if (s.vanish > 0) absl::StrAppend(&flags, " --vanish ", s.vanish, "@", moment_text(s.vanish_at));
  if (s.partition)
    absl::StrAppend(&flags, " --partition ", moment_text(s.partition->from), ":",
                    moment_text(s.partition->to));
  if (s.seeders_leave) absl::StrAppend(&flags, " --seeders-leave ", moment_text(*s.seeders_leave));
  if (!s.zones) absl::StrAppend(&flags, " --no-zones");
  if (s.linger) absl::StrAppend(&flags, " --linger ", time_text(*s.linger));
  if (s.disk > 0) absl::StrAppend(&flags, " --disk ", rate_text(s.disk));
  if (s.disk_faults > 0) absl::StrAppend(&flags, " --disk-faults ", s.disk_faults);
  if (!s.tracker) absl::StrAppend(&flags, " --no-tracker");
  if (!s.direct && !s.origin) absl::StrAppend(&flags, " --no-direct");
  if (s.origin) absl::StrAppend(&flags, " --origin");
  for (const std::string& changed : changed_tuning(s.tuning))
    absl::StrAppend(&flags, " --set ", changed);
  return flags;
}

void make_origin(Scenario& scenario) {
  scenario.origin = true;
  scenario.gather = false;
  scenario.parts = scenario.closed = 0;
  scenario.partition.reset();  // the origin is always there
  scenario.seeders_leave.reset();
  scenario.smallest_file = scenario.largest_file = 0;  // a blob has chunks of equal size
  scenario.seeders = 1;
  scenario.tracker = true;
  scenario.direct = false;
  scenario.linger = std::max<Duration>(scenario.linger.value_or(Duration{}), std::chrono::hours(1));
}

void make_gather(Scenario& scenario) {
  scenario.gather = true;
  if (scenario.contents == 1) scenario.contents = scenario.peers;
  scenario.seeders = 0;
  scenario.tracker = true;
  scenario.direct = false;
}

Scenario random_scenario(std::uint64_t seed) {
  Random random = Random(seed).fork("scenario");
  const auto between = [&](double low, double high) {  // evenly on a scale of powers
    return low * std::pow(high / low, random.unit());
  };
  if (Random unequal = random.fork("unequal"); unequal.chance(0.05))
    return unequal_fleet(seed, unequal);

  Scenario s;
  s.seed = seed;
  s.peers = static_cast<std::uint32_t>(between(1, 60));
  s.chunk_bytes = kMinChunkBytes << random.below(3);
  s.size_bytes = static_cast<std::uint64_t>(between(1, 200 * s.chunk_bytes));
  s.up = whole(between(1e5, 1e9));
  s.down = random.chance(0.5) ? s.up : whole(between(s.up / 4, s.up * 4));
  s.seeders = 1 + static_cast<std::uint32_t>(random.below(3));
  s.seed_up = random.chance(0.5) ? 0 : whole(between(s.up / 4, s.up * 4));
  s.latency = whole_us(between(2e-5, 0.1));
  if (random.chance(0.3)) s.loss = short_share(random.unit() * 0.1);
  const double bound = s.fluid_bound_seconds();
  if (random.chance(0.2)) {
    s.arrival = Scenario::Arrival::kPoisson;
    s.arrive_rate = six_digits(s.peers / bound);
  } else if (random.chance(0.5)) {
    s.arrive_over = whole_us(bound * random.unit() * 2);
  }
  if (random.chance(0.4)) s.churn = short_share(random.unit() * 0.5);
  if (random.chance(0.3)) {
    s.slow = short_share(random.unit() * 0.3);
    s.slow_rate = whole(s.up / (2 + random.unit() * 10));
  }
  if (random.chance(0.3)) s.liars = short_share(random.unit() * 0.2);
  if (random.chance(0.3)) {
    s.has_tracker_down = true;
    s.tracker_from = {short_share(random.unit() * 0.5), true};
    s.tracker_to = {short_share(0.501 + random.unit()), true};
  }
  if (random.chance(0.2)) {
    s.racks = 2 + static_cast<std::uint32_t>(random.below(3));
    s.rack_rate = whole(s.up * between(0.5, 20));
  }
  s.linger = random.chance(0.5) ? Duration{} : whole_us(bound * random.unit());
  if (random.chance(0.2)) s.disk = whole(s.down * between(0.5, 5));
  if (random.chance(0.2)) s.disk_faults = short_share(random.unit() * 0.2);
  s.direct = random.chance(0.7);
  s.tracker = !s.direct || random.chance(0.7);
  if (!s.tracker) s.has_tracker_down = false;
  if (Random parts = random.fork("parts"); parts.chance(0.3)) {
    s.parts = short_share(parts.unit());
    s.part_share = short_share(0.01 + 0.9 * parts.unit());
  }
  if (Random contents = random.fork("contents"); contents.chance(0.3)) draw_contents(s, contents);
  if (Random files = random.fork("files"); files.chance(0.5)) {
    s.smallest_file = std::uint64_t{1} << files.below(17);
    s.largest_file = std::uint64_t{kMinChunkBytes} << files.below(7);
  }
  if (Random crowd = random.fork("crowd"); s.contents == 1 && crowd.chance(0.4))
    draw_crowd(s, crowd);
  if (Random fleet = random.fork("fleet"); fleet.chance(0.5)) draw_fleet(s, fleet);
  // A host that arrives during the outage knows nobody.
  if (s.has_tracker_down && !s.direct)
    s.stall_timeout += whole_us(s.seconds_of(s.tracker_to)) + tracker::kLastRetry;
  return s;
}

}  // namespace p2p::sim
