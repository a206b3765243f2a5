#include "engine/report.h"

#include <chrono>

namespace p2p::engine {

std::int64_t wall_clock_seconds() {
  using namespace std::chrono;
  return duration_cast<seconds>(system_clock::now().time_since_epoch()).count();
}

std::string_view activity_name(Activity activity) {
  switch (activity) {
    case Activity::kIdle:
      return "idle";
    case Activity::kChecking:
      return "checking";
    case Activity::kFetching:
      return "fetching";
    case Activity::kServing:
      return "serving";
  }
  return "";
}

Problem Problem::of(const Error& why) {
  switch (why.code) {
    case ErrorCode::kLimit:
    case ErrorCode::kDiskFull:
      return {Kind::kNoRoom, why.message};
    case ErrorCode::kUnreachable:
    case ErrorCode::kRefused:
    case ErrorCode::kInterrupted:
      return {Kind::kNotFetched, why.message};
    case ErrorCode::kCorrupt:
    case ErrorCode::kMalformed:
      return {Kind::kDamaged, why.message};
    default:
      return {Kind::kUnreadable, why.message};
  }
}

std::string_view problem_name(Problem::Kind kind) {
  switch (kind) {
    case Problem::Kind::kNone:
      return "";
    case Problem::Kind::kNoRoom:
      return "no-room";
    case Problem::Kind::kDamaged:
      return "damaged";
    case Problem::Kind::kMissing:
      return "missing";
    case Problem::Kind::kChanged:
      return "changed";
    case Problem::Kind::kNoAnswer:
      return "no-answer";
    case Problem::Kind::kUnreadable:
      return "unreadable";
    case Problem::Kind::kNotFetched:
      return "not-fetched";
  }
  return "";
}

}  // namespace p2p::engine
