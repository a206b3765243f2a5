// The reasons why a caller does not get an image or a file.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <variant>

#include "origin/client.h"

namespace p2p::images {

enum class Refusal {
  kNoImage,     // the path is none of a registry
  kNotListed,   // the registry is not among those of --registry
  kAbsent,      // the registry does not have it, or not for this caller
  kLogin,       // the registry wants a login
  kAway,        // the registry is down or busy, and the cluster does not have it
  kIncomplete,  // the registry is down, and the cluster lacks parts of the image
  kFailed,      // it could not be read
  kLate,        // the registry did not respond in time
  kBusy,        // never counted, since requests queue; a released label of the metric
};
inline constexpr Refusal kRefusals[] = {
    Refusal::kNoImage,    Refusal::kNotListed, Refusal::kAbsent, Refusal::kLogin, Refusal::kAway,
    Refusal::kIncomplete, Refusal::kFailed,    Refusal::kLate,   Refusal::kBusy};
std::string_view refusal_name(Refusal refusal);  // "not-listed"

struct Refused {
  Refusal reason;
  std::string why;  // a sentence for the person
  // At most one of these says what the client gets in place of the mirror's own error:
  std::shared_ptr<origin::Response> response = nullptr;  // the upstream's, with its body unread
  std::string redirect = {};    // to the upstream's storage, which this host cannot reach
  bool should_forward = false;  // the upstream has it, in a form that the mirror cannot use
};

template <typename T>
using Outcome = std::variant<T, Refused>;

}  // namespace p2p::images
