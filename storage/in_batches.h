// Spreads calls for many files over the cores.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <vector>

#include "base/result.h"
#include "os/on_threads.h"

namespace p2p {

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
