// ImportSteps: the sequence of orders of an import (replica/imports.h). No I/O.
//
// The first order is for the digest, and waits for its copies. The second sets the tag. If that is
// refused, a third withdraws the digest's request, unless it existed before. Call next() after each
// order until it returns false, and then outcome().
#pragma once

#include <string>

#include "agent/requests.h"
#include "base/result.h"

namespace p2p::replica {

class ImportSteps {
 public:
  ImportSteps(std::string by_digest, std::string by_tag);

  // `last` is the result of `order`. Returns true if `order` has become the next one.
  bool next(agent::ReplicateRequest& order, const Result<nlohmann::json>& last);
  // On success, returns the result of the first order.
  Result<nlohmann::json> outcome(const Result<nlohmann::json>& last) const;

  bool is_copying() const { return phase_ == Phase::kCopying; }

 private:
  enum class Phase { kCopying, kTagging, kRefused };

  const std::string by_digest_, by_tag_;
  Phase phase_ = Phase::kCopying;
  nlohmann::json copied_;
  Error refusal_ = {};
};

}  // namespace p2p::replica
