#include "content/byte_source.h"

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <deque>
#include <mutex>

namespace p2p {
namespace {

Status outcome_of(BlockingRead& read, const std::stop_token& stop) {
  while (!stop.stop_requested())
    if (const auto outcome = read.wait(std::chrono::hours(1), stop)) return *outcome;
  return interrupted_error("interrupted");
}

}  // namespace

ByteSource::Read next_read_number() {
  static std::atomic<ByteSource::Read> next = ByteSource::Read{1} << 63;
  return next++;
}

struct BlockingRead::State {
  std::stop_source ended;
  std::mutex mutex;
  std::condition_variable_any changed;
  std::optional<Status> outcome;  // guarded by mutex; also set by a cancellation
};

BlockingRead::BlockingRead(ByteSource& source, std::uint64_t offset, MutableBytes out)
    : source_(source), state_(std::make_shared<State>()) {
  source.read_in_background(number_, offset, out.size(),
                            [state = state_, out](const Result<ByteView>& bytes) {
                              const std::lock_guard lock(state->mutex);
                              if (state->outcome) return;
                              // GCC 12 makes a byte loop of std::ranges::copy.
                              if (bytes) std::copy(bytes->begin(), bytes->end(), out.begin());
                              state->outcome = bytes ? Status() : bytes.error();
                              state->ended.request_stop();
                              state->changed.notify_one();
                            });
}

BlockingRead::~BlockingRead() {
  std::unique_lock lock(state_->mutex);
  if (std::exchange(state_->outcome, Status())) return;
  lock.unlock();
  source_.cancel(number_);
}

std::optional<Status> BlockingRead::wait(Duration timeout, const std::stop_token& stop) {
  std::unique_lock lock(state_->mutex);
  state_->changed.wait_for(lock, stop, timeout, [this] { return state_->outcome.has_value(); });
  return state_->outcome;
}

std::stop_token BlockingRead::ended() const { return state_->ended.get_token(); }

Status read_blocking(ByteSource& source, std::uint64_t offset, MutableBytes out,
                     const std::stop_token& stop) {
  BlockingRead read(source, offset, out);
  return outcome_of(read, stop);
}

Status read_range(ByteSource& source, std::uint64_t first, std::uint64_t end, const Layout& layout,
                  const std::function<Status(ByteView)>& sink, const std::stop_token& stop) {
  // Several reads hide the round trip to an agent.
  constexpr std::size_t kReadsInFlight = 4;
  struct Block {
    Block(ByteSource& from, std::uint64_t offset, Bytes buffer)
        : bytes(std::move(buffer)), read(from, offset, bytes) {}
    Bytes bytes;
    BlockingRead read;
  };
  std::deque<Block> blocks;
  for (Bytes spare; first < end || !blocks.empty(); blocks.pop_front()) {
    for (; first < end && blocks.size() < kReadsInFlight; first += blocks.back().bytes.size()) {
      spare.resize(std::min(layout.left_in_chunk(first), end - first));
      blocks.emplace_back(source, first, std::exchange(spare, {}));
    }
    P2P_TRY(outcome_of(blocks.front().read, stop));
    P2P_TRY(sink(blocks.front().bytes));
    spare = std::move(blocks.front().bytes);
  }
  return {};
}

}  // namespace p2p
