#include "storage/files/sync_set.h"

#include <fcntl.h>

#include <cerrno>
#include <vector>

#include "os/on_threads.h"
#include "os/rooted.h"
#include "storage/files/folders.h"

namespace p2p {
namespace {

// Concurrent syncs share the commits of a journal and the flushes of a disk.
constexpr std::size_t kSyncsPerThread = 16;

Status sync_beneath(int root, const std::string& path, const std::filesystem::path& shown) {
  if (path.empty()) return sync_fd(root, shown);
  Opened opened = try_open_beneath(root, path, O_RDONLY, 0);
  if (opened.error_number == EISDIR)
    opened = try_open_beneath(root, path, O_RDONLY | O_DIRECTORY, 0);
  if (is_missing_or_other(opened.error_number)) return {};
  // An archive may have files that their owner cannot open.
  return opened.fd ? sync_fd(opened.fd.get(), shown / path) : sync_file_system(root, shown);
}

}  // namespace

void SyncSet::add(std::string_view path) {
  if (!needs_file_system()) paths_.emplace(path);
}

void SyncSet::add_with_parents(std::string_view path) {
  add(path);
  while (!path.empty() && !needs_file_system()) add(path = folder_part(path));
}

Status SyncSet::sync(int root, const std::filesystem::path& shown) const {
  if (needs_file_system()) return sync_file_system(root, shown);

  // In reverse order a folder follows its files, whose syncs often leave nothing to do for it.
  const std::vector<std::string> paths(paths_.rbegin(), paths_.rend());
  std::vector<Status> outcomes(paths.size());
  const auto threads =
      static_cast<unsigned>(std::min(paths.size(), kMaxSingleSyncs) / kSyncsPerThread + 1);
  for_each_index(threads, paths.size(), [&](std::size_t i) {
    outcomes[i] = sync_beneath(root, paths[i], shown);
    return outcomes[i].has_value();
  });

  for (const Status& outcome : outcomes) P2P_TRY(outcome);
  return {};
}

}  // namespace p2p
