#include "engine/target_check.h"

#include "storage/files/file_set.h"

namespace p2p::engine {

Result<TargetState> check_target(const TargetCheck& check) {
  using enum TargetCheck::Hashes;
  const Manifest& manifest = *check.manifest;
  const Layout layout = manifest.layout();
  P2P_ASSIGN(const auto files, FileSet::open(check.manifest, check.path, FileSet::Mode::kRead));
  TargetState state{{}, Bitfield(layout.chunk_count())};
  P2P_SET(state.stamps, files->present_stamps());
  const bool has_evidence = check.sealed.size() == state.stamps.size();

  Bitfield doubtful(layout.chunk_count());
  std::uint64_t offset = 0;
  std::size_t file = 0;
  std::optional<std::size_t> touched;  // the first file with another stamp
  for (const p2p::Entry& entry : manifest.entries) {
    if (!entry.is_file()) continue;
    const FileStamp& stamp = state.stamps[file];
    const bool is_lost = !stamp.exists() || stamp.size_bytes != entry.size_bytes;
    const bool is_unchanged =
        has_evidence && check.sealed[file].holds(stamp, FileEvidence::Purpose::kKeepOwnFile);
    const bool is_doubtful = check.hashes == kAll || (check.hashes == kChanged && !is_unchanged);
    if (is_lost && state.example.empty()) state.example = files->path_of_file(file);
    if (!is_unchanged && !touched) touched = file;

    if ((is_lost || is_doubtful) && entry.size_bytes > 0) {
      const auto [first, end] = layout.chunks_touching(offset, offset + entry.size_bytes);
      for (ChunkIndex i = first; i < end; ++i) (is_lost ? state.lost : doubtful).set(i);
    }
    offset += entry.size_bytes;
    ++file;
  }

  doubtful -= state.lost;
  P2P_ASSIGN(const Bitfield good, check_chunks(manifest, *files, doubtful, check.job));
  if ((doubtful -= good).none()) return state;

  state.lost |= doubtful;
  if (state.example.empty())
    state.example = touched ? files->path_of_file(*touched) : files->path_of(doubtful.next_set(0));
  if (!has_evidence) return state;
  files->expect(check.sealed);
  state.suspects = files->suspects_in(doubtful);
  return state;
}

}  // namespace p2p::engine
