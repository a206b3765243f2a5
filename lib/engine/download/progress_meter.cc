#include "engine/download/progress_meter.h"

#include <algorithm>

namespace p2p::engine {

void ProgressMeter::on_manifest(const Manifest& manifest) {
  layout_ = manifest.layout();
  entries_ = manifest.entries.size();
  fixed_.name = manifest.name;
  fixed_.is_folder = manifest.root == Manifest::Root::kFolder;
  fixed_.bytes_total = layout_.total_bytes;
}

void ProgressMeter::on_open(const DownloadStore& store, const Bitfield& wanted,
                            const SharedFiles* shared) {
  if (wanted.size() > 0) fixed_.bytes_total = bytes_of_chunks(layout_, wanted);
  if (const Part* const part = store.part()) fixed_.part = {part->entries, entries_, part->bytes};
  const Bitfield& have = store.resumed();
  for (ChunkIndex i = have.next_set(0); i < have.size(); i = have.next_set(i + 1))
    (wanted.size() > 0 && !wanted.test(i)                 ? unwanted_bytes_
     : store.zeros().test(i)                              ? fixed_.bytes_zero
     : shared != nullptr && shared->hashes[i] != Digest() ? fixed_.bytes_older
                                                          : fixed_.bytes_reused) +=
        layout_.length_of(i);
}

void ProgressMeter::on_transfer(std::uint64_t older_bytes, Time now) {
  fixed_.bytes_older += older_bytes;
  transfer_started_ = now;
}

FetchProgress ProgressMeter::progress(const node::SwarmSession& session, Time now) const {
  FetchProgress progress = fixed_;
  progress.bytes_older += session.known_bytes();
  progress.bytes_reused += progress.bytes_zero + progress.bytes_older;
  progress.bytes_repeated = session.repeated_bytes();
  progress.bytes_fetched = session.core().received_bytes();
  progress.bytes_wire = session.wire_bytes();
  if (session.core().running())
    progress.bytes_verified =
        bytes_of_chunks(layout_, session.core().swarm().have()) - unwanted_bytes_;
  if (session.core().running()) progress.bytes_in_flight = session.core().swarm().bytes_in_flight();
  progress.rate = rates_.now();
  progress.peers = session.core().neighbours();
  progress.peers_met = session.core().peers_met();
  progress.elapsed = now - started_;
  if (session.core().running() && progress.bytes_fetched > 0)
    progress.courtesy =
        peer::courtesy_after(now - transfer_started_,
                             static_cast<double>(progress.bytes_fetched) / layout_.usual_length());
  if (const double seconds = to_seconds(now - transfer_started_); rates_.best() > 0 && seconds > 0)
    progress.share_of_limit =
        std::min(1.0, static_cast<double>(progress.bytes_fetched) / seconds / rates_.best());
  return progress;
}

}  // namespace p2p::engine
