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
#include "engine/stage.h"

namespace p2p::net {
struct DownloadConfig;
}

namespace p2p::engine {

using OnDone = std::function<void(const Status&)>;

class Storage {
 public:
  virtual ~Storage() = default;

  // The path of the complete content.
  virtual std::filesystem::path data_of(const Holding& holding) const = 0;
  // Finds the data of earlier runs.
  virtual void look(const Holding& holding, std::function<void(Found)> done) = 0;
  // Sets where and how a download writes. `is_new`: nothing of the content is stored or being
  // removed.
  // `turn` expires when the download is abandoned.
  virtual void configure(net::DownloadConfig& config, const Holding& holding, bool is_new,
                         Stage::Turn turn) = 0;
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

}  // namespace p2p::engine
