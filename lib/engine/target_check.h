// Finds the chunks that a served target has lost to its user's edits. Blocks.
#pragma once

#include <filesystem>
#include <memory>
#include <vector>

#include "content/chunk_reader.h"
#include "storage/files/file_evidence.h"

namespace p2p::engine {

struct TargetCheck {
  enum class Hashes {
    kNothing,  // only a file that is missing or has another length is lost
    kChanged,  // the files whose stamps are not those of `sealed`
    kAll,
  };

  std::shared_ptr<const Manifest> manifest;
  std::filesystem::path path;
  std::vector<FileEvidence> sealed;  // one for each file, or empty
  Hashes hashes = Hashes::kChanged;
  HashJob job = {};
};

struct TargetState {
  std::vector<FileStamp> stamps;  // from before the hashing
  Bitfield lost;
  std::filesystem::path example = {};    // of the files that differ; empty if none does
  std::vector<FileStamp> suspects = {};  // see storage/records/suspects.h
};

Result<TargetState> check_target(const TargetCheck& check);

}  // namespace p2p::engine
