// What is piped into a command, as a file that can be read more than once.
#pragma once

#include <filesystem>
#include <memory>

#include "base/result.h"
#include "os/temp_folder.h"

namespace p2p::cli {

// One at a time in a process. The file goes with it, also where SIGINT, SIGTERM or SIGHUP end the
// process.
class PipedFile {
 public:
  // Reads stdin to its end, with progress on a line. kUsage where that is a terminal; kDiskFull,
  // kIo.
  static Result<std::unique_ptr<PipedFile>> read();
  PipedFile(std::unique_ptr<TemporaryFolder> folder, std::filesystem::path path);
  ~PipedFile();

  const std::filesystem::path& path() const { return path_; }

 private:
  Status fill();

  std::unique_ptr<TemporaryFolder> folder_;
  std::filesystem::path path_;
};

}  // namespace p2p::cli
