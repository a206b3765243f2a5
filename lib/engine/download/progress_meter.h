// ProgressMeter: counts where the bytes of a download come from, and how fast.
#pragma once

#include "content/bitfield.h"
#include "engine/download/rate_history.h"
#include "engine/fetch_progress.h"
#include "node/swarm/swarm_session.h"
#include "storage/download/store.h"
#include "storage/reuse/shared_files.h"

namespace p2p::engine {

class ProgressMeter {
 public:
  explicit ProgressMeter(Time now) : started_(now), transfer_started_(now), rates_(now) {}

  void on_manifest(const Manifest& manifest);
  // `wanted` has size 0 if all chunks are.
  void on_open(const DownloadStore& store, const Bitfield& wanted, const SharedFiles* shared);
  // `older_bytes` were copied from older versions.
  void on_transfer(std::uint64_t older_bytes, Time now);
  void on_received(std::uint64_t total_bytes, Time now) { rates_.on_total(total_bytes, now); }
  void on_commit(const DownloadStore& store) { fixed_.updated = store.updated(); }

  const Layout& layout() const { return layout_; }
  double rate() const { return rates_.now(); }
  // Bytes that an earlier run has stored, wanted or not.
  std::uint64_t resumed_bytes() const { return fixed_.bytes_reused + unwanted_bytes_; }
  FetchProgress progress(const node::SwarmSession& session, Time now) const;

 private:
  const Time started_;
  Time transfer_started_;
  RateHistory rates_;
  Layout layout_;
  std::size_t entries_ = 0;
  FetchProgress fixed_;  // the fields that do not change during the transfer
  std::uint64_t unwanted_bytes_ = 0;
};

}  // namespace p2p::engine
