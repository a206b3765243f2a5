// ReleaseList: the latest releases of a name, newest last. It is the payload of the name's signed
// record (crypto/signed_record.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/id.h"
#include "base/result.h"
#include "content/link.h"
#include "crypto/keys.h"
#include "crypto/signed_record.h"
#include "release/host_report.h"
#include "release/name_link.h"

namespace p2p {

// Up to this many canaries are named in the record. More are selected by a limit on their rank.
inline constexpr std::size_t kMaxListedCanaries = 32;

// Which hosts get a release first, and how long they must be healthy before the others
// follow. It is part of the signed record, so a rollout needs no coordinator.
struct CanaryStage {
  std::uint16_t permille = 0;  // share of the hosts, drawn anew for each content
  std::string zone;            // if set, the canaries are the hosts of this zone
  std::uint32_t bake_seconds = 300;

  std::vector<std::uint32_t> listed = {};  // HostId::rank() of each canary
  std::uint32_t rank_limit = 0;            // hosts with a lower rank are canaries too
  std::uint32_t canaries = 0, hosts = 0;   // how many were alive at the draw

  // A further canary stage: the hosts below the rank that no earlier stage has.
  struct Wave {
    std::uint32_t rank_limit = 0, hosts = 0;
    bool operator==(const Wave&) const = default;
  };
  std::vector<Wave> waves = {};

  std::uint8_t stages() const { return static_cast<std::uint8_t>(1 + waves.size()); }
  std::uint32_t drawn(std::uint8_t stage) const {
    return stage == 0 ? canaries : waves[stage - 1].hosts;
  }
  std::size_t drawn_before(std::uint8_t stage) const {
    return stage == 0 ? 0 : drawn(stage - 1) + drawn_before(stage - 1);
  }
  // kFleetStage for a host that is no canary.
  std::uint8_t stage_of(const HostId& host, const ContentId& content,
                        const std::string& host_zone) const;

  // No host was alive at the draw, so the first host that finds no canary takes that role.
  bool needs_volunteer() const { return zone.empty() && hosts == 0 && canaries == 1; }
  bool includes(const HostId& host, const ContentId& content, const std::string& host_zone) const;
  // Turns the requested zone, or the share in `permille`, into a selection among the `live` hosts.
  // A share has at least one host, and prefers those that earlier attempts may have broken:
  // those that `previous` lists, the latest canaries, failed hosts, and last flaky ones and
  // newcomers.
  void draw(const std::vector<HostReport>& live, const std::vector<std::uint32_t>& previous);
  // After draw(): adds a wave for each of the rising shares, which include the earlier stages. A
  // share that adds no live host is skipped.
  void draw_waves(const std::vector<HostReport>& live, const ContentId& content,
                  const std::vector<std::uint16_t>& permilles);
  bool operator==(const CanaryStage&) const = default;
};

// The life of a release. Every change of state goes through next_state().
//
//   state \ event   passed     failed   replaced     forced
//   canary          promoted   failed   superseded   promoted
//   superseded      -          failed   -            promoted
//   promoted        -          failed   -            -
//   failed          -          -        -            promoted
//
// A release without a canary stage begins as promoted. The numbers are stored in signed records.
enum class ReleaseState : std::uint8_t {
  kCanary = 0,      // only the canaries may run it
  kPromoted = 1,    // all hosts may run it, and a rollback may go to it
  kFailed = 2,      // no further host installs it
  kSuperseded = 3,  // replaced before its canary stage ended
};

enum class ReleaseEvent {
  kPassed,    // the canaries were healthy for the bake time
  kFailed,    // too many hosts failed, or an operator rolled it back
  kReplaced,  // a later release was published
  kForced,    // an operator promoted it
};

constexpr ReleaseState next_state(ReleaseState state, ReleaseEvent event) {
  switch (event) {
    case ReleaseEvent::kPassed:
      return state == ReleaseState::kCanary ? ReleaseState::kPromoted : state;
    case ReleaseEvent::kFailed:
      return ReleaseState::kFailed;
    case ReleaseEvent::kReplaced:
      return state == ReleaseState::kCanary ? ReleaseState::kSuperseded : state;
    case ReleaseEvent::kForced:
      return ReleaseState::kPromoted;
  }
  return state;
}

// Used in messages and JSON.
constexpr const char* text_of(ReleaseState state) {
  switch (state) {
    case ReleaseState::kCanary:
      return "canary";
    case ReleaseState::kPromoted:
      return "promoted";
    case ReleaseState::kFailed:
      return "failed";
    case ReleaseState::kSuperseded:
      return "superseded";
  }
  return "";
}

inline constexpr std::size_t kMaxNoteBytes = 200;
inline constexpr std::size_t kMaxContentNameBytes = 64;
inline constexpr std::size_t kMaxReleases = 8;

struct Release {
  std::uint64_t number = 0;
  std::int64_t time = 0;  // Unix time
  ContentId content;
  std::optional<Secret> secret = {};  // of the content's link; none under a cluster key
  std::string note = {};              // the publisher's description
  // Lets a host rebuild the manifest from its own copy. Empty if the name is too long.
  std::string content_name = {};
  std::optional<CanaryStage> canary = {};  // set exactly in the state kCanary
  ReleaseState state = ReleaseState::kPromoted;
  // Identifies the command that published it, whatever number it gets. 0 from version 0.1.
  std::uint32_t nonce = 0;
  bool has_copies = false;            // a publisher has requested replicas of the content
  std::uint32_t promotions = 0;       // by an operator; each overrides the failures before it
  std::uint32_t hosts = 0;            // alive when it was published; all if most were silent
  std::uint32_t max_unavailable = 0;  // 0: no limit
  std::uint64_t restores = 0;         // the release that a rollback has published again
  // Most hosts did not run it, or had not been healthy on it, at a later order. So it is no
  // fallback.
  bool is_unproven = false;
  bool has_passed_probation = false;  // set by the order that replaces it

