// The shell script that finds or installs p2p on a host, and runs `p2p cp-host` there.
//
// The script is one compound command, so sh reads all of it before it prints anything, and nothing
// after it. It prints lines that begin with kMarker; a login may print others before.
//
//   login              the shell runs
//   send ARCH [gzip]   it reads that binary from stdin; again if that folder is full
//   unsupported TEXT   it ends
//   ready              from `p2p cp-host`: frames follow in both directions
#pragma once

#include <future>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "copy/executable.h"

namespace p2p::copy {

inline constexpr std::string_view kMarker = "p2p-cp: ";
inline constexpr int kMaxUploads = 3;

struct HostBinary : Executable {
  // Null until the thread that the first call starts has ended. Empty if this host has no gzip.
  const std::string* compressed() const;

  mutable std::shared_future<std::string> gzipped = {};
};

// This program, and how to run it elsewhere.
struct Bootstrap {
  // A host ends after `timeout` without a frame, unless that is 0.
  static Result<Bootstrap> make(Duration timeout);

  std::vector<std::string> local_command;
  std::string script;  // it has none of the user's text
  // This one, and p2p-x86_64 or p2p-aarch64 if that is in its folder.
  std::vector<HostBinary> binaries;
};

}  // namespace p2p::copy
