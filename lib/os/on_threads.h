// The same work on several threads.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <functional>
#include <vector>

#include "base/result.h"

namespace p2p {

// Runs `work` on `threads` threads (0: one for each core), this one among them, but not on more
// than there are `jobs`. Returns when all have ended. Fewer threads where the system has no more.
void on_threads(unsigned threads, std::size_t jobs, const std::function<void()>& work);

// Calls `each(i)` for every i in [0, count), on threads as above. Once a call has returned false,
// the indexes that no thread has taken yet are skipped.
void for_each_index(unsigned threads, std::size_t count, const auto& each) {
  std::atomic<std::size_t> next = 0;
  on_threads(threads, count, [&] {
    for (std::size_t i = next++; i < count; i = next++)
      if (!each(i)) next = count;
  });
}

// Calls `each(first, end)` for consecutive ranges that cover [0, count), on several threads if
// there are many. Returns the error of the first range that failed; later ones may be skipped.
template <typename Each>
Status in_batches(std::size_t count, const Each& each) {
  constexpr std::size_t kBatch = 128;
  std::vector<Status> outcomes((count + kBatch - 1) / kBatch);
  for_each_index(0, outcomes.size(), [&](std::size_t batch) {
    outcomes[batch] = each(batch * kBatch, std::min(count, (batch + 1) * kBatch));
    return outcomes[batch].has_value();
  });
  for (const Status& outcome : outcomes) P2P_TRY(outcome);
  return {};
}

}  // namespace p2p
