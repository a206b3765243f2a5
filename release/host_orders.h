// HostOrders: the signed orders of a name, as they apply to one host. It chooses only a release
// that is newer than the installed one, unless that has failed on this very host. It does no I/O.
#pragma once

#include <optional>
#include <vector>

#include "release/release_list.h"

namespace p2p {

class HostOrders {
 public:
  // `rolls_back`: the host leaves a release whose command or check has failed here.
  HostOrders(HostMemory memory, bool rolls_back)
      : memory_(std::move(memory)), rolls_back_(rolls_back) {}

  // The list must have a release. Outcomes that this host knows override those of a stale list.
  void adopt(RecordRank rank, const ReleaseList& releases);
  void on_passed(ReleaseTag release);
  void on_failed(const Release& release);
  // Its command or check has failed here.
  void reject(const Release& release);
  // The release is about to become current. If it does not, set_current() undoes this.
  void on_switch(const Release& release);
  void set_current(const std::optional<ContentId>& content);

  // The rollout of the newest release, as it concerns this host.
  enum class Newest { kNotDue, kDue, kHalted };
  // The release that the host should run.
  std::optional<Release> choose(Newest rollout) const;
  // Where the host would roll back to.
  std::optional<Release> fallback(const Release& from) const;
  bool has_rolled_back() const;  // to the installed release
  bool is_rollback(const Release& to) const;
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
  Release release_of(const Installation& installation) const;
  Installation installation_of(const Release& release) const;
  void identify_current();
  std::optional<std::uint64_t> first_allowed() const;
  bool has_failed(const Release& release) const;

  HostMemory memory_;
  bool rolls_back_;
  RecordRank rank_;
  ReleaseList releases_;
  std::optional<ContentId> current_;
};

}  // namespace p2p
