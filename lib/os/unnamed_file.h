// A temporary file that the kernel removes with its last descriptor, even after a crash.
#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <string>

#include "os/rooted.h"

namespace p2p {

// Not every file system has O_TMPFILE.
inline Result<Fd> make_unnamed_file(const std::filesystem::path& folder) {
  std::string name = folder / ".p2p-spool-XXXXXX";
  Fd file(mkostemp(name.data(), O_CLOEXEC));
  if (!file) return system_error("create a temporary file in", folder, errno);
  unlink(name.c_str());
  return file;
}

}  // namespace p2p
