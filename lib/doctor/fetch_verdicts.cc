#include "doctor/fetch_verdicts.h"

#include <algorithm>
#include <vector>

#include "absl/strings/str_cat.h"
#include "base/limits.h"
#include "base/units.h"

namespace p2p::doctor {
namespace {

// A neighbour that is ahead by no more than this, and what arrived meanwhile, passes its data on as
// fast as it gets it.
constexpr double kCaughtUpChunks = 4;

// A neighbour that gains this many times as much as this host has a faster link.
constexpr double kFasterPeer = 3;

constexpr const char* kReloadAgent =
    " in the agent's configuration, and reload it by SIGHUP or `systemctl reload p2p-agent`";

// The payload that one peer, or the origin, delivered during the measurement.
struct Delivery {
  std::string from;
  double bytes = 0;
};

// The largest first.
std::vector<Delivery> deliveries_of_peers(const FetchFacts& facts) {
  std::vector<Delivery> all;
  for (const node::PeerSample& peer : facts.last.peers) {
    const auto before =
        std::ranges::find(facts.first.peers, peer.connection, &node::PeerSample::connection);
    const std::uint64_t bytes =
        peer.bytes - (before == facts.first.peers.end() ? 0 : before->bytes);
    if (bytes > 0) all.push_back({peer.address, static_cast<double>(bytes)});
  }
  std::ranges::sort(all, std::greater(), &Delivery::bytes);
  return all;
}

// A restarted download counts from zero again.
double growth(std::uint64_t first, std::uint64_t last) {
  return static_cast<double>(last >= first ? last - first : last);
}

bool is_at_limit(double bytes, std::uint64_t limit, const HostTraffic& traffic) {
  return limit > 0 && bytes >= kAtLimit * static_cast<double>(limit) * traffic.seconds;
}

// Payload is counted in whole frames, and may be compressed, so the wire must confirm it.
bool is_at_peer_limit(const std::vector<Delivery>& deliveries, const HostTraffic& traffic) {
  const std::uint64_t limit = traffic.limits.peer_down;
  if (!is_at_limit(static_cast<double>(traffic.down_bytes), limit, traffic)) return false;
  double limited = 0, free = 0;
  for (const Delivery& each : deliveries)
    (is_at_limit(each.bytes + kMaxDataPayloadBytes, limit, traffic) ? limited : free) += each.bytes;
  return limited >= free;
}

bool is_caught_up(const engine::FetchSample& sample, double received) {
  const auto total = static_cast<double>(sample.bytes_total);
  const double reach =
      static_cast<double>(sample.bytes_verified) + received + kCaughtUpChunks * sample.chunk_bytes;
  return !sample.peers.empty() && std::ranges::all_of(sample.peers, [&](const auto& peer) {
    return peer.share < 1 && peer.share * total <= reach;
  });
}

// The most bytes that a peer has gained which was fetching too; nothing without such a peer.
std::optional<double> best_gain_of_peers(const FetchFacts& facts) {
  std::optional<double> best;
  for (const node::PeerSample& before : facts.first.peers) {
    const auto after =
        std::ranges::find(facts.last.peers, before.connection, &node::PeerSample::connection);
    if (before.share < 1 && after != facts.last.peers.end())
      best = std::max(best.value_or(0),
                      (after->share - before.share) * static_cast<double>(facts.last.bytes_total));
  }
  return best;
}

// No other fetcher has much that this host lacks, so all wait for the complete peers.
bool waits_for_source(engine::FetchSample sample, double received) {
  std::erase_if(sample.peers, [](const auto& peer) { return peer.share == 1; });
  return is_caught_up(sample, received);
}

std::string limit_text(const char* flag, std::uint64_t limit) {
  return absl::StrCat(flag, " of ", format_rate(static_cast<double>(limit)));
}

std::string names_of_peers(const engine::FetchSample& sample) {
  const auto best = std::ranges::max_element(sample.peers, {}, &node::PeerSample::share);
  if (sample.peers.size() == 1) return "its peer " + best->address;
  return absl::StrCat("its ", sample.peers.size(), " peers, such as ", best->address);
}

}  // namespace

bool is_starved(const FetchFacts& facts) {
  const auto waits = [](const engine::FetchSample& sample) {
    const bool expects_data = !sample.is_local_work && !sample.is_queued && !sample.awaits_reads;
    const bool is_connected = sample.reads_origin || !sample.peers.empty();
    return sample.has_source && expects_data && is_connected;
  };
  return waits(facts.first) && waits(facts.last) &&
         facts.first.peer_bytes == facts.last.peer_bytes &&
         facts.first.origin_bytes == facts.last.origin_bytes;
}

Finding judge_fetch(const FetchFacts& facts, const HostTraffic& traffic) {
  const engine::FetchSample& now = facts.last;
  const double from_peers = growth(facts.first.peer_bytes, now.peer_bytes);
  const double from_origin = growth(facts.first.origin_bytes, now.origin_bytes);
  const double received = from_peers + from_origin;
  std::string head = facts.name;
  if (now.bytes_total > 0)
    absl::StrAppend(&head, ", ", now.bytes_verified * 100 / now.bytes_total, " % of ",
                    format_bytes(now.bytes_total), " at ", format_rate(received / traffic.seconds));
  const auto finding = [&](Level level, const char* cause, const std::string& what,
                           const std::string& advice = "") {
    return Finding{"fetch", level, cause, facts.name, absl::StrCat(head, ": ", what), advice};
  };
  const auto bottleneck = [&](const char* cause, const std::string& what,
                              const std::string& advice) {
    return finding(Level::kInfo, cause, "the bottleneck is " + what, advice);
  };
  const char* const disk_advice =
      "look for other users of the disk by `iostat -x`, or move the agent's --store to a faster "
      "one";

  if (now.is_local_work && (facts.first.is_local_work || received == 0))
    return bottleneck("disk", "the disk: data is being hashed, copied or synced", disk_advice);
  const bool is_of_origin = from_origin > from_peers || (now.reads_origin && received == 0);
  const bool is_disk_busy = facts.write_share >= (is_of_origin ? kDiskBusyWithOrigin : kDiskBusy);
  if (now.awaits_reads && received == 0)
    return finding(Level::kInfo, "idle", "it is fetched on demand, and nothing is being read");
  if (!now.has_source && received == 0 && !is_disk_busy) {
    if (!now.origin_failure.empty())
      return finding(Level::kProblem, "origin_failed",
                     "no peer has what is missing, and the origin fails: " + now.origin_failure,
                     "run `p2p doctor URL` to check the origin");
    if (!now.unreadable_peer.empty())
      return finding(Level::kProblem, "cannot_serve",
                     absl::StrCat("stalled, since ", now.unreadable_peer, " cannot read its files"),
                     kCannotServeAdvice);
    return finding(Level::kProblem, "no_peers",
                   absl::StrCat("stalled, since no peer sends what is missing",
                                now.search.empty() ? "" : " (" + now.search + ")"),
                   "start a seeder; `p2p doctor LINK` shows who has the content");
  }
  if (is_at_limit(static_cast<double>(traffic.down_bytes), traffic.limits.down, traffic))
    return bottleneck("down_limit",
                      "this host's " + limit_text("--down-limit", traffic.limits.down),
                      absl::StrCat("raise down-limit", kReloadAgent));
  const auto sources =
      static_cast<double>(is_of_origin ? 1 : std::max<std::size_t>(now.peers.size(), 1));
  for (const auto& [cause, flag, limit, bytes] :
       {std::tuple("down_limit", "--down-limit", now.limits.down, received),
        std::tuple("peer_down_limit", "--peer-down-limit", now.limits.peer_down,
                   received / sources)})
    if (is_at_limit(bytes, limit, traffic))
      return bottleneck(cause, "a request's " + limit_text(flag, limit),
                        "the highest download limit of a content's requests applies: repeat the "
                        "fetch with a higher limit, or with none");
  if (is_disk_busy)
    return bottleneck("disk",
                      absl::StrCat("the disk: writes are in progress ",
                                   static_cast<int>(facts.write_share * 100), " % of the time"),
                      disk_advice);
  if (now.is_queued)
    return bottleneck("queue", "this host's link: other fetches go first",
                      "wait for them; a fetch without --detach has priority over background work");
  const std::vector<Delivery> peers = deliveries_of_peers(facts);
  if (is_at_peer_limit(is_of_origin ? std::vector<Delivery>{{"", from_origin}} : peers, traffic))
    return bottleneck("peer_down_limit",
                      "this host's " + limit_text("--peer-down-limit", traffic.limits.peer_down),
                      absl::StrCat("raise peer-down-limit", kReloadAgent));
  const bool is_stalled = is_starved(facts) && traffic.seconds >= kStalledSeconds;
  const std::string silence =
      absl::StrCat("stalled: nothing came in ", static_cast<int>(traffic.seconds), " s from ");
  if (is_of_origin && is_stalled)
    return finding(Level::kWarning, "stalled", silence + "the origin",
                   "compare with curl from this host; the origin may hang, or the path may drop "
                   "large packets (MTU)");
  if (is_of_origin)
    return bottleneck(
        "origin",
        received > 0 ? "the origin, or the path to it" : "the origin, which sends nothing",
        "compare with curl from this host; a higher --origin-connections of the agent helps only "
        "if the origin supports range requests and limits each connection");
  if (is_caught_up(now, received)) {
    if (now.is_blob)
      return bottleneck("origin",
                        "the origin, which another host reads: no peer has more than this host",
                        "`p2p doctor` on that host shows what limits it");
    return bottleneck("peers", "upstream of its peers, which have no more than this host",
                      "run `p2p doctor` on the seeder, whose uplink or --up-limit sets the pace");
  }
  if (is_stalled && !now.peers.empty())
    return finding(Level::kWarning, "stalled", silence + names_of_peers(now),
                   "run `p2p doctor` there: its process or disk may hang, or it may be busy with "
                   "other hosts; otherwise check whether the path "
                   "drops large packets (MTU)");
  const char* const peer_advice =
      "run `p2p doctor` on a peer to see whether its --up-limit holds it back; otherwise its disk "
      "or the network is the limit, and more seeders may help";
  if (peers.empty())
    return bottleneck(
        "peers", absl::StrCat("its peers: ", now.peers.size(), " connected, and none sends data"),
        now.peer_bytes == 0 ? kMtuAdvice : peer_advice);
  const std::optional<double> gain = best_gain_of_peers(facts);
  const bool has_faster_peer = gain >= kFasterPeer * received + kCaughtUpChunks * now.chunk_bytes;
  if (has_faster_peer || now.source_has_room)
    return bottleneck("link",
                      absl::StrCat("this host's link, or the path to it: ",
                                   has_faster_peer ? "another host fetches at " +
                                                         format_rate(*gain / traffic.seconds)
                                                   : "the source's uplink has room"),
                      "check this host's line and its other traffic; more seeders would not help");
  if (waits_for_source(now, received))
    return bottleneck("peers", "the source: the other hosts have no more than this one",
                      "run `p2p doctor` on the seeder, whose uplink or --up-limit sets the pace");
  return bottleneck("peers",
                    absl::StrCat("its peers, or the network: ", peers.size(), " of ",
                                 now.peers.size(), " sending, the fastest is ", peers.front().from,
                                 " at ", format_rate(peers.front().bytes / traffic.seconds)),
                    peer_advice);
}

Findings judge_uploads(const HostTraffic& traffic) {
  const auto sent = static_cast<double>(traffic.up_bytes);
  const std::string head = "this host sends " + format_rate(sent / traffic.seconds);
  if (is_at_limit(sent, traffic.limits.up, traffic))
    return {{"upload", Level::kInfo, "up_limit", "",
             absl::StrCat(head, ", held back by its ", limit_text("--up-limit", traffic.limits.up)),
             absl::StrCat("if other hosts fetch too slowly, raise up-limit", kReloadAgent)}};
  if (is_at_limit(sent, traffic.limits.peer_up, traffic))
    return {{"upload", Level::kInfo, "peer_up_limit", "",
             absl::StrCat(head, ", and each peer gets at most its ",
                          limit_text("--peer-up-limit", traffic.limits.peer_up)),
             absl::StrCat("if other hosts fetch too slowly, raise peer-up-limit", kReloadAgent)}};
  if (traffic.sent_chunk_bytes == 0 && !traffic.is_needed_by_peers) return {};
  const std::string rate =
      format_rate(static_cast<double>(traffic.sent_chunk_bytes) / traffic.seconds);
  return {{"upload", Level::kInfo, "no_limit", "",
           absl::StrCat(traffic.sent_chunk_bytes > 0
                            ? "this host sends about " + rate
                            : "peers need data of this host, but it sent no whole chunk just now",
                        "; no rate limit holds it back")}};
}

}  // namespace p2p::doctor
