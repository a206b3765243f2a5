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

// Calls `each(first, end)` for consecutive ranges that cover [0, count), on several threads if
// there are many. Returns the error of the first range that failed; later ones may be skipped.
template <typename Each>
Status in_batches(std::size_t count, const Each& each) {
  constexpr std::size_t kBatch = 1024;
  std::vector<Status> outcomes((count + kBatch - 1) / kBatch);
  std::atomic<std::size_t> next = 0;
  on_threads(0, outcomes.size(), [&] {
    for (std::size_t batch = next++; batch < outcomes.size(); batch = next++) {
      outcomes[batch] = each(batch * kBatch, std::min(count, (batch + 1) * kBatch));
      if (!outcomes[batch]) next = outcomes.size();
    }
  });
  for (const Status& outcome : outcomes) P2P_TRY(outcome);
  return {};
}

}  // namespace p2p
