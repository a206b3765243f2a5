#include "storage/reuse/planner.h"

#include <algorithm>
#include <deque>
#include <map>
#include <mutex>

#include "content/zeros.h"
#include "crypto/digest.h"
#include "os/on_threads.h"
#include "storage/reuse/file_pairs.h"

namespace p2p {
namespace {

// A thread takes this many chunks in a row.
constexpr ChunkIndex kPairedRunChunks = 64;
// After this many mismatches in a row, a file is probably rewritten or shifted. Only samples of it
// are then read, and the search finds what they miss.
constexpr unsigned kMismatchesBeforeSampling = 4, kSampledChunks = 8;
// A wrong fragment costs its chunk twice. So a file's fragments count only if it has this many for
// each whole chunk that differs.
constexpr std::size_t kFragmentsPerMismatch = 8;

// The bytes that a download has written: all but the zeros at the ends, and whole chunks of them.
ByteRuns written_runs(ByteView bytes) {
  const std::string_view text = text_of(bytes);
  std::vector<ByteRun> holes;
  for (std::size_t at = text.find('\0'), end = 0; at != text.npos; at = text.find('\0', end)) {
    end = std::min(text.find_first_not_of('\0', at), text.size());
    if (at == 0 || end == text.size() || end - at >= kMinChunkBytes)
      holes.push_back({at, end - at});
  }
  return runs_outside(std::move(holes), text.size());
}

// Step 3 for one source.
class PairedSource {
 public:
  PairedSource(const ReuseJob& job, std::uint32_t number) : job_(job), number_(number) {
    if (source_.listing) pairs_ = pair_files(job.manifest, *source_.listing);

    Bitfield holes(source_.layout.chunk_count());
    for (ChunkIndex i = 0; source_.is_unfinished && i < holes.size(); ++i)
      if (source_.reader->is_hole(i)) holes.set(i);
    holes_ = runs_of_chunks(source_.layout, holes);
  }

  // Writes the other chunks that the paired files confirm, and returns them.
  Result<Bitfield> compose(const Bitfield& settled, ChunkWriter& writer) {
    Status outcome;
    const auto compose_numbered = [&](std::size_t run) {
      const Status done =
          compose_run(static_cast<ChunkIndex>(run * kPairedRunChunks), settled, writer);
      const std::lock_guard lock(mutex_);
      if (outcome) outcome = done;
      return outcome.has_value();
    };
    for_each_index(job_.hashing.threads, settled.size() / kPairedRunChunks + 1, compose_numbered);
    P2P_TRY(outcome);
    return composed_;
  }

  // Adds the fragments of the chunks that are still `open`, and takes those from it.
  void take_fragments(Bitfield& open, std::vector<ReusePlan::Known>& taken) {
    for (const auto& [file, findings] : unconfirmed_) {
      if (findings.fragments.size() < findings.mismatches * kFragmentsPerMismatch) continue;
      for (const auto& [chunk, fragments] : findings.fragments) {
        if (!open.test(chunk)) continue;
        open.reset(chunk);
        taken.insert(taken.end(), fragments.begin(), fragments.end());
        used_.set(chunk);
      }
    }
  }

  // The bytes of the source that stand for none of the chunks that are `present` from anywhere.
  ByteRuns unkept(const Bitfield& present) const {
    std::vector<ByteRun> kept = holes_;
    for (ChunkIndex i = 0; i < present.size(); ++i)
      for (const FilePair& pair : pairs_in(i)) {
        const bool is_in_place = present.test(i) && (pair.has_same_size || source_.is_unfinished);
        if (composed_.test(i) || used_.test(i) || is_in_place)
          kept.push_back(old_run(slice_of(pair, i)));
      }
    return runs_outside(std::move(kept), source_.layout.total_bytes);
  }

 private:
  struct Findings {
    std::size_t mismatches = 0;
    std::map<ChunkIndex, std::vector<ReusePlan::Known>> fragments;
  };

  static ByteRun old_run(const MovedRange& slice) { return {slice.earlier_offset, slice.bytes}; }

  std::span<const FilePair> pairs_in(ChunkIndex chunk) const {
    const auto first =
        std::ranges::upper_bound(pairs_, layout_.offset_of(chunk), {}, &FilePair::end);
    return {first, std::ranges::lower_bound(first, pairs_.end(), layout_.end_of(chunk), {},
                                            &FilePair::offset)};
  }

  MovedRange slice_of(const FilePair& pair, ChunkIndex chunk) const {
    return pair.clipped(layout_.offset_of(chunk), layout_.end_of(chunk));
  }

  bool is_hole(const ByteRun& run) const {
    const auto near = runs_touching(holes_, run);
    return near.size() == 1 && near[0].offset <= run.offset && near[0].end() >= run.end();
  }

