// The one refusal of programs before version 0.9.0: peers, trackers, agents and commands.
#pragma once

#include <string>

#include "base/result.h"

namespace p2p {

// `who` is the subject of the message, such as "the agent". It fits into a Bye or a Refusal.
inline std::string too_old_text(const std::string& who) {
  return who + " runs a version of p2p before 0.9.0; upgrade all hosts to 0.9.0 first, and only " +
         "then to a later version";
}

// A refused host counts as unreachable, so that nothing is concluded about its data.
inline Error too_old_error(const std::string& who, ErrorCode code = ErrorCode::kUnreachable) {
  return {code, too_old_text(who), Cause::kUnsupported};
}

}  // namespace p2p
