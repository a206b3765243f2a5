// Decides what the comparison of an object with its checksum proves. It does no I/O.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string_view>
#include <vector>

#include "crypto/checksum.h"

namespace p2p::origin {

// A reason why a mismatch need not be damage. Each can be resolved.
enum class Doubt : std::uint8_t {
  kListedEtag,    // the server has not been asked for a checksum yet
  kGuessedParts,  // it has stated the sizes of only the first and last part
  kMaybeWhole,    // it does not say whether the checksum is composite
  kMadeUpEtag,    // its ETags are not known to be MD5s; other objects or a second read decide
};

// A reason why an object cannot be verified, for a warning.
enum class Obstacle : std::uint8_t {
  kNone,
  kNotStated,
  kUnsupported,
  kUnprotected,
  kHeadRefused,
  kUnknownPartCount,
  kUnknownPartSizes,
  kChangedTooSoon,
  kEtagDiffers,
};
const char* obstacle_text(Obstacle obstacle);

struct Expected {
  Checksum checksum;  // kNone: there is nothing to compare
  std::vector<std::uint64_t> part_bytes = {};
  std::vector<Doubt> doubts = {};  // in the order in which they are resolved
  Obstacle obstacle = Obstacle::kNone;
  // A client may have set the checksum and changed the object since, as with Azure's Content-MD5.
  bool is_from_client = false;
  // Beside a CRC or no checksum: the ETag, if it may be the MD5 or a gateway's constant.
  Checksum etag_md5 = {};

  bool has(Doubt doubt) const { return std::ranges::count(doubts, doubt) > 0; }
};

enum class Verdict {
  kMatch,
  kMismatch,
  kReadAgain,  // resolve the first doubt, and compare again
  kUnverified,
};

// Whether a download is intact. `found` is the Checksum::value of its bytes.
Verdict judge(const Expected& expected, std::string_view found);
// Whether a file of unknown history is the object, for which a CRC or a doubtful MD5 is too weak.
// Never kReadAgain.
Verdict judge_existing_file(const Expected& expected, std::string_view found);
// Whether a damaged download is certain to end in kMismatch.
bool detects_damage(const Expected& expected);

}  // namespace p2p::origin
