#include "origin/checksum_judge.h"

namespace p2p::origin {

const char* obstacle_text(Obstacle obstacle) {
  switch (obstacle) {
    case Obstacle::kNone:
      break;
    case Obstacle::kNotStated:
      return "the server states none";
    case Obstacle::kUnsupported:
      return "p2p does not support its algorithm or format";
    case Obstacle::kUnprotected:
      return "it was uploaded without one, and the endpoint has no TLS";
    case Obstacle::kHeadRefused:
      return "the server refuses HEAD requests";
    case Obstacle::kUnknownPartCount:
      return "the server does not state the number of its parts";
    case Obstacle::kUnknownPartSizes:
      return "the server does not state the sizes of its parts";
    case Obstacle::kChangedTooSoon:
      return "it changes before its parts' sizes are known";
    case Obstacle::kEtagDiffers:
      return "its MD5 differs from its ETag, so it may be damaged";
  }
  return "";
}

Verdict judge(const Expected& expected, std::string_view found) {
  if (expected.checksum == Checksum()) return Verdict::kUnverified;
  if (found == expected.checksum.value) return Verdict::kMatch;
  if (!expected.doubts.empty()) return Verdict::kReadAgain;
  return expected.obstacle == Obstacle::kNone ? Verdict::kMismatch : Verdict::kUnverified;
}

Verdict judge_existing_file(const Expected& expected, std::string_view found) {
  if (expected.is_from_client || expected.has(Doubt::kMadeUpEtag)) return Verdict::kUnverified;

  const Verdict verdict = judge(expected, found);
  const bool is_proof =
      verdict == Verdict::kMatch ? expected.checksum.is_hash() : verdict == Verdict::kMismatch;
  return is_proof ? verdict : Verdict::kUnverified;
}

bool detects_damage(const Expected& expected) {
  if (expected.has(Doubt::kListedEtag) || expected.has(Doubt::kMadeUpEtag)) return false;
  return expected.checksum != Checksum() && expected.obstacle == Obstacle::kNone;
}

}  // namespace p2p::origin
