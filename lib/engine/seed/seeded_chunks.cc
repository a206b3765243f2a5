#include "engine/seed/seeded_chunks.h"

#include <mutex>
#include <set>
#include <utility>

namespace p2p::engine {

SeededChunks::SeededChunks(std::shared_ptr<const FileSet> files, VerifiedChunks::Config config,
                           OnSuspects on_suspects)
    : files_(std::move(files)) {
  // Each file is reported once, since a report has all records read.
  struct Reported {
    std::mutex mutex;
    std::set<std::uint64_t> inodes;
  };
  config.on_mismatch = [files = files_, count = config.layout.chunk_count(),
                        on_suspects = std::move(on_suspects),
                        reported = std::make_shared<Reported>()](ChunkIndex chunk) {
    Bitfield bad(count);
    bad.set(chunk);
    std::vector<FileStamp> suspects = files->suspects_in(bad);
    const std::lock_guard lock(reported->mutex);
    std::erase_if(suspects, [&](const FileStamp& each) {
      return !reported->inodes.insert(each.inode).second;
    });
    on_suspects(suspects);
  };
  verified_ = std::make_shared<VerifiedChunks>(std::move(config));
}

Status SeededChunks::read(ChunkIndex chunk, std::uint32_t offset, MutableBytes out) const {
  if (!verifies_) return files_->read(chunk, offset, out);
  Status read = verified_->read(chunk, offset, out);
  if (read || read.error().code != ErrorCode::kCorrupt) return read;
  return read.error().reworded("the seeded data is corrupt or has changed, at or after " +
                               files_->path_of(chunk).string() + "; restore it, or seed it again");
}

}  // namespace p2p::engine
