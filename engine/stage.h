// Stage: which step an agent is at with one content. Most steps need a disk, so they end on another
// thread, some time; meanwhile the content may have been removed, seeded or stopped. Whoever comes
// back from such work asks its turn first.
#pragma once

#include <memory>

namespace p2p::engine {

enum class Step {
  kIdle,
  kLooking,   // what the disk has of it
  kChecking,  // whether that is good: all of it is hashed
  kFetching,
  kSealing,  // it is complete, and that is being written down
  kServing,
  kServingPart,  // the selected chunks are stored, and no others are fetched
};

class Stage {
 public:
  // Expires when another step begins, and with the content.
  using Turn = std::weak_ptr<const void>;

  Turn begin(Step next) {
    step_ = next;
    turn_ = std::make_shared<char>();
    return turn_;
  }
  Step step() const { return step_; }
  bool is(Step step) const { return step_ == step; }
  Turn turn() const { return turn_; }

 private:
  Step step_ = Step::kIdle;
  std::shared_ptr<const void> turn_ = std::make_shared<char>();
};

}  // namespace p2p::engine
