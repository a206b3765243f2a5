#include "engine/report.h"

#include <chrono>

#include "engine/request.h"

namespace p2p::engine {

std::int64_t wall_clock_seconds() {
  using namespace std::chrono;
  return duration_cast<seconds>(system_clock::now().time_since_epoch()).count();
}

std::string_view activity_name(Activity activity) {
  constexpr std::string_view kNames[] = {"idle", "checking", "fetching", "serving"};
  return kNames[static_cast<std::size_t>(activity)];
}

Problem Problem::of(const Error& why) {
  switch (why.code) {
    case ErrorCode::kLimit:
      return {is_store_full(why) ? Kind::kNoSpace : Kind::kNotFetched, why.message};
    case ErrorCode::kDiskFull:
      return {Kind::kNoSpace, why.message};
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
  constexpr std::string_view kNames[] = {"",        "no-room",   "damaged",    "missing",
                                         "changed", "no-answer", "unreadable", "not-fetched"};
  return kNames[static_cast<std::size_t>(kind)];
}

}  // namespace p2p::engine
