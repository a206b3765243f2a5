#include "storage/reuse/file_pairs.h"

#include <algorithm>
#include <map>

#include "content/repeats.h"
#include "storage/files/folders.h"

namespace p2p {

std::vector<FilePair> pair_files(const Manifest& wanted, const Manifest& older) {
  const std::vector<Entry>& files = wanted.entries;
  std::vector<std::optional<std::size_t>> predecessors(files.size());
  std::multimap<std::pair<std::uint64_t, std::string>, std::size_t> gone;  // by size and name
  for (std::size_t old = 0, next = 0; old < older.entries.size(); ++old) {
    const Entry& entry = older.entries[old];
    while (next < files.size() && files[next].path < entry.path) ++next;
    if (next < files.size() && files[next].path == entry.path)
      predecessors[next] = old;
    else if (entry.size_bytes > 0)
      gone.emplace(std::pair(entry.size_bytes, name_part(entry.path)), old);
  }

  for (const bool by_name : {true, false})
    for (std::size_t i = 0; i < files.size() && !gone.empty(); ++i) {
      if (predecessors[i]) continue;
      const std::pair key(files[i].size_bytes, by_name ? name_part(files[i].path) : "");
      const auto found = gone.lower_bound(key);
      if (found != gone.end() && (by_name ? found->first == key : found->first.first == key.first))
        predecessors[i] = gone.extract(found).mapped();
    }

  const std::vector<std::uint64_t> starts = entry_offsets(wanted),
                                   old_starts = entry_offsets(older);
  std::vector<FilePair> pairs;
  for (std::size_t i = 0; i < files.size(); ++i) {
    if (!predecessors[i]) continue;
    const std::uint64_t now = files[i].size_bytes,
                        then = older.entries[*predecessors[i]].size_bytes;
    if (now > 0 && then > 0)
      pairs.push_back(
          {{starts[i], old_starts[*predecessors[i]], std::min(now, then)}, now == then});
  }
  return pairs;
}

}  // namespace p2p
