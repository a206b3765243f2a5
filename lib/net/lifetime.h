// Guards for callbacks that may run on the loop after their owner is gone.
#pragma once

#include <memory>
#include <utility>

namespace p2p::net {

// Wraps `callback` so that it does nothing once `token` has expired.
template <typename Callback>
auto guarded(std::weak_ptr<const void> token, Callback callback) {
  return [token = std::move(token), callback = std::move(callback)](auto&&... arguments) mutable {
    if (!token.expired()) callback(std::forward<decltype(arguments)>(arguments)...);
  };
}

class Lifetime {
 public:
  template <typename Callback>
  auto guard(Callback callback) const {
    return guarded(token_, std::move(callback));
  }
  // Disarms all callbacks, also those that are guarded later.
  void end() { token_.reset(); }

 private:
  std::shared_ptr<const void> token_ = std::make_shared<char>();
};

}  // namespace p2p::net
