#include "images/refusal.h"

namespace p2p::images {

std::string_view refusal_name(Refusal refusal) {
  switch (refusal) {
    case Refusal::kNoImage:
      return "no-image";
    case Refusal::kNotListed:
      return "not-listed";
    case Refusal::kAbsent:
      return "absent";
    case Refusal::kLogin:
      return "login";
    case Refusal::kAway:
      return "away";
    case Refusal::kIncomplete:
      return "incomplete";
    case Refusal::kFailed:
      return "failed";
    case Refusal::kLate:
      return "late";
    case Refusal::kBusy:
      return "busy";
  }
  return "";
}

}  // namespace p2p::images
