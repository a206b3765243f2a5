// Scenario: what a simulated or real cluster does. One description for the simulator's flags, for
// the files in tools/lab/scenarios/ (TOML, the same keys) and for the cluster lab, which reads them
// too.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "content/bitfield.h"
#include "content/layout.h"
#include "peer/swarm_types.h"
#include "peer/tuning.h"

namespace p2p::sim {

using ContentIndex = std::uint32_t;

// Limit on hosts times contents.
inline constexpr std::uint64_t kMaxSessions = 1'000'000;

// As in the product.
inline constexpr Duration kDefaultStallTimeout = std::chrono::seconds(30);
inline constexpr std::uint32_t kDefaultSeederConnections = 10'000;

// A moment of the run: "3s", or "50%" of the fluid bound.
struct Moment {
  double value = 0;  // seconds, or a share of the bound
  bool is_share = false;
};

struct Period {
  Moment from, to;
};

// One of the events that a scenario lists.
struct ListedEvent {
  Moment at;          // from when the first peer may come
  bool kill = false;  // or else restart
  std::string host;   // tracker, or fetcher-1...

  bool is_of_tracker() const { return host == "tracker"; }
};

struct Scenario {
  std::uint32_t peers = 100;                 // without the seeders
  std::uint64_t size_bytes = 1'000'000'000;  // split evenly among the contents
  std::uint32_t chunk_bytes = 0;             // 0: the product's rule
  double up = 125e6;                         // bytes a second, of each peer
  double down = 125e6;
  std::uint32_t seeders = 1;
  double seed_up = 0;                               // 0: as `up`
  Duration latency = std::chrono::milliseconds(1);  // one way, between two hosts
  // What waits before a link that is full: messages and the ends of chunks come so much later
  // there.
  Duration queue{0};
  double loss =
      0;  // share of the messages that must be sent again: late by three latencies or more

  std::uint32_t contents = 1;  // that every peer fetches when it arrives
  // If set, these replace size_bytes: the sizes form a geometric series between them.
  std::uint64_t smallest_bytes = 0, largest_bytes = 0;
  // If set, each content is a folder that is cut at file borders. The logarithms of its files'
  // sizes are spread evenly between these.
  std::uint64_t smallest_file = 0, largest_file = 0;
  // If set, every peer starts to fetch one more content late_after its arrival.
  std::uint64_t late_bytes = 0;
  Duration late_after{};
  Duration jitter{};             // maximum random delay of each fetch
  std::uint32_t background = 0;  // the first so many contents are fetched at background priority
  bool gather = false;           // there are no seeders: the peers seed the contents, round robin

  enum class Arrival { kSpread, kPoisson };
  Arrival arrival = Arrival::kSpread;
  Duration arrive_over{};  // kSpread: evenly over this time; 0: all at once
  double arrive_rate = 0;  // kPoisson: peers a second

  double churn = 0;            // share of the peers that is killed once...
  bool churn_at_once = false;  // ...at churn_at, or else between 25 % and 75 % of the bound
  Moment churn_at;
  Duration churn_back = std::chrono::seconds(2);  // started again with what it had verified

  double slow = 0;  // share of the peers with slow_rate, both ways
  double slow_rate = 0;
  Duration head_start{};  // of the slow peers
  double closed = 0;      // share of the peers that accept no connections
  double liars = 0;       // share of the peers whose chunks are corrupt
  // Share of the peers that want only a part of the content, and how much of it. Their parts follow
  // one another, and begin anew at its end.
  double parts = 0, part_share = 0;
  bool has_tracker_down = false;
  Moment tracker_from, tracker_to;
  std::vector<ListedEvent> events;  // who is restarted while it runs, or is complete, is left alone
  // Share of the peers whose packets are all lost from vanish_at on.
  double vanish = 0;
  Moment vanish_at;
  // Every second peer is cut off from the others, the seeders and the tracker.
  std::optional<Period> partition;
  // Peers may then give up, but only once a chunk that they want is on no host.
  std::optional<Moment> seeders_leave;
  // The seeders and this share of the peers have another address, with links of that rate.
  double second_share = 0, second_rate = 0;
  bool nat = false;  // each rack but the first is a site behind NAT, and has no seeder
  std::uint32_t racks = 1;
  double rack_rate = 0;  // between a rack and the rest, each way
  bool zones = true;     // the hosts of a rack name it as their zone
  // How long a peer stays that has neighbours left who are not complete when it is; by default as
  // long as `p2p fetch` does.
  std::optional<Duration> linger;
  Duration stall_timeout = kDefaultStallTimeout;  // as `--stall-timeout` of a fetch; 0: none
  std::uint32_t seeder_connections = kDefaultSeederConnections;  // the most that each accepts
  double disk = 0;         // bytes a second that a peer verifies and writes; 0: no limit
  double disk_faults = 0;  // share of the peers whose disk loses chunks that it serves
  bool tracker = true;     // the link names a tracker...
  bool direct = true;      // ...and the seeders, as what `p2p seed --tracker` prints does
  // In place of a seeder the content lies at an HTTP origin, which sends at seed_up and knows no
  // peers: they read it from there, as agents do with a blob, and stay.
  bool origin = false;
  std::uint64_t seed = 1;

