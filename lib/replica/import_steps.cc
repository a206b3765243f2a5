#include "replica/import_steps.h"

#include <utility>

#include "agent/replica_responses.h"

namespace p2p::replica {
namespace {

bool may_have_set_tag(const Error& why) {
  return why.code == ErrorCode::kInterrupted || why.code == ErrorCode::kUnreachable;
}

}  // namespace

ImportSteps::ImportSteps(std::string by_digest, std::string by_tag)
    : by_digest_(std::move(by_digest)), by_tag_(std::move(by_tag)) {}

bool ImportSteps::next(agent::ReplicateRequest& order, const Result<nlohmann::json>& last) {
  switch (phase_) {
    case Phase::kCopying:
      if (!last) return false;
      phase_ = Phase::kTagging;
      copied_ = *last;
      order.key = order.name = by_tag_;
      order.owner.clear();
      order.wait = false;
      if (!order.source.empty()) order.source = by_digest_;
      return true;
    case Phase::kTagging:
      if (last || may_have_set_tag(last.error())) return false;
      phase_ = Phase::kRefused;
      refusal_ = last.error();
      order.key = order.name = by_digest_;
      order.copies = 0;
      order.source.clear();
      return !copied_.get<agent::ReplicateResult>().was_requested;
    case Phase::kRefused:
      break;
  }
  return false;
}

Result<nlohmann::json> ImportSteps::outcome(const Result<nlohmann::json>& last) const {
  if (phase_ == Phase::kRefused) return refusal_;
  if (last) return {copied_};
  if (phase_ == Phase::kCopying) return last.error().prefixed("cannot import " + by_tag_ + ": ");
  return last.error().prefixed(by_digest_ + " has its copies, but its tag is not confirmed: ");
}

}  // namespace p2p::replica
