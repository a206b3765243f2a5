#include "storage/reuse/older_files.h"

#include <utility>

#include "storage/reuse/file_pairs.h"

namespace p2p {

void OlderFiles::close() {
  const std::lock_guard lock(mutex_);
  is_closed_ = true;
  open_ = nullptr;
  versions_ = std::make_shared<Versions>();
}

bool OlderFiles::is_closed() const {
  const std::lock_guard lock(mutex_);
  return is_closed_;
}

std::shared_ptr<const OlderFiles::Versions> OlderFiles::versions() const {
  std::call_once(opening_, [this] {
    std::unique_lock lock(mutex_);
    const OpenOldSources open = std::exchange(open_, nullptr);
    lock.unlock();

    const std::vector<OldSource> sources = open ? open().value_or({}) : std::vector<OldSource>();
    auto opened = std::make_shared<Versions>();
    for (std::uint32_t i = 0; i < sources.size() && opened->size() < kMaxVersions; ++i)
      if (const OldSource& old = sources[i]; old.listing && !old.is_unfinished)
        opened->push_back({i, old, find_predecessors(*manifest_, *old.listing)});

    lock.lock();
    if (!is_closed_) versions_ = std::move(opened);
  });
  const std::lock_guard lock(mutex_);
  return versions_;
}

std::optional<Bytes> OlderFiles::read(const Version& version,
                                      std::span<const PrefixSpan> spans) const {
  // Small files mostly follow one another, and a read through an agent's socket is a round trip.
  std::vector<ByteRun> runs;
  for (const PrefixSpan& span : spans) {
    if (span.entry >= version.predecessors.size()) return std::nullopt;
    const ByteRun& file = version.predecessors[span.entry];
    const auto run = run_of_span(span, file.bytes);
    if (!run) return std::nullopt;

    if (!runs.empty() && runs.back().end() == file.offset + run->offset)
      runs.back().bytes += run->bytes;
    else
      runs.push_back({file.offset + run->offset, run->bytes});
  }
  if (runs.empty() || bytes_of_runs(runs) > max_bytes_) return std::nullopt;

  Bytes bytes(bytes_of_runs(runs));
  MutableBytes rest = bytes;
  for (const ByteRun& run : runs) {
    if (!read_run(version.old.layout, *version.old.reader, run.offset, rest.first(run.bytes)))
      return std::nullopt;
    rest = rest.subspan(run.bytes);
  }
  return bytes;
}

std::optional<ProvenPrefix> OlderFiles::find(const PrefixOffer& offer, const PrefixKey& key) const {
  const auto opened = versions();
  for (const Version& version : *opened) {
    auto bytes = read(version, offer.spans);
    if (!bytes) continue;
    const Digest digest = chunk_digest(*bytes);
    if (key.peer_tag(PrefixKey::Use::kOffer, offer.chunk, digest) == offer.tag)
      return ProvenPrefix{*std::move(bytes),
                          key.own_tag(PrefixKey::Use::kFrame, offer.chunk, digest)};
  }
  return std::nullopt;
}

}  // namespace p2p
