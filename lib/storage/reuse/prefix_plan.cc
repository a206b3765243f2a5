#include "storage/reuse/prefix_plan.h"

#include <algorithm>
#include <iterator>

#include "content/repeats.h"
#include "os/on_threads.h"

namespace p2p {
namespace {

// Old data counts as compressible if a sample of this size shrinks to three quarters. Weights in
// bfloat16 shrink to four fifths.
constexpr std::uint64_t kCompressedSampleBytes = 4096;

// A file and its predecessor, with the runs that they have in common. Offsets are within the files.
class FileAlignment {
 public:
  FileAlignment(const ByteRun& file, const ByteRun& old, std::uint32_t source,
                const PrefixPlan::Job& job, const Layout& layout)
      : old_bytes_(old.bytes) {
    // Chunks at the start that need no download are usually unchanged.
    const ChunkIndex open = job.present.next_clear(layout.chunk_at(file.offset));
    const std::uint64_t same = std::max(layout.offset_of(open), file.offset) - file.offset;
    anchors_.push_back({0, 0, std::min(same, old.bytes)});

    const auto end_of = [](const ReusePlan::Known& run) { return run.offset + run.bytes; };
    for (auto run = std::ranges::upper_bound(job.known, file.offset, {}, end_of);
         run != job.known.end() && run->offset < file.end(); ++run) {
      const MovedRange part =
          MovedRange{run->offset, run->place.offset, run->bytes}.clipped(file.offset, file.end());
      const bool is_in_old =
          part.earlier_offset >= old.offset && part.earlier_offset + part.bytes <= old.end();
      if (run->place.source == source && is_in_old &&
          part.offset - file.offset >= anchors_.back().end())
        anchors_.push_back(
            {part.offset - file.offset, part.earlier_offset - old.offset, part.bytes});
    }
    anchors_.push_back({file.bytes, old.bytes, 0});
  }

  // Returns the blocks [first, end) of the prefix for missing bytes, which lie between two anchors.
  std::pair<std::uint64_t, std::uint64_t> blocks_for(const ByteRun& missing) const {
    const auto [from, to] = place_of(missing);
    const std::uint64_t blocks = prefix_blocks_of(old_bytes_);
    const auto block_at = [&](double offset) {
      const double within = std::clamp(offset, 0.0, static_cast<double>(old_bytes_));
      return std::min(static_cast<std::uint64_t>(within) / kPrefixBlockBytes, blocks - 1);
    };
    if (to <= from || to <= 0 || from >= static_cast<double>(old_bytes_)) return {};
    return {block_at(from), block_at(to - 1) + 1};
  }

 private:
  std::pair<double, double> place_of(const ByteRun& missing) const {
    const auto next = std::ranges::lower_bound(anchors_.begin() + 1, anchors_.end() - 1,
                                               missing.end(), {}, &MovedRange::offset);
    const MovedRange& last = next[-1];
    const auto left = static_cast<double>(last.end()),
               old_left = static_cast<double>(last.earlier_offset + last.bytes),
               right = static_cast<double>(next->offset),
               old_right = static_cast<double>(next->earlier_offset),
               from = static_cast<double>(missing.offset), to = static_cast<double>(missing.end());
    constexpr double kMargin = kPrefixMarginBytes;

    if (old_right >= old_left && old_right - old_left <= 2 * (right - left) + kMargin) {
      const double scale = (old_right - old_left) / (right - left);
      return {std::max(old_left + (from - left) * scale - kMargin, old_left),
              std::min(old_left + (to - left) * scale + kMargin, old_right)};
    }

    // Data was moved or removed between the two anchors, so only the nearer one tells.
    const double shift = from - left <= right - to ? old_left - left : old_right - right;
    return {from + shift - kMargin, to + shift + kMargin};
  }