  void apply(ReleaseEvent event);
  ReleaseTag tag() const;
  // Names the release from one promotion to the next.
  ReleaseTag attempt() const { return tag() + promotions; }
  bool has_waves() const { return max_unavailable > 0 || (canary && !canary->waves.empty()); }
  bool is_direct_rollback() const { return restores != 0 && !canary; }
  bool is_same_as(const Release& other) const;
  bool is_good() const { return state == ReleaseState::kPromoted && !is_unproven; }
  Link link(const NameLink& name) const {
    return {content, name.trackers, {}, secret, name.members};
  }
  bool operator==(const Release&) const = default;
};

inline bool is_about(const HostReport& report, const Release& release) {
  return report.number == release.number && report.release == release.tag();
}

struct ReleaseList {
  std::int64_t confirmed_ms = 0;  // when the publisher last signed the list; Unix time
  std::vector<Release> releases;
  // The record with which an operator has last started the history over. None if a version before
  // 0.3 has signed the list.
  std::optional<RecordRank> origin = RecordRank();

  // These return null if there is no such release.
  const Release* newest() const { return releases.empty() ? nullptr : &releases.back(); }
  const Release* find(std::uint64_t number) const;
  const Release* find_same(const Release& release) const;
  const Release* find_content(const ContentId& content) const;  // the newest with it
  // The newest promoted release that is not unproven, optionally among those with another content.
  const Release* last_good(const std::optional<ContentId>& except = std::nullopt) const;
  // The last good release before the newest, or its target. Hosts move only to one of these two.
  const Release* fallback() const;

  // Whether the last order for its content is a rollback that has failed. Takes null.
  bool has_failed_rollback(const Release* listed) const;
  // The release that an operator is advised to roll back to if the newest fails, or null.
  const Release* advised_rollback() const;
  const Release* last_proven() const;  // the newest promoted release that has passed its probation
  // Whether a rollback may need it: the newest, the last two good ones, and the last proven one.
  bool is_needed(const Release& listed) const;

  // Applies the event to the release with this tag, if it is listed.
  void apply(ReleaseTag tag, ReleaseEvent event);
  // Applies the pass and the lost orders that hosts report for the newest release.
  void apply(const StageOutcome& outcome);
  // Gives the newest release the state and the limit that it has after an operator's promotion.
  void force(const Release& promoted);
  // Appends the release with the next number, or to an empty list with its own. Drops the oldest
  // ones that no longer fit and are not needed.
  void add(Release release);

  Bytes encode() const;
  static Result<ReleaseList> decode(ByteView bytes);  // errors: kMalformed
  // Nothing if the secret is wrong, or the payload needs a later version.
  static std::optional<ReleaseList> of(const SignedRecord& record, const Secret& secret);
  // Drops releases, and then notes, until the encoding fits into a record.
  void shrink_to_fit();
  bool operator==(const ReleaseList&) const = default;
};

}  // namespace p2p
