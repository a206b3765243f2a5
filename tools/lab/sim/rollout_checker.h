// RolloutChecker: the invariants of rollouts (docs/testing.md), checked against what really
// happened in a RolloutWorld. It sees no reports, and shares no decision with the product.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "release/publication.h"
#include "release/rollout.h"
#include "tools/lab/sim/rollout_model.h"

namespace p2p::sim {

// How a content behaves on every host. It is the last byte of the content's id.
enum class Quality : std::uint8_t {
  kGood,
  kFails,        // its command fails
  kDegrades,     // its health check fails after a while
  kKills,        // it takes the host down after a while
  kPanics,       // it takes most hosts down while it starts
  kFlaps,        // once a later stage has it, the first canary fails two of three checks
  kFailsBefore,  // its --before fails, so it never becomes current
};
inline Quality quality_of(const ContentId& id) { return static_cast<Quality>(id.bytes.back()); }

struct HostFacts {
  HostId id;
  std::string zone;
  bool rolls_back = false;
  Time started{};  // or first heard of a release
  Time down_since = kNever;
  // Since when it has been up and connected to all running owners.
  Time steady_since = kNever;
  std::optional<ContentId> current = {}, cloned_with = {};
  std::vector<ContentId> kept = {};
  std::set<ContentId> ever_run = {};
  std::set<ContentId> ever_prepared = {};    // --before was started for these
  std::set<std::uint32_t> volunteered = {};  // nonces
  std::uint32_t running = 0;  // the nonce of the release that it was last told to install
  Time healthy_since = kNever, failed_since = kNever;
  HostMemory memory = {};
  bool is_forked = false, is_broken = false;  // `is_broken`: every release fails on it
  bool was_healthy =
      false;  // its last three checks on `current`, or all if fewer, have once passed

  bool is_up() const { return down_since == kNever; }
};

struct CommandFacts {
  ListChange::Kind kind = ListChange::Kind::kNone;
  std::uint16_t permille = 0;  // as requested
  Time started;
  bool names_target = false;
};

class RolloutChecker {
 public:
  // `hosts` must outlive it, and may grow.
  explicit RolloutChecker(const std::vector<HostFacts>& hosts) : hosts_(hosts) {}

  // `before`: the highest record that the command has seen.
  void on_write(const CommandFacts& command, const ReleaseList& before, const ReleaseList& list,
                Time now);
  void on_success(const CommandFacts& command, const Published& published);
  void on_rolled_out(const Release& release, Time since);
  // Call it before a host's time of health ends.
  void credit_health(std::size_t host, Time now);
  void on_switch(std::size_t host, const Release& release, Time now);
  void on_prune(std::size_t host, const ContentId& content, const ReleaseList& known);
  // Every release that is in none of `reachable` is lost through no fault of a publisher.
  void on_fault(const std::vector<const ReleaseList*>& reachable);
  // Hosts could not fetch, or one went down while it started a release.
  void on_cause_to_fail() { had_cause_to_fail_ = true; }
  // The invariants assume one history.
  void suspend() { is_suspended_ = true; }
  bool is_suspended() const { return is_suspended_; }

  // Why the hosts are not yet as they should be under the final record; empty if they are.
  std::string why_unsettled(const ReleaseList& list) const;
  void check_history(const ReleaseList& list) const;

 private:
  struct Facts {
    Release release;  // as first written
    Time written;
    std::size_t order = 0;
    std::set<std::size_t> canaries = {};  // that were connected at the draw
    std::set<std::size_t> baked = {};
    std::uint64_t published_as = 0;  // the number with which its command has succeeded
    bool was_marked_failed = false;  // perhaps in a record that is lost
    bool is_first = false, is_forced = false, may_be_lost = false;
    Time forced_at = Time::min();
    bool failed_everywhere = false, may_be_failed = false;
  };

  bool is_canary(const Facts& facts, std::size_t host) const;
  bool is_for_all(const Facts& facts) const;
  bool has_broken_judges(const Facts& facts) const;
  Time wave_time(const Facts& facts, std::size_t host) const;
  bool is_known_promoted(const Release& release, Time steady_by) const;
  void on_new_release(const CommandFacts& command, const ReleaseList& list, Time now);
  void check_proof(const Release& replaced, Time by) const;
  void check_share(const CommandFacts& command, const Release& added);
  void check_roll_back(const CommandFacts& command, const ReleaseList& before,
                       const Release& added) const;

  const std::vector<HostFacts>& hosts_;
  std::map<std::uint32_t, Facts> releases_;  // by nonce
  bool had_cause_to_fail_ = false, is_suspended_ = false;
  // The attempts since the last good release.
  std::set<std::uint32_t> ever_promoted_;
  Time series_began_ = Time::min();
  std::set<std::size_t> drawn_;
  std::map<std::size_t, Time> affected_;  // hosts that have switched to one, and when
};

}  // namespace p2p::sim