  // The product's own, for experiments.
  peer::SwarmConfig schedule;
  peer::Tuning tuning;

  // Includes the late content, which has the last index.
  std::uint32_t content_count() const { return contents + (late_bytes > 0 ? 1 : 0); }
  Layout layout(ContentIndex content) const;
  std::uint64_t total_bytes() const;
  // Counted from a peer's arrival, without jitter.
  Duration start_of(ContentIndex content) const {
    return content < contents ? Duration{} : late_after;
  }
  // Hosts are numbered from 0: peers first, then seeders.
  bool seeds(std::uint32_t host, ContentIndex content) const {
    return gather ? host == content % peers : host >= peers;
  }
  double seeder_up() const { return seed_up > 0 ? seed_up : up; }
  // One seeder has one content, and only the hosts' own links can hold it up.
  bool is_calm() const;
  std::uint32_t second_peers() const;
  // Of those that are not slow.
  std::uint32_t slow_peers() const;
  std::uint32_t part_peers() const;
  // What this peer wants, from 0; of size 0 where it wants everything. The first are those of
  // parts.
  Bitfield wanted_by(std::uint32_t peer, ContentIndex content) const;

  // The least time in which fluid could be spread: the slowest of the seeders' uplinks for one
  // copy, a downlink or a rack's link for one, and all uplinks for all copies. Of what somebody
  // wants.
  double fluid_bound_seconds() const;
  // The same where chunks are relayed whole: floor(log2 N) chunk times more (for equal links and
  // one seeder; several start more trees).
  double chunks_bound_seconds() const;
  // The fluid bound of one content if it had the links to itself.
  double content_bound_seconds(ContentIndex content) const;
  double seconds_of(const Moment& moment) const;
  // Which peer, from 0, that is; nothing where it is none.
  std::optional<std::uint32_t> fetcher_of(const ListedEvent& event) const;
};

Result<double> parse_link_rate(const std::string& text);   // "300MB/s", "25Mbit/s"; not 0
Result<Duration> parse_duration(const std::string& text);  // "100us", "1ms", "5s", "2min"
Result<Moment> parse_moment(const std::string& text);
std::string moment_text(const Moment& moment);

// Each sets what a flag of this form says; a message for the person where it does not parse.
Status parse_arrive(const std::string& text, Scenario& scenario);          // "5s", "poisson:100"
Status parse_churn(const std::string& text, Scenario& scenario);           // "0.05", "0.25@50%+2s"
Status parse_slow(const std::string& text, Scenario& scenario);            // "0.1:2.5Mbit/s"
Status parse_parts(const std::string& text, Scenario& scenario);           // "0.5:0.1"
Status parse_tracker_down(const std::string& text, Scenario& scenario);    // "20%:80%"
Status parse_vanish(const std::string& text, Scenario& scenario);          // "0.3@25%"
Status parse_partition(const std::string& text, Scenario& scenario);       // "20%:80%"
Status parse_second_network(const std::string& text, Scenario& scenario);  // "0.5:10MB/s"
Status parse_racks(const std::string& text, Scenario& scenario);           // "4:1GB/s"
Status parse_files(const std::string& text, Scenario& scenario);           // "4KB:3MB"
Status parse_sizes(const std::string& text, Scenario& scenario);           // "1MB:1GB"
Status parse_late(const std::string& text, Scenario& scenario);            // "4MiB@3s"
// A list in TOML, as the lab's: [{ at = "50%", do = "kill", host = "fetcher-7" }].
Status parse_events(const std::string& text, Scenario& scenario);
std::string events_text(const Scenario& scenario);
// Takes the list, for parse_events(), out of the text of a scenario file; nothing where it has
// none.
std::optional<std::string> take_events(std::string& toml);
// Part of check(): are there such hosts?
Status check_events(const Scenario& scenario);
// Part of check(): the number and sizes of the contents.
Status check_contents(const Scenario& scenario);

// What no flag sees alone.
Status check(const Scenario& scenario);

// The flags that make this scenario, for a person to run it again.
std::string to_flags(const Scenario& scenario);

// The same scenario with an origin in place of its seeders.
void make_origin(Scenario& scenario);

// The same scenario without seeders. The peers find each other through the tracker, and seed one
// content each unless the scenario already has several.
void make_gather(Scenario& scenario);

// Small, with faults, all from the seed.
Scenario random_scenario(std::uint64_t seed);

}  // namespace p2p::sim
