#include "engine/seed/kept_hashes.h"

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "base/units.h"
#include "crypto/digest.h"
#include "net/log.h"
#include "storage/records/seed_state.h"
#include "storage/records/suspects.h"

namespace p2p::engine {
namespace {

// A smaller content is hashed faster than it is looked up.
constexpr std::uint64_t kMinKeptBytes = 1024 * 1024;

// Each kind of cuts has its own record, since `cp` and `seed` may take turns on one path.
Result<Digest> cache_key_of(const std::vector<std::filesystem::path>& paths,
                            const ScanOptions& how) {
  std::error_code ignored;
  const bool is_folder = paths.size() > 1 || is_directory(paths.front(), ignored);
  std::string keys = is_folder && how.tree.cuts_at_files ? "files" : "";
  for (const std::filesystem::path& path : paths) {
    P2P_ASSIGN(const Digest key, HashCache::key_of(path, how.chunk_bytes.value_or(0)));
    if (paths.size() == 1 && keys.empty()) return key;
    keys += key.hex();
  }
  return chunk_digest(bytes_of(keys));
}

std::string selection_of(const TreeOptions& tree, const PartPatterns& part) {
  std::string text;
  for (const auto* patterns : {&tree.excludes, &part.only, &part.except})
    absl::StrAppend(&text, absl::StrJoin(*patterns, "\n"), "\n\n");
  return text;
}

}  // namespace

Result<Scan> scan_with_kept_hashes(const std::vector<std::filesystem::path>& paths, ScanOptions how,
                                   KeptHashes use, const Scanner& scanner,
                                   const PartPatterns& part) {
  const auto cache = open_hash_cache();
  P2P_ASSIGN(const Digest key, cache_key_of(paths, how));
  how.rehashes = use == KeptHashes::kReplace;
  std::optional<PlaceRecords> records;
  if (cache && use != KeptHashes::kIgnore) {
    records.emplace(*cache, key, p2p::Place::of(paths.front(), cache->folder()),
                    selection_of(how.tree, part));
    if (auto known = records->load()) how.known = std::make_shared<HashRecord>(*std::move(known));
    how.other_selections = &*records;
  }

  P2P_ASSIGN(Scan scanned, scanner(paths, how));
  report_suspects(scanned.suspects);
  const std::uint64_t total = scanned.manifest->layout().total_bytes;
  if (records && how.rehashes) records->remove_contradicted(scanned.record);
  if (!records || total < kMinKeptBytes) return scanned;

  if (!how.known || scanned.hashed_bytes > 0)
    if (const Status kept = records->save(scanned.record); !kept)
      net::log_warn("cannot save the hashes, so all files will be hashed again next time: " +
                    kept.error().message);
  if (how.known && scanned.hashed_bytes == 0)
    net::log_info("nothing has changed since it was last hashed");
  else if (how.known && scanned.hashed_bytes < total)
    net::log_info("hashed ", format_bytes(scanned.hashed_bytes), " of ", format_bytes(total),
                  "; the rest is unchanged");
  return scanned;
}

}  // namespace p2p::engine
