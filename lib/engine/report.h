// The state of an engine's contents, for `p2p list` and the metrics.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.h"
#include "content/manifest.h"
#include "engine/cache/entry_record.h"

namespace p2p::engine {

// Of a content; see transfer.h.
enum class Step {
  kIdle,
  kLooking,   // for stored data
  kChecking,  // hashes the stored data
  kFetching,
  kSealing,  // records that the data is complete
  kServing,
  kServingPart,  // the selected chunks are stored, and no others are fetched
};

enum class Activity { kIdle, kChecking, kFetching, kServing };
inline constexpr Activity kActivities[] = {Activity::kIdle, Activity::kChecking,
                                           Activity::kFetching, Activity::kServing};
std::string_view activity_name(Activity activity);

struct Problem {
  enum class Kind {
    kNone,
    kNoSpace,     // in the cache, or on its disk
    kDamaged,     // the data no longer matches its hashes
    kMissing,     // a seeded path, or a file in it
    kChanged,     // a seeded file has another length
    kNoAnswer,    // the disk of a seeded path hangs
    kUnreadable,  // the entry's record or data
    kNotFetched,  // no peer has it, or the fetch was cancelled
  };
  Kind kind = Kind::kNone;
  std::string text;

  static Problem of(const Error& why);
};
// As in `p2p list --json`: "no-room". Empty for kNone.
std::string_view problem_name(Problem::Kind kind);

struct ContentReport {
  EntryRecord record;
  Activity activity = Activity::kIdle;
  std::string problem;
  Problem::Kind problem_kind = Problem::Kind::kNone;
  std::int64_t idle_seconds = 0;  // by the cache's clock
  bool in_use = false;
  bool is_replica = false;
  std::uint64_t bytes_verified = 0;
  std::uint64_t bytes_older = 0;  // the share of those that was reused from older versions
  std::size_t peers = 0;
  double rate = 0;  // bytes received a second
  // As in CacheEntry.
  std::shared_ptr<const Manifest> manifest = nullptr;
  std::uint64_t counted_bytes = 0, partial_bytes = 0;
  unsigned repairs = 0;
  bool is_repairing = false;
  // The problem only says why a fetch ended, and no pin or replica still needs the content.
  bool is_problem_over = false;
  bool has_unloaded_list = false;  // `manifest` is null, but the store has it
};

// Since the engine started.
struct Counters {
  std::uint64_t fetched = 0, failed = 0;  // downloads, and requests that failed apart from one
  std::uint64_t older_bytes = 0;          // reused by downloads that succeeded
  std::uint64_t removed = 0;              // cache entries
  std::uint64_t origin_bytes = 0;
  std::uint64_t damaged_copies = 0;
};

std::int64_t wall_clock_seconds();  // since 1970

}  // namespace p2p::engine
