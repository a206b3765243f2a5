// The life of a release. Every change of state goes through next_state().
//
//   state \ event   passed     failed   replaced     forced
//   canary          promoted   failed   superseded   promoted
//   superseded      promoted   failed   -            promoted
//   promoted        -          failed   -            -
//   failed          -          -        -            promoted
//
// A release without a canary stage begins as promoted.
#pragma once

#include <cstdint>

namespace p2p {

// The numbers are stored in signed records.
enum class ReleaseState : std::uint8_t {
  kCanary = 0,      // only the canaries may run it
  kPromoted = 1,    // all hosts may run it, and a rollback may go to it
  kFailed = 2,      // no further host installs it
  kSuperseded = 3,  // replaced before its canary stage ended
};

enum class ReleaseEvent {
  kPassed,    // the canaries were healthy for the bake time
  kFailed,    // too many hosts failed, or an operator rolled it back
  kReplaced,  // a later release was published
  kForced,    // an operator promoted it
};

constexpr ReleaseState next_state(ReleaseState state, ReleaseEvent event) {
  switch (event) {
    case ReleaseEvent::kPassed:
      // The publisher of the next release may not have heard yet that the stage had passed.
      return state == ReleaseState::kFailed ? state : ReleaseState::kPromoted;
    case ReleaseEvent::kFailed:
      return ReleaseState::kFailed;
    case ReleaseEvent::kReplaced:
      return state == ReleaseState::kCanary ? ReleaseState::kSuperseded : state;
    case ReleaseEvent::kForced:
      return ReleaseState::kPromoted;
  }
  return state;
}

// Used in messages and JSON.
constexpr const char* text_of(ReleaseState state) {
  switch (state) {
    case ReleaseState::kCanary:
      return "canary";
    case ReleaseState::kPromoted:
      return "promoted";
    case ReleaseState::kFailed:
      return "failed";
    case ReleaseState::kSuperseded:
      return "superseded";
  }
  return "";
}

}  // namespace p2p
