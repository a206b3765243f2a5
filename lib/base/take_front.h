// Polling of the queues in which protocol cores collect their actions.
#pragma once

#include <deque>
#include <optional>
#include <utility>

namespace p2p {

template <typename Item>
std::optional<Item> take_front(std::deque<Item>& queue) {
  if (queue.empty()) return std::nullopt;
  Item first = std::move(queue.front());
  queue.pop_front();
  return first;
}

}  // namespace p2p
