// DownloadStore: what a download needs of the place that it writes to. Store implements it, and
// documents the methods. An agent may reach a command's Store through it.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "content/bitfield.h"
#include "content/chunk_reader.h"
#include "storage/reuse/old_contents.h"
#include "storage/update/update_counts.h"

namespace p2p {

struct Part;
class UpdatePlan;

class DownloadStore : public ChunkReader, public ChunkWriter {
 public:
  virtual const Bitfield& resumed() const = 0;
  virtual const Bitfield& zeros() const = 0;
  virtual const std::filesystem::path& target() const = 0;
  virtual Status checkpoint(const Bitfield& verified) = 0;
  virtual Status commit() = 0;
  virtual Status discard() = 0;
  virtual Status forget(const Bitfield& chunks) = 0;

  virtual bool contradicts_shared() const { return false; }
  virtual const UpdatePlan* update() const { return nullptr; }
  virtual OpenOldSources earlier_version() const { return nullptr; }
  virtual std::optional<UpdateCounts> updated() const { return std::nullopt; }
  virtual std::vector<std::string> notes() const { return {}; }
  virtual const Part* part() const { return nullptr; }
  virtual Bitfield dropped() const { return {}; }
};

}  // namespace p2p