  const std::uint64_t old_bytes_;
  std::vector<MovedRange> anchors_;  // ascending, from the file's start to its end
};

struct Draft {
  PrefixPlan::Chunk chunk;
  ByteRuns covered = {};
  std::uint64_t bytes = 0;
};

// Chooses the spans of each chunk. No I/O.
class Drafter {
 public:
  Drafter(const PrefixPlan::Job& job, const OlderFiles::Versions& versions)
      : job_(job), versions_(versions) {}

  std::vector<Draft> run() && {
    ByteRuns taken = runs_of_chunks(layout_, job_.present);
    for (const ReusePlan::Known& run : job_.known) taken.push_back({run.offset, run.bytes});
    const ByteRuns missing = runs_outside(std::move(taken), layout_.total_bytes);

    const std::vector<std::uint64_t> starts = entry_offsets(manifest_);
    for (std::uint32_t entry = 0; entry < manifest_.entries.size(); ++entry) {
      const ByteRun file{starts[entry], manifest_.entries[entry].size_bytes};
      if (const auto runs = runs_touching(missing, file); file.bytes > 0 && !runs.empty())
        add_file(entry, file, runs);
    }
    return std::move(drafts_);
  }

 private:
  void add_file(std::uint32_t entry, const ByteRun& file, std::span<const ByteRun> missing) {
    const auto version = std::ranges::find_if(versions_, [entry](const auto& each) {
      return prefix_blocks_of(each.predecessors[entry].bytes) > 0;
    });
    if (version == versions_.end()) return;
    const auto number = static_cast<std::size_t>(version - versions_.begin());
    const ByteRun& old = version->predecessors[entry];
    const FileAlignment alignment(file, old, version->source, job_, layout_);

    for (const ByteRun& run : missing) {
      const std::uint64_t end = std::min(run.end(), file.end());
      for (std::uint64_t at = std::max(run.offset, file.offset), bytes = 0; at < end; at += bytes) {
        bytes = std::min(end - at, layout_.left_in_chunk(at));
        const auto [first, last] = alignment.blocks_for({at - file.offset, bytes});
        const PrefixSpan span{entry, static_cast<std::uint32_t>(first),
                              static_cast<std::uint32_t>(last - first)};
        if (span.blocks > 0) add_span({at, bytes}, number, span, old.bytes);
      }
    }
  }

  void add_span(const ByteRun& covered, std::size_t version, PrefixSpan span,
                std::uint64_t old_bytes) {
    if (spans_ == kMaxPrefixSpans) return;
    const ChunkIndex chunk = layout_.chunk_at(covered.offset);
    if (drafts_.empty() || drafts_.back().chunk.chunk != chunk)
      drafts_.push_back({{chunk, version}});
    Draft& draft = drafts_.back();
    if (draft.chunk.version != version) return;

    std::vector<PrefixSpan>& spans = draft.chunk.spans;
    const bool continues = !spans.empty() && spans.back().entry == span.entry &&
                           span.first_block >= spans.back().first_block &&
                           span.first_block <= spans.back().first_block + spans.back().blocks;
    std::uint64_t bytes = draft.bytes;
    if (continues) {
      const PrefixSpan& last = spans.back();
      bytes -= run_of_span(last, old_bytes)->bytes;
      span = {span.entry, last.first_block,
              std::max(last.blocks, span.first_block + span.blocks - last.first_block)};
    }
    bytes += run_of_span(span, old_bytes)->bytes;
    if (bytes > max_prefix_bytes(layout_)) return;

    (continues ? spans.back() : spans.emplace_back()) = span;
    spans_ += continues ? 0 : 1;
    draft.bytes = bytes;
    draft.covered.push_back(covered);
  }

