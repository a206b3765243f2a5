// Storage: where a transfer keeps its verified chunks and its records. Cache is the store of an
// agent or a mount; InPlace writes beside a target.
//
// No call blocks. Callbacks run on the loop, never within the call, and may outlive their caller.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "engine/cache/catalog.h"
#include "engine/cache_entry.h"
#include "engine/engine.h"
#include "net/loop.h"
#include "storage/download/store.h"

namespace p2p::engine {

// How a download treats the data that earlier ones have left.
enum class Resume {
  kNothing,  // a cache has none, and is not removing any
  kVerify,
  kTrust,  // the chunks in the journal are not hashed again
};

// Blocks, and owns all that it uses.
using OpenStore = std::function<Result<std::unique_ptr<DownloadStore>>(
    std::shared_ptr<const Manifest>, StoreOptions)>;

class Storage {
 public:
  virtual ~Storage() = default;

  // The path of the complete content, or of the folder that will have it.
  virtual std::filesystem::path data_of(const EntryRecord& record) const = 0;
  // Finds the data of earlier runs.
  virtual void look(const EntryRecord& record, std::function<void(Found)> done) = 0;
  // Opens the store that a download writes to.
  virtual OpenStore opener(const CacheEntry& entry, Resume resume) const = 0;
  // Marks the complete data as trusted; see Catalog::seal(). No files: the download goes on
  // serving.
  using OnSealed = std::function<void(Result<std::unique_ptr<FileSet>>)>;
  virtual void seal(const CacheEntry& entry, std::optional<std::vector<FileStamp>> as_checked,
                    OnSealed done) = 0;
  // Tells whether the files look as they did when they were sealed.
  virtual void check_stamps(const CacheEntry& entry, std::function<void(bool unchanged)> done) = 0;
  // `done` may be null. When it reports success, the record survives a crash.
  virtual void save(const CacheEntry& entry, OnDone done) = 0;
  // Rewords a download's error for the user.
  virtual Error explain(Error error) const { return error; }
};

// Opens the store that writes to a target, and logs the warnings of an update. Blocks.
Result<std::unique_ptr<Store>> open_target(const Target& target,
                                           const std::shared_ptr<const Manifest>& manifest,
                                           const ContentId& id, StoreOptions options);

// InPlace: the storage of an engine without a cache. Each byte is written once, beside the
// request's target or in a temporary folder, and no record is kept.
Result<std::shared_ptr<Storage>> in_place_storage(net::Loop& loop, const Request& request);
// For a seeded path, which is complete already.
std::shared_ptr<Storage> in_place_storage(net::Loop& loop);

}  // namespace p2p::engine
