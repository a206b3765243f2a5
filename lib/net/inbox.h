// Inbox: lets threads that nobody joins post to a loop. Such a thread may outlive both the receiver
// and the loop, so its tasks are dropped once the inbox is destroyed.
#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <utility>

#include "net/loop.h"

namespace p2p::net {

// Create and destroy it on the loop's thread.
class Inbox {
 public:
  explicit Inbox(net::Loop& loop) { state_->loop = &loop; }
  Inbox(const Inbox&) = delete;
  Inbox& operator=(const Inbox&) = delete;
  ~Inbox() {
    const std::lock_guard lock(state_->mutex);
    state_->loop = nullptr;
  }

  // The result may be called on any thread, and has `callback` run on the loop.
  template <typename Value>
  std::function<void(const Value&)> sender(std::function<void(const Value&)> callback) const {
    return [state = state_, callback = std::move(callback)](const Value& value) {
      const std::lock_guard lock(state->mutex);
      if (state->loop == nullptr) return;
      state->loop->post([state, callback, value] {
        if (state->loop != nullptr) callback(value);
      });
    };
  }

 private:
  struct State {
    std::mutex mutex;
    net::Loop* loop = nullptr;
  };
  const std::shared_ptr<State> state_ = std::make_shared<State>();
};

}  // namespace p2p::net
