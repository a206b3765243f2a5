// WriteWatch: decides from repeated looks at one file when it holds a whole version. No I/O.
//
// A file is whole if no program has it open for writing, or if it has not changed for a while. A
// file that only grows is whole at any length.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "storage/files/file_evidence.h"

namespace p2p {

// A writer that pauses for this long has finished.
inline constexpr std::chrono::milliseconds kQuietTime{1000};
// Programs buffer at least this much, so such a file comes from a single write.
inline constexpr std::size_t kSingleWriteBytes = 4096;
inline constexpr std::chrono::milliseconds kSingleWriteQuietTime{100};
// The length of one try.
inline constexpr std::chrono::milliseconds kWatchTime{2000};

enum class Writers { kNone, kSome, kUnknown };

class WriteWatch {
 public:
  struct Look {
    std::chrono::nanoseconds time;  // on a steady clock
    std::chrono::nanoseconds age;   // of the file's last change
    FileStamp stamp;
    Writers writers = Writers::kUnknown;
    std::string head = {};  // its first kSingleWriteBytes
  };
  enum class Verdict { kUnfinished, kWhole, kGrowing };

  // `may_grow` is false for a file that is known to be rewritten, since it grows during that too.
  explicit WriteWatch(bool may_grow) : may_grow_(may_grow) {}

  Verdict on_look(Look look);
  // Whether the try is over. Needs a look.
  bool has_expired() const {
    return last_->time - began_ >= kWatchTime + last_->stamp.clock_step();
  }

 private:
  bool may_grow_, has_grown_ = false;
  std::optional<Look> last_;
  std::chrono::nanoseconds began_{}, quiet_since_{};
};

}  // namespace p2p
