// HostReport: the state of one follower. The host signs it with its own key and encrypts it with
// the name's secret, so trackers relay it without being able to read it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "crypto/keys.h"
#include "crypto/signature.h"
#include "tracker/follower_state.h"
#include "tracker/messages.h"

namespace p2p {

inline constexpr std::size_t kMaxHostNameBytes = 64;
inline constexpr std::size_t kMaxWhyBytes = 100;
// A report carries as much of this as its other fields leave space for.
inline constexpr std::size_t kMaxOutputBytes = 200;

// Tells releases with the same number apart, which concurrent publishers can produce. 0: none.
using ReleaseTag = std::uint32_t;
using RecordRank = std::pair<std::uint64_t, std::uint64_t>;  // as SignedRecord::rank()

// Canary stages count from 0. A promoted release is in the last stage, that of all hosts.
inline constexpr std::uint8_t kMaxCanaryStages = 16;
inline constexpr std::uint8_t kFleetStage = kMaxCanaryStages;
inline constexpr std::uint8_t kRolloutComplete = kFleetStage + 1;

inline constexpr std::uint8_t kMaxRecoveries = 63;

// How far the rollout of a release has come. It only ever rises, so any two can be merged.
struct StageOutcome {
  ReleaseTag attempt = 0;  // Release::attempt()
  std::uint8_t stage = 0;  // all earlier stages have passed
  // If not 0, the stage has failed until this many of its hosts are healthy. So evidence outlasts
  // the hosts that gave it, and ends only by their recovery.
  std::uint16_t needed = 0;
  std::uint8_t recoveries = 0;  // of this stage; each ends the failure before it
  // Releases that a signed order has marked as failed, though the present record lacks that order.
  std::vector<ReleaseTag> struck = {};

  void merge(const StageOutcome& other);
  // Orders outcomes for an owner, which stores the highest.
  std::uint32_t progress() const;
  bool operator==(const StageOutcome&) const = default;
};

struct HostId {
  SignerId key;
  // Tells clones of one image apart, which share the key. Never 0.
  std::uint32_t machine = 0;

  // Names the host in a list of canaries, and orders hosts for the draw.
  std::uint32_t rank() const { return static_cast<std::uint32_t>(hash()); }
  std::uint64_t hash() const;
  auto operator<=>(const HostId&) const = default;
};

std::uint32_t zone_hash(const std::string& zone);

struct HostReport {
  using State = FollowerState;
  static constexpr std::uint32_t kNoCheck = 0, kCheckFails = UINT32_MAX;

  HostId host;
  std::string name;          // host name
  std::uint64_t number = 0;  // of the newest release that the host knows; 0: none
  State state = State::kFetching;
  std::int64_t since = 0;  // when the state began; Unix time
  std::string why = {};    // reason for kFailed or kWaiting
  std::uint64_t runs = 0;  // the host's current release; 0: none, or no longer listed

  // The follower's run, and a counter within it. A higher value proves that the host is alive.
  std::pair<std::uint64_t, std::uint32_t> sequence = {};
  ReleaseTag release = 0;
  StageOutcome outcome = {};
  // On the current release: the healthy time without interruption, and the age of the passed check
  // that ends it, or kCheckFails unless the last three have passed. Both are on the host's clock.
  std::uint32_t healthy_seconds = 0, checked_ms = kNoCheck;
  std::uint32_t age = 0;   // see HostMemory::age
  std::uint32_t zone = 0;  // zone_hash()
  // The last release for which it was a canary, unless that or a later one is promoted.
  std::uint32_t last_canary = 0;
  std::uint8_t stage = 0;  // in which this host is a canary
  bool is_canary = false;
  bool is_starting = false;      // kFetching: the release is current, and its command or check runs
  bool is_unconfirmed = false;   // kFailed: by its command or check, but perhaps in an outage
  bool has_rejected = false;     // kFailed: by its command or check, while other hosts were healthy
  bool was_healthy = false;      // on the release, at any time
  bool has_stopped = false;      // the follower's last report
  bool is_newcomer = false;      // it was not healthy before; see NewcomerReason
  bool has_just_joined = false;  // it has run no earlier release
  bool is_forked = false;        // the name's history lacks its release
  bool is_failing = false;       // on the earlier release that it runs
  bool is_exempt = false;        // it did not have to switch, or has been flaky since before it did
  bool is_root_only = false;     // only root can read some paths of its current release
  std::string output = {};       // kFailed: the end of the command's or check's output

  bool is_unsteady() const {
    return (was_healthy || state == State::kCurrent) && checked_ms == kCheckFails;
  }

  // The key in `host` is taken from `key`. Texts over their limits are truncated.
  Bytes seal(const Signer& key, const Secret& name_secret) const;
  // Nothing if the report is for another name, was altered, or is not signed by its host.
  static std::optional<HostReport> open(ByteView sealed, const Secret& name_secret);
  // The text that seal() signs.
  Bytes encode() const;
  static std::optional<HostReport> decode(ByteView text);
  bool operator==(const HostReport&) const = default;
};

// How a report was read from an owner. Without a lease it is the owner's stored outcome, and says
// nothing about its host.
using ReportLease = std::optional<tracker::Lease>;

// As text_of(report.state), or "starting" or "stopped".
const char* state_text(const HostReport& report);

inline constexpr std::size_t kMaxHostMemoryBytes = 1024;
inline constexpr std::size_t kMaxRememberedFailures = 16;

// The signed order on which a host has installed a content.
struct Installation {
  ContentId content;
  std::uint64_t number = 0;
  std::uint32_t nonce = 0;
  std::int64_t time = 0;
  RecordRank record = {};
  bool operator==(const Installation&) const = default;
};

// HostMemory: what a follower knows about rollouts that no signed record says. It is kept on disk,
// so the outcome of a canary stage survives the publisher, the canaries and the trackers.
struct HostMemory {
  std::uint32_t machine = 0;  // a clone is no canary because its original is one
  std::uint64_t run = 0;      // rises with each start of the follower
  // The last release for which this host was a canary. The number is 0 again once that release or
  // a later one is promoted.
  std::uint64_t canary_number = 0;
  ReleaseTag canary_tag = 0;
  std::vector<ReleaseTag> rejected = {};  // see HostReport::has_rejected; newest last
  std::string why = {}, output = {};      // of the last such failure

  std::optional<Installation> installed = {}, previous = {};
  // The nonces, or else tags, of releases that have failed, each with its Release::promotions then;
  // newest last.
  std::vector<std::pair<std::uint32_t, std::uint32_t>> failed = {};
  StageOutcome outcome = {};  // of the newest release; `recoveries` and `struck` are not stored
  std::uint8_t canary_stage = 0;
  tracker::Turn::State turn = tracker::Turn::State::kNone;  // never kWaiting
  ReleaseTag turn_attempt = 0;
  bool is_newcomer = false;  // only for storage: a running follower asks HostHealth
  // 1 plus the seconds since it was first healthy on `installed`, up to kProbation; 0: it never
  // was.
  std::uint32_t age = 0;

  Bytes encode() const;
  static std::optional<HostMemory> decode(ByteView bytes);
  bool operator==(const HostMemory&) const = default;
};

}  // namespace p2p
