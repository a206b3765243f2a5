// What a pick of a chunk costs, on one core. Prints one line of JSON: for each number of chunks, a
// list of one figure a round.
//
// p2p-swarm-bench [ROUNDS]
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>
#include <vector>

#include "base/random.h"
#include "content/bitfield.h"
#include "peer/availability.h"
#include "peer/chunk_picker.h"

namespace {

using namespace p2p;

class Stopwatch {
 public:
  double seconds() const {
    return std::chrono::duration<double>(std::chrono::steady_clock::now() - start_).count();
  }

 private:
  std::chrono::steady_clock::time_point start_ = std::chrono::steady_clock::now();
};

// A download of which only the choice of chunks is done. Each neighbour gets the chunks in an order
// of its own, as fast as we do, and was up to kAhead of them ahead when we came.
class Download {
 public:
  Download(ChunkIndex chunks, const Random& random)
      : availability_(chunks), taken_(chunks), picker_(random.fork("picker")) {
    Random lots = random.fork("neighbours");
    std::vector<ChunkIndex> order(chunks);
    for (ChunkIndex chunk = 0; chunk < chunks; ++chunk) {
      order[chunk] = chunk;
      availability_.open(chunk);
    }
    for (std::size_t i = 0; i < kNeighbours; ++i) {
      lots.shuffle(order);
      neighbours_.push_back({order, Bitfield(chunks)});
      gain(neighbours_.back(), static_cast<ChunkIndex>(kAhead * lots.unit() * chunks));
    }
  }

  // Seconds that it takes to choose all chunks, without what happens in between.
  double run() {
    double seconds = 0;
    while (availability_.open_count() > 0) {
      const Stopwatch watch;
      for (ChunkIndex i = 0; i < kBatch; ++i) pick();
      seconds += watch.seconds();
      for (Neighbour& neighbour : neighbours_) gain(neighbour, kBatch);
    }
    return seconds;
  }

 private:
  static constexpr std::size_t kNeighbours = 16;
  static constexpr double kAhead = 0.2;
  static constexpr ChunkIndex kBatch = 16;  // so that the clock costs little

  struct Neighbour {
    std::vector<ChunkIndex> order;
    Bitfield have;
    ChunkIndex cursor = 0;
  };

  void gain(Neighbour& neighbour, ChunkIndex chunks) {
    for (; chunks > 0 && !neighbour.have.all(); --chunks) {
      const ChunkIndex chunk = neighbour.order[neighbour.have.count()];
      neighbour.have.set(chunk);
      availability_.add(chunk);
    }
  }

  void pick() {
    Neighbour& neighbour = neighbours_[turn_++ % kNeighbours];
    const auto chunk = picker_.pick(availability_, neighbour.have, taken_, neighbour.cursor);
    if (!chunk) return;
    taken_.set(*chunk);
    availability_.close(*chunk);
  }

  peer::Availability availability_;
  Bitfield taken_;
  peer::ChunkPicker picker_;
  std::vector<Neighbour> neighbours_;
  std::size_t turn_ = 0;
};

double nanoseconds_per_pick(ChunkIndex chunks) {
  constexpr ChunkIndex kPicks = 200'000;
  const Random random(chunks);
  double seconds = 0;
  for (ChunkIndex picks = 0; picks < kPicks; picks += chunks)
    seconds += Download(chunks, random.fork(std::to_string(picks))).run();
  return seconds * 1e9 / kPicks;
}

}  // namespace

int main(int count, char** arguments) {
  nlohmann::ordered_json json;
  for (auto round = count > 1 ? std::strtoul(arguments[1], nullptr, 10) : 5; round > 0; --round) {
    for (const ChunkIndex chunks : {1'000, 10'000, 100'000})
      json[std::to_string(chunks)].push_back(nanoseconds_per_pick(chunks));
  }
  std::puts(json.dump().c_str());
}