  // False if the source has too little of the chunk to be of use.
  bool read_chunk(ChunkIndex chunk, Bytes& bytes) const {
    std::vector<MovedRange> slices;
    std::uint64_t paired = 0;
    for (const FilePair& pair : pairs_in(chunk))
      if (const MovedRange slice = slice_of(pair, chunk); !is_hole(old_run(slice))) {
        append_moved(slices, slice);
        paired += slice.bytes;
      }
    if (paired < (source_.is_unfinished ? 1 : layout_.length_of(chunk))) return false;

    bytes.resize(layout_.length_of(chunk));
    if (paired < bytes.size()) std::ranges::fill(bytes, 0);
    return std::ranges::all_of(slices, [&](const MovedRange& slice) {
      const auto out =
          MutableBytes(bytes).subspan(slice.offset - layout_.offset_of(chunk), slice.bytes);
      return job_.old.read({number_, slice.earlier_offset}, out).has_value();
    });
  }

  Status compose_run(ChunkIndex first, const Bitfield& settled, ChunkWriter& writer) {
    const ChunkIndex end = std::min(first + kPairedRunChunks, settled.size());
    Bytes bytes;
    unsigned mismatches = 0;
    for (ChunkIndex i = first; i < end; ++i) {
      if (job_.hashing.stop.stop_requested())
        return interrupted_error("interrupted while reading an older version");
      const auto pairs = pairs_in(i);
      if (settled.test(i) || pairs.empty()) continue;

      if (pairs.back().offset >= layout_.offset_of(i)) mismatches = 0;  // another file begins
      if (mismatches >= kMismatchesBeforeSampling && i % kSampledChunks != 0) continue;
      if (!read_chunk(i, bytes)) continue;

      if (chunk_digest(bytes) == job_.manifest.chunk_hashes[i]) {
        mismatches = 0;
        P2P_TRY(writer.write_chunk(i, bytes));
        const std::lock_guard lock(mutex_);
        composed_.set(i);
      } else if (source_.is_unfinished) {
        note_unconfirmed(i, bytes);
      } else {
        ++mismatches;
      }
    }
    return {};
  }

  void note_unconfirmed(ChunkIndex chunk, ByteView bytes) {
    std::vector<ReusePlan::Known> fragments;
    std::uint64_t written = 0;
    for (const FilePair& pair : pairs_in(chunk)) {
      const MovedRange slice = slice_of(pair, chunk);
      for (const ByteRun& run :
           written_runs(bytes.subspan(slice.offset - layout_.offset_of(chunk), slice.bytes))) {
        fragments.push_back(
            {slice.offset + run.offset, run.bytes, {number_, slice.earlier_offset + run.offset}});
        written += run.bytes;
      }
    }

    const std::lock_guard lock(mutex_);
    Findings& findings = unconfirmed_[pairs_in(chunk).front().offset];
    if (written == 0)
      used_.set(chunk);  // a hole that the source could not report
    else if (written == bytes.size())
      ++findings.mismatches;
    else
      findings.fragments[chunk] = std::move(fragments);
  }

  const ReuseJob& job_;
  const std::uint32_t number_;
  const OldSource& source_ = job_.old.sources()[number_];
  const Layout layout_ = job_.manifest.layout();
  std::vector<FilePair> pairs_;
  ByteRuns holes_;

  std::mutex mutex_;  // guards the rest during compose()
  Bitfield composed_{layout_.chunk_count()};
  Bitfield used_{layout_.chunk_count()};           // it has no more of these chunks to give
  std::map<std::uint64_t, Findings> unconfirmed_;  // by the offset of a chunk's first file
};

// Leaves out the sources whose search would cost too much, and then perhaps the search itself.
void limit_search(PlannedReuse& plan, bool is_any_size_welcome) {
  const std::uint64_t missing = bytes_of_runs(plan.missing);
  std::uint64_t searched = 0;
  for (ByteRuns& unkept : plan.unkept) {
    if (!is_any_size_welcome && bytes_of_runs(unkept) > missing * kMaxSearchRatio) unkept.clear();
    searched += bytes_of_runs(unkept);
  }
  if (missing < kMinMissingBytes || missing > searched * kMaxSearchRatio) plan.missing.clear();
}

}  // namespace

Result<PlannedReuse> plan_reuse(const ReuseJob& job, ChunkWriter& writer) {
  const Layout layout = job.manifest.layout();
  std::deque<PairedSource> sources;
  Bitfield settled = job.settled;
  for (std::uint32_t i = 0; i < job.old.sources().size(); ++i) {
    P2P_ASSIGN(const Bitfield composed, sources.emplace_back(job, i).compose(settled, writer));
    settled |= composed;
  }

  PlannedReuse plan{Bitfield(settled) -= job.settled};
  Bitfield open = Bitfield(settled.size(), true) -= settled;
  const Bitfield present = settled -= zero_chunks(job.manifest);
  for (PairedSource& source : sources) {
    source.take_fragments(open, plan.fragments);
    plan.unkept.push_back(source.unkept(present));
  }
  std::ranges::sort(plan.fragments, {}, &ReusePlan::Known::offset);

  plan.missing = runs_of_chunks(layout, open);
  plan.is_related = bytes_of_chunks(layout, present) > layout.total_bytes / kWorthwhileShare ||
                    std::ranges::any_of(job.old.sources(), &OldSource::is_unfinished);
  limit_search(plan, job.is_requested && !plan.is_related);
  return plan;
}

}  // namespace p2p
