#include "storage/files/hard_links.h"

#include <algorithm>

#include "content/repeats.h"
#include "storage/records/moved_ranges.h"

namespace p2p {

HardLinks hard_links_of(const Manifest& manifest,
                        const std::function<std::size_t(std::size_t)>& first_name) {
  HardLinks links;
  for (std::size_t i = 0; i < manifest.entries.size(); ++i)
    if (manifest.entries[i].is_file())
      if (const std::size_t first = first_name(i); first != i)
        links.emplace_hint(links.end(), i, first);
  return links;
}

HardLinks hard_links_of(const Manifest& manifest) {
  if (!manifest.archive) return {};
  return hard_links_of(manifest, [&](std::size_t i) { return manifest.archive->first_names[i]; });
}

TwinChunks twin_chunks(const Manifest& manifest, const HardLinks& links) {
  if (links.empty()) return {};
  const std::vector<std::uint64_t> starts = entry_offsets(manifest);
  std::vector<MovedRange> ranges;
  for (const auto& [name, first] : links)
    append_moved(ranges, {starts[name], starts[first], manifest.entries[name].size_bytes});

  const Layout layout = manifest.layout();
  TwinChunks twins;
  for (const MovedRange& range : ranges)
    for (auto [chunk, end] = layout.chunks_within(range.offset, range.end()); chunk < end; ++chunk)
      if (const auto same = earlier_chunk(layout, chunk, range, layout))
        twins.emplace_hint(twins.end(), chunk, *same);
  return twins;
}

TwinChunks take_twins(Bitfield& unhashed, TwinChunks twins) {
  std::erase_if(twins, [&](const auto& each) { return !unhashed.test(each.first); });
  for (const auto& [twin, original] : twins) unhashed.reset(twin);
  return twins;
}

std::uint64_t linked_bytes(const Manifest& manifest, const HardLinks& links,
                           const Bitfield& chunks) {
  if (links.empty()) return 0;
  const std::vector<std::uint64_t> starts = entry_offsets(manifest);
  const Layout layout = manifest.layout();
  std::uint64_t bytes = 0;
  for (const auto& [name, first] : links) {
    const std::uint64_t from = starts[name], to = starts[name + 1];
    if (from == to) continue;
    for (auto [i, end] = layout.chunks_touching(from, to); i < end; ++i)
      if (chunks.test(i))
        bytes += std::min(to, layout.end_of(i)) - std::max(from, layout.offset_of(i));
  }
  return bytes;
}

}  // namespace p2p
