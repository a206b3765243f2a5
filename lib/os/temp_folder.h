// A private temporary folder that is removed with its owner, also if the process is killed.
#pragma once

#include <filesystem>
#include <memory>
#include <string>
#include <utility>

#include "base/result.h"
#include "os/removal_guard.h"

namespace p2p {

// Created with mode 0700 in TMPDIR (default /var/tmp). The destructor removes it recursively.
class TemporaryFolder {
 public:
  static std::filesystem::path place();
  // `purpose` becomes part of the folder's name.
  static Result<std::unique_ptr<TemporaryFolder>> make(const std::string& purpose);
  TemporaryFolder(std::filesystem::path place, std::filesystem::path path)
      : place_(std::move(place)), path_(std::move(path)) {}
  ~TemporaryFolder();
  TemporaryFolder(const TemporaryFolder&) = delete;
  TemporaryFolder& operator=(const TemporaryFolder&) = delete;

  const std::filesystem::path& path() const { return path_; }
  // Replaces this folder's paths in the message by its parent, which outlives the command.
  Error without_path(Error error) const;

 private:
  std::filesystem::path place_, path_;
  const RemovalGuard guard_{path_};
};

}  // namespace p2p
