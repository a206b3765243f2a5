#include "storage/update/target_hashes.h"

#include <set>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "storage/records/seed_state.h"

namespace p2p {

std::optional<PlaceRecords> open_target_hashes(const std::filesystem::path& target,
                                               const Manifest& manifest, const PartPatterns& part,
                                               const Placement& placement) {
  if (manifest.layout().total_bytes < kMinRecordedBytes) return std::nullopt;

  std::set<std::string> left_out(part.except.begin(), part.except.end());
  for (const SourceExclude& each : placement.excludes) left_out.insert(each.pattern);
  // Contents with different names may share a folder, while a file has only one.
  const std::string selection = absl::StrCat(
      manifest.root == Manifest::Root::kFolder ? manifest.name : "", "\n", placement.round, "\n",
      absl::StrJoin(part.only, "\n"), "\n\n", absl::StrJoin(left_out, "\n"));
  return open_target_records(target, manifest.chunk_bytes, selection);
}

HashRecord record_of_placed(const Manifest& manifest, std::vector<FileEvidence> verified,
                            const std::vector<FileStamp>& now, std::int64_t no_xattrs_before_ns) {
  std::size_t file = 0;
  for (const Entry& entry : manifest.entries) {
    if (!entry.is_file()) continue;
    verified[file] = verified[file].holds(now[file], FileEvidence::Purpose::kKeepOwnFile)
                         ? FileEvidence::of_own_write(now[file])
                         : FileEvidence::none(entry.size_bytes);
    ++file;
  }
  return {manifest.chunk_bytes, std::move(verified), manifest.chunk_hashes, manifest.cuts,
          no_xattrs_before_ns};
}

}  // namespace p2p
