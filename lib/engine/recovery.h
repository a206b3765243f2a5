// A Transfer's next action after a step that may have found a fault. It does no I/O.
#pragma once

#include "base/result.h"

namespace p2p::engine {

struct Situation {
  enum class Event {
    kLooked,          // the storage has no files that it trusts
    kCheckFailed,     // of the stored data
    kDownloadFailed,  // and it may start over with all its consumers
    kDownloadEnded,   // the same, once the consumers that it has failed are gone
    kSealFailed,
  };
  enum class Place { kStore, kSeededPath, kTarget };

  Event event;
  ErrorCode code;
  Cause cause;
  Place place;
  bool is_stopping, has_cache, is_complete, has_manifest, has_consumers;
  bool is_kept;      // by a pin or as a replica
  bool is_served;    // peers read its data at this moment
  bool is_suspect;   // a read has failed verification
  bool may_repair;   // it has not been repaired too often
  bool is_readable;  // the download has opened its store
  bool is_blob;
  // kLooked: there are files in the place of the complete data. kDownloadEnded: verified chunks
  // stay, or those of a kept entry that is under repair.
  bool has_data = false;
  bool was_cancelled = false, lacks_chunks = false;  // of a download
};

enum class Recovery {
  kStop,       // fails the consumers, since the engine stops
  kRest,       // nobody wants the incomplete data now
  kWait,       // the data may be intact, so it stays until it can be read
  kServeOn,    // whatever peers read of it is verified
  kFail,       // fails the consumers, and leaves the data as it is
  kLook,       // again
  kCheck,      // hashes the stored data
  kDownload,   // resumes with whatever is there
  kLeavePath,  // serves from a spare path or the store; the user's files stay as they are
  kLeaveTarget,
  // Only these take data out of service.
  kSetAside,  // and download again, reusing its intact chunks
  kRemove,    // the entry
};

Recovery recovery_for(const Situation& now);

}  // namespace p2p::engine
