#include "content/part.h"

#include <algorithm>
#include <functional>

#include "absl/strings/str_join.h"
#include "content/byte_runs.h"

namespace p2p {
namespace {

constexpr std::size_t kReadBytes = 64 * 1024;

// Calls with each run of bytes that lies in one chunk of others too; stops where that fails.
Status each_end(const Manifest& manifest, const Part& part,
                const std::function<Status(const Entry&, ChunkIndex chunk, std::uint32_t offset,
                                           std::uint32_t bytes)>& each) {
  const Layout layout = manifest.layout();
  const Bitfield whole = whole_chunks(manifest, part);
  std::uint64_t start = 0;
  for (std::size_t i = 0; i < part.chosen.size(); ++i) {
    const Entry& entry = manifest.entries[i];
    const std::uint64_t end = start + entry.size_bytes;
    for (std::uint64_t at = start; part.chosen[i] && at < end;) {
      const auto chunk = layout.chunk_at(at);
      const std::uint64_t next = std::min(end, layout.end_of(chunk));
      if (!whole.test(chunk))
        P2P_TRY(each(entry, chunk, static_cast<std::uint32_t>(at - layout.offset_of(chunk)),
                     static_cast<std::uint32_t>(next - at)));
      at = next;
    }
    start = end;
  }
  return {};
}

}  // namespace

Status check_patterns(const PartPatterns& patterns) {
  P2P_TRY(PartFilter::parse(patterns));
  return {};
}

void Part::choose(const Manifest& manifest, std::size_t entry) {
  if (chosen[entry]) return;
  chosen[entry] = true;
  ++entries;
  bytes += manifest.entries[entry].size_bytes;
}

void Part::add(const Manifest& manifest, const Part& more) {
  for (std::size_t i = 0; i < chosen.size(); ++i)
    if (more.chosen[i]) choose(manifest, i);
}

Bitfield Part::chunks(const Manifest& manifest) const {
  const Layout layout = manifest.layout();
  if (std::ranges::find(chosen, false) == chosen.end() && !chosen.empty())
    return Bitfield(layout.chunk_count(), true);

  Bitfield found(layout.chunk_count());
  std::uint64_t start = 0;
  for (std::size_t i = 0; i < chosen.size(); ++i) {
    const std::uint64_t size = manifest.entries[i].size_bytes;
    if (chosen[i] && size > 0)
      for (auto [chunk, end] = layout.chunks_touching(start, start + size); chunk < end; ++chunk)
        found.set(chunk);
    start += size;
  }
  return found;
}

std::vector<bool> entries_in(const Manifest& manifest, const Bitfield& chunks) {
  const ByteRuns runs = runs_of_chunks(manifest.layout(), chunks);
  std::vector<bool> found(manifest.entries.size());
  for (std::uint64_t i = 0, at = 0; i < found.size(); at += manifest.entries[i++].size_bytes)
    if (const std::uint64_t size = manifest.entries[i].size_bytes; size > 0)
      found[i] = !runs_touching(runs, {at, size}).empty();
  return found;
}

Part empty_part(const Manifest& manifest) {
  Part part;
  part.chosen.resize(manifest.entries.size());
  return part;
}

Part whole_part(const Manifest& manifest) {
  Part part = empty_part(manifest);
  for (std::size_t i = 0; i < part.chosen.size(); ++i) part.choose(manifest, i);
  return part;
}

Result<Part> choose_part(const Manifest& manifest, const PartPatterns& patterns) {
  P2P_ASSIGN(PartFilter filter, PartFilter::parse(patterns));
  Part part = empty_part(manifest);
  for (std::size_t i = 0; i < part.chosen.size(); ++i) {
    const Entry& entry = manifest.entries[i];
    const std::string& path = manifest.root == Manifest::Root::kFile ? manifest.name : entry.path;
    if (filter.selects(path, entry.kind == Entry::Kind::kEmptyFolder)) part.choose(manifest, i);
  }
  if (part.entries > 0 || manifest.entries.empty()) return part;
  return usage_error(
      Cause::kNotFound, "nothing in ", manifest.name, " matches ",
      patterns.only.empty() ? "the selection after --except"
                            : "'" + absl::StrJoin(patterns.only, "', '") + "'",
      patterns.only.empty() || patterns.except.empty() ? "" : " after applying --except",
      "; `p2p inspect LINK --files` lists its files");
}

Bitfield chunks_of_others(const Manifest& manifest, const Part& part) {
  Part others{part.chosen};
  others.chosen.flip();
  return others.chunks(manifest);
}

Bitfield whole_chunks(const Manifest& manifest, const Part& part) {
  return part.chunks(manifest) -= chunks_of_others(manifest, part);
}

Result<Digest> hash_ends(const Manifest& manifest, const Part& part, const ChunkReader& reader) {
  Hasher hasher;
  Bytes buffer(kReadBytes);
  const auto add = [&](const Entry&, ChunkIndex chunk, std::uint32_t offset,
                       std::uint32_t bytes) -> Status {
    for (const std::uint32_t end = offset + bytes; offset < end;) {
      const auto read = MutableBytes(buffer).first(std::min<std::size_t>(kReadBytes, end - offset));
      P2P_TRY(reader.read(chunk, offset, read));
      hasher.update(read);
      offset += static_cast<std::uint32_t>(read.size());
    }
    return {};
  };
  P2P_TRY(each_end(manifest, part, add));
  return hasher.finish();
}

std::vector<std::string> files_with_ends(const Manifest& manifest, const Part& part) {
  std::vector<std::string> files;
  (void)each_end(manifest, part, [&](const Entry& entry, ChunkIndex, std::uint32_t, std::uint32_t) {
    if (files.empty() || files.back() != entry.path) files.push_back(entry.path);
    return Status();
  });
  return files;
}

}  // namespace p2p