  const PrefixPlan::Job& job_;
  const OlderFiles::Versions& versions_;
  const Manifest& manifest_ = job_.older->manifest();
  const Layout layout_ = manifest_.layout();
  std::vector<Draft> drafts_;
  std::size_t spans_ = 0;
};

ByteRun old_run_of(const OlderFiles::Version& version, const PrefixSpan& span) {
  const ByteRun& file = version.predecessors[span.entry];
  const ByteRun run = *run_of_span(span, file.bytes);
  return {file.offset + run.offset, run.bytes};
}

bool is_compressible(const PrefixPlan::Job& job, const OlderFiles::Version& version,
                     const std::vector<PrefixSpan>& spans) {
  const ByteRun run = old_run_of(version, std::ranges::max(spans, {}, &PrefixSpan::blocks));
  Bytes sample(std::min(run.bytes, kCompressedSampleBytes));
  const std::size_t plain = sample.size();
  return read_run(version.old.layout, *version.old.reader, run.offset + (run.bytes - plain) / 2,
                  sample) &&
         4 * job.compressed_size(std::move(sample)) <= 3 * plain;
}

}  // namespace

PrefixPlan::PrefixPlan(const Job& job) : older_(job.older) {
  const auto versions = older_->versions();
  if (versions->empty()) return;

  std::vector<Draft> drafts = Drafter(job, *versions).run();
  for_each_index(job.hashing.threads, drafts.size(), [&](std::size_t i) {
    Chunk& chunk = drafts[i].chunk;
    const OlderFiles::Version& version = (*versions)[chunk.version];
    if (!chunk.spans.empty() && is_compressible(job, version, chunk.spans))
      if (const auto bytes = older_->read(version, chunk.spans))
        chunk.digest = chunk_digest(*bytes);
    return !job.hashing.stop.stop_requested();
  });

  for (Draft& draft : drafts) {
    if (draft.chunk.digest == Digest()) continue;
    chunks_.push_back(std::move(draft.chunk));
    std::ranges::copy(draft.covered, std::back_inserter(covered_));
  }
  is_stored_ = std::vector<std::atomic<bool>>(chunks_.size());
}

const PrefixPlan::Chunk* PrefixPlan::find(ChunkIndex chunk) const {
  const auto found = std::ranges::lower_bound(chunks_, chunk, {}, &Chunk::chunk);
  return found != chunks_.end() && found->chunk == chunk ? &*found : nullptr;
}

std::vector<PrefixOffer> PrefixPlan::sample(std::size_t most_chunks, std::size_t most_spans,
                                            const PrefixKey& key) const {
  std::vector<PrefixOffer> offers;
  const std::size_t count = std::min(most_chunks, chunks_.size());
  for (std::size_t i = 0; i < count; ++i) {
    const Chunk& chunk = chunks_[(2 * i + 1) * chunks_.size() / (2 * count)];
    if (chunk.spans.size() > most_spans) continue;
    most_spans -= chunk.spans.size();
    offers.push_back(offer(chunk, key));
  }
  return offers;
}

ByteRuns PrefixPlan::used_of(std::uint32_t source) const {
  const auto versions = older_->versions();
  const auto version = std::ranges::find(*versions, source, &OlderFiles::Version::source);
  if (version == versions->end()) return {};

  std::vector<ByteRun> used;
  for (const Chunk& chunk : chunks_)
    if (&(*versions)[chunk.version] == &*version)
      for (const PrefixSpan& span : chunk.spans) used.push_back(old_run_of(*version, span));
  const std::uint64_t total = version->old.layout.total_bytes;
  return runs_outside(runs_outside(std::move(used), total), total);
}

std::optional<Bytes> PrefixPlan::load(ChunkIndex chunk) const {
  const Chunk* const planned = find(chunk);
  const auto versions = older_->versions();
  if (planned == nullptr || planned->version >= versions->size()) return std::nullopt;

  // The sender has proved to know only the offered bytes, and must not get at others.
  auto bytes = older_->read((*versions)[planned->version], planned->spans);
  return bytes && chunk_digest(*bytes) == planned->digest ? std::move(bytes) : std::nullopt;
}

void PrefixPlan::set_stored(ChunkIndex chunk) const {
  if (const Chunk* const planned = find(chunk)) is_stored_[index_of(*planned)] = true;
}

}  // namespace p2p
