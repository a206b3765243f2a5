// HostOrders: the signed orders of a name, as they apply to one host. It chooses only the newest
// release or its fallback, and neither if the installed release is newer, unless that has failed on
// this very host. It does no I/O.
#pragma once

#include <optional>
#include <vector>

#include "release/release_list.h"

namespace p2p {

class HostOrders {
 public:
  // `rolls_back`: the host leaves a release that it has rejected.
  HostOrders(HostMemory memory, bool rolls_back)
      : memory_(std::move(memory)), rolls_back_(rolls_back) {}

  // The list must have a release. Returns the releases that an earlier record has marked as failed,
  // and this one has not, as after a restore from a backup.
  std::vector<ReleaseTag> adopt(RecordRank rank, const ReleaseList& releases);
  void apply(const StageOutcome& outcome);
  // It has failed here, and the cause does not lie elsewhere.
  void reject(const Release& release);
  // The release is about to become current. If it does not, set_current() undoes this.
  void on_switch(const Release& release);
  void set_current(const std::optional<ContentId>& content);

  // The release that the host should run. `is_due`: the rollout of the newest has reached it.
  std::optional<Release> choose(bool is_due) const;
  bool is_rollback(const Release& to) const { return to.number < first_allowed().value_or(0); }
  // The history lacks the installed release, and nobody has ordered that.
  bool is_forked() const { return newest() != nullptr && !first_allowed(); }
  bool has_rejected(const Release& release) const;

  RecordRank rank() const { return rank_; }
  const ReleaseList& releases() const { return releases_; }
  const Release* newest() const { return releases_.newest(); }
  const std::optional<ContentId>& current() const { return current_; }
  HostMemory& memory() { return memory_; }
  const HostMemory& memory() const { return memory_; }

 private:
  const Release* find(const Installation& installation) const;
  Installation installation_of(const Release& release) const;
  std::optional<std::uint64_t> first_allowed() const;
  bool avoids(const Release& release) const;
  bool awaits_canaries(const Release& fallback) const;

  HostMemory memory_;
  bool rolls_back_;
  RecordRank rank_;
  ReleaseList releases_;
  std::optional<ContentId> current_;
};

}  // namespace p2p
