// The exit codes of p2p; docs/troubleshooting.md says what to do about each.
#pragma once

#include "base/result.h"

namespace p2p {

enum ExitCode : int {
  kOk = 0,
  kFailed = 1,  // a disk or socket said no
  kUsage = 2,
  kMalformed = 3,    // the link, or what it names; a key; never a file name
  kUnreachable = 4,  // no peer has what is missing
  kRefused = 5,      // wrong secret
  kDiskFull = 6,
  kExists = 7,
  kCorrupt = 8,  // content corrupt, or source changed
  kLimit = 9,
  // Outcomes of --wait.
  kRolloutFailed = 10,
  kTimedOut = 11,
  kSuperseded = 12,
  kHostsFailed = 13,
  kInterrupted = 130,
};

struct ExitMeaning {
  ExitCode code;
  const char* name;  // the `cause` in JSON of a failure that has no Cause
  const char* text;
};

// For people, as docs/troubleshooting.md has it too.
inline constexpr ExitMeaning kExitMeanings[] = {
    {kOk, "ok", "success; for `fetch`: complete, verified, synced to disk and in place"},
    {kFailed, "io", "a disk, network or other error occurred"},
    {kUsage, "usage", "the command line or the configuration is invalid"},
    {kMalformed, "malformed", "a link, a key or a response is malformed"},
    {kUnreachable, "unreachable", "no peer with the missing data was reachable"},
    {kRefused, "access_denied", "access denied: a secret, key or credential was rejected"},
    {kDiskFull, "disk_full",
     "no space left on a disk, including the one that stdout is written to"},
    {kExists, "exists", "the target exists, or another fetch or release is writing it"},
    {kCorrupt, "corrupt", "the content is corrupt, or its source has changed"},
    {kLimit, "limit", "a limit of p2p or of the system was exceeded"},
    {kRolloutFailed, "rollout_failed",
     "`--wait`: the release failed on its canaries or on other hosts"},
    {kTimedOut, "timeout", "`--wait`: the rollout did not finish within `--timeout`"},
    {kSuperseded, "superseded", "`--wait`: a later release was published first"},
    {kHostsFailed, "hosts_failed",
     "`--wait`: the release is rolled out, but more hosts failed than `--max-failed` allows"},
    {kInterrupted, "interrupted", "interrupted"},
};

inline ExitCode exit_code_of(ErrorCode code) {
  switch (code) {
    case ErrorCode::kUsage:
      return kUsage;
    case ErrorCode::kMalformed:
      return kMalformed;
    case ErrorCode::kLimit:
      return kLimit;
    case ErrorCode::kUnreachable:
      return kUnreachable;
    case ErrorCode::kRefused:
      return kRefused;
    case ErrorCode::kDiskFull:
      return kDiskFull;
    case ErrorCode::kExists:
      return kExists;
    case ErrorCode::kCorrupt:
      return kCorrupt;
    case ErrorCode::kInterrupted:
      return kInterrupted;
    case ErrorCode::kIo:
      return kFailed;
  }
  return kFailed;
}

// The kind of error that another process of ours exited with, or tells of.
inline ErrorCode error_code_of(int exit_code) {
  for (const ErrorCode code : {ErrorCode::kUsage, ErrorCode::kMalformed, ErrorCode::kLimit,
                               ErrorCode::kUnreachable, ErrorCode::kRefused, ErrorCode::kDiskFull,
                               ErrorCode::kExists, ErrorCode::kCorrupt, ErrorCode::kInterrupted})
    if (exit_code_of(code) == exit_code) return code;
  return ErrorCode::kIo;
}

}  // namespace p2p
