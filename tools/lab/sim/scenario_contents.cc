// The sizes of a scenario's contents, and the bandwidth bounds that follow from them.
#include <algorithm>
#include <bit>
#include <cmath>
#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "base/random.h"
#include "content/file_cuts.h"
#include "tools/lab/sim/scenario.h"

namespace p2p::sim {
namespace {

std::uint64_t content_bytes(const Scenario& s, ContentIndex content) {
  if (content == s.contents) return s.late_bytes;
  if (s.largest_bytes == 0)
    return s.size_bytes / s.contents + (content < s.size_bytes % s.contents ? 1 : 0);
  const auto smallest = static_cast<double>(s.smallest_bytes);
  const double ratio = static_cast<double>(s.largest_bytes) / smallest;
  return static_cast<std::uint64_t>(
      std::llround(smallest * std::pow(ratio, content / (s.contents - 1.0))));
}

std::vector<p2p::Entry> draw_files(const Scenario& s, ContentIndex content) {
  Random random = Random(s.seed).fork(absl::StrCat("files ", content));
  const auto smallest = static_cast<double>(s.smallest_file);
  const double ratio = static_cast<double>(s.largest_file) / smallest;

  std::vector<p2p::Entry> files;
  for (std::uint64_t left = content_bytes(s, content); left > 0; left -= files.back().size_bytes) {
    const auto drawn = static_cast<std::uint64_t>(smallest * std::pow(ratio, random.unit()));
    const bool is_last = files.size() + 1 == kMaxEntries;
    files.push_back(
        {.path = absl::StrCat(files.size()), .size_bytes = is_last ? left : std::min(drawn, left)});
  }
  return files;
}

double peer_uplinks(const Scenario& s) {
  return (s.peers - s.slow_peers()) * s.up + s.slow_peers() * s.slow_rate +
         s.second_peers() * s.second_rate;
}

double slowest_downlink(const Scenario& s) {
  const double first = s.slow_peers() > 0 ? std::min(s.down, s.slow_rate) : s.down;
  return first + (s.second_peers() > 0 ? s.second_rate : 0);
}

// A rack without a seeder gets at least one copy through its link.
double rack_bound(const Scenario& s, double size) {
  const std::uint32_t seeded_racks = s.nat ? 1 : s.seeders;
  if (std::min(s.racks, s.peers) <= seeded_racks || s.second_rate > 0) return 0;
  return (s.part_peers() > 0 ? s.part_share : 1) * size / s.rack_rate;
}

// The bound for `size` bytes that start at the seeders.
double seeded_bound(const Scenario& s, double size) {
  const double seeder_ups = s.seeders * (s.seeder_up() + s.second_rate);
  const double part_count = s.part_peers();
  const double copies = s.peers - part_count + part_count * s.part_share;
  const double wanted_by_any = std::min(1.0, copies) * size;
  const double largest_fetch = part_count < s.peers ? size : s.part_share * size;
  return std::max({wanted_by_any / seeder_ups, largest_fetch / slowest_downlink(s),
                   copies * size / (seeder_ups + peer_uplinks(s)), rack_bound(s, size)});
}

// The bound for `size` bytes of which each peer seeds between `least` and `most`. Slow peers are
// drawn later, so every term assumes their most favourable placement.
double gather_bound(const Scenario& s, double size, double least, double most) {
  return std::max({most / s.up, (size - least) / s.down, (size - most) / slowest_downlink(s),
                   (s.peers - 1) * size / peer_uplinks(s)});
}

// The bound if all contents started at once.
double simultaneous_bound(const Scenario& s) {
  const auto size = static_cast<double>(s.total_bytes());
  if (!s.gather) return seeded_bound(s, size);
  std::vector<double> seeded(s.peers);
  for (ContentIndex i = 0; i < s.content_count(); ++i)
    seeded[i % s.peers] += static_cast<double>(content_bytes(s, i));
  const auto [least, most] = std::minmax_element(seeded.begin(), seeded.end());
  return gather_bound(s, size, *least, *most);
}

}  // namespace

Layout Scenario::layout(ContentIndex content) const {
  const std::uint64_t bytes = content_bytes(*this, content);
  Layout made{bytes, chunk_bytes != 0 ? chunk_bytes : pick_chunk_bytes(bytes)};
  if (largest_file > 0) made.cuts = cut_at_files(draw_files(*this, content), made.chunk_bytes);
  return made;
}

std::uint64_t Scenario::total_bytes() const {
  std::uint64_t total = 0;
  for (ContentIndex i = 0; i < content_count(); ++i) total += content_bytes(*this, i);
  return total;
}

double Scenario::content_bound_seconds(ContentIndex content) const {
  const auto size = static_cast<double>(content_bytes(*this, content));
  return gather ? gather_bound(*this, size, 0, size) : seeded_bound(*this, size);
}

double Scenario::fluid_bound_seconds() const {
  const double late = late_bytes > 0 ? to_seconds(late_after) + content_bound_seconds(contents) : 0;
  return std::max(simultaneous_bound(*this), late);
}

double Scenario::chunks_bound_seconds() const {
  const double hops = std::bit_width(std::max(1u, peers / (gather ? contents : seeders))) - 1.0;
  // The best schedule ends with the smallest chunks.
  const std::uint32_t chunk =
      std::min(layout(0).chunk_bytes, layout(content_count() - 1).chunk_bytes);
  return fluid_bound_seconds() + hops * chunk / std::min(up, down);
}

Status check_contents(const Scenario& scenario) {
  const auto fail = [](std::string text) { return Error{ErrorCode::kUsage, std::move(text)}; };
  if (scenario.contents == 0) return fail("--contents must be at least 1");
  const std::uint64_t hosts = std::uint64_t{scenario.peers} + scenario.seeders;
  if (scenario.contents > kMaxSessions || hosts * scenario.content_count() > kMaxSessions)
    return fail(absl::StrCat("hosts times contents must not exceed ", kMaxSessions));
  if (scenario.largest_bytes > 0 && scenario.contents < 2)
    return fail("--sizes needs --contents 2 or more");
  if (scenario.gather && scenario.peers < 2) return fail("--gather needs at least two peers");
  if (scenario.gather && scenario.parts > 0) return fail("--gather does not combine with --parts");
  for (ContentIndex i = 0; i < scenario.content_count(); ++i) {
    const Layout layout = scenario.layout(i);
    if (layout.total_bytes == 0) return fail("--size must give each content at least one byte");
    if (layout.total_bytes > std::uint64_t{kMaxChunks} * layout.chunk_bytes)
      return fail(absl::StrCat("more than ", kMaxChunks, " chunks"));
  }
  return {};
}

}  // namespace p2p::sim
