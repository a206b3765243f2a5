// One host fetches many contents from three holders, and one of these stalls.
#include <catch2/catch.hpp>
#include <deque>
#include <map>

#include "tests/peer/probe.h"

using namespace p2p;
using namespace p2p::peer;
using namespace std::chrono_literals;

namespace {

class ThreeHolders {
 public:
  static constexpr double kLinkRate = 2.5e6;
  static constexpr ChunkIndex kAllChunks = 320;

  // From its third second on, the first holder sends at `stalled_rate`. At 0 it is silent.
  ThreeHolders(SwarmTag contents, double stalled_rate, std::uint64_t seed)
      : stalled_rate_(stalled_rate), random_(seed) {
    const auto chunks = static_cast<ChunkIndex>(kAllChunks / contents);
    for (SwarmTag tag = 0; tag < contents; ++tag) {
      Swarm& swarm = swarms_.emplace_back(scheduler_, tag, SwarmConfig(), layout_of(chunks),
                                          Bitfield(chunks), Random(seed + tag), now_);
      for (ConnectionId holder = 1; holder <= 3; ++holder) {
        PeerId peer;
        peer.bytes[0] = static_cast<std::uint8_t>(holder);
        swarm.on_connected(holder, peer, now_);
        swarm.on_message(holder, Chunks{Bitfield(chunks, true)}, now_);
      }
    }
  }

  // The time until all contents are complete, as a multiple of the link's bound.
  double run() {
    while (now_ < Time() + 100s && !std::ranges::all_of(swarms_, &Swarm::complete)) {
      now_ += kStep;
      for (Swarm& swarm : swarms_)
        if (swarm.next_timeout() <= now_) swarm.on_timeout(now_);
      while (const auto tag = scheduler_.poll_woken(now_)) swarms_[*tag].on_timeout(now_);
      for (SwarmTag tag = 0; tag < swarms_.size(); ++tag)
        while (const auto action = swarms_[tag].poll_action()) on_action(tag, *action);
      for (auto& [key, flow] : flows_) read_messages(swarms_[key.first], key.second, flow);
      send_data();
    }
    return to_seconds(now_ - Time()) * kLinkRate / (kAllChunks * kTestChunkBytes);
  }

 private:
  static constexpr Duration kStep = 10ms, kRoundTrip = 50ms;
  struct Flow {
    std::deque<std::pair<Time, Message>> unread;
    std::deque<ChunkIndex> queue;
    std::uint32_t sent = 0;  // of the first in the queue
    bool is_dropped = false, is_closed = false;
  };

  bool is_stalled(ConnectionId holder) const { return holder == 1 && now_ > Time() + 2s; }

  void on_action(SwarmTag tag, const SwarmAction& action) {
    if (const auto* sent = std::get_if<SendMessage>(&action))
      flows_[{tag, sent->connection}].unread.emplace_back(now_ + kRoundTrip, sent->message);
    if (const auto* end = std::get_if<Disconnect>(&action))
      flows_[{tag, end->connection}] = {.is_closed = true};
    if (const auto* drop = std::get_if<DropChunk>(&action)) {
      Flow& flow = flows_[{tag, drop->connection}];
      flow.is_dropped |= flow.sent > 0 && flow.queue.front() == drop->chunk;
    }
  }

  void read_messages(Swarm& swarm, ConnectionId holder, Flow& flow) {
    if (flow.is_closed || (is_stalled(holder) && stalled_rate_ == 0)) return;
    for (; !flow.unread.empty() && flow.unread.front().first <= now_; flow.unread.pop_front()) {
      const Message& message = flow.unread.front().second;
      if (const auto* request = std::get_if<Request>(&message)) {
        request->chunk == kAnyChunk ? give_any(swarm, holder, flow)
                                    : flow.queue.push_back(request->chunk);
      } else if (const auto* cancel = std::get_if<Cancel>(&message)) {
        const auto found = std::ranges::find(flow.queue, cancel->chunk);
        if (found == flow.queue.end()) continue;
        if (found == flow.queue.begin() && flow.sent > 0) {
          flow.is_dropped = true;
          continue;
        }
        flow.queue.erase(found);
        swarm.on_message(holder, Reject{cancel->chunk, RejectReason::kCancelled}, now_);
      }
    }
  }

  std::uint32_t load_of(ConnectionId holder) const {
    std::size_t load = 0;
    for (const auto& [key, flow] : flows_) load += key.second == holder ? flow.queue.size() : 0;
    return static_cast<std::uint32_t>(load);
  }

  void give_any(Swarm& swarm, ConnectionId holder, Flow& flow) {
    const ChunkIndex count = swarm.have().size();
    const auto start = static_cast<ChunkIndex>(random_.below(count));
    for (ChunkIndex i = 0; i < count; ++i) {
      const ChunkIndex chunk = (start + i) % count;
      if (swarm.have().test(chunk) || std::ranges::count(flow.queue, chunk) > 0) continue;
      flow.queue.push_back(chunk);
      return swarm.on_message(holder, Give{chunk, load_of(holder)}, now_);
    }
    swarm.on_message(holder, Reject{kAnyChunk, RejectReason::kBusy}, now_);
  }

  void send_data() {
    std::map<bool, double> active;  // by whether the holder has stalled
    for (const auto& [key, flow] : flows_) active[is_stalled(key.second)] += !flow.queue.empty();
    for (auto& [key, flow] : flows_) {
      if (flow.queue.empty()) continue;
      const auto [tag, holder] = key;
      const double rate = is_stalled(holder) ? stalled_rate_ : kLinkRate;
      const auto share =
          static_cast<std::uint32_t>(rate * to_seconds(kStep) / active[is_stalled(holder)]);
      const std::uint32_t bytes = std::min(share, kTestChunkBytes - flow.sent);
      if (bytes == 0) continue;
      const ChunkIndex chunk = flow.queue.front();
      Swarm& swarm = swarms_[tag];
      flow.is_dropped ? swarm.on_dropped_data(holder, chunk, bytes, now_)
                      : swarm.on_data(holder, chunk, bytes, now_);
      if ((flow.sent += bytes) < kTestChunkBytes) continue;
      flow.queue.pop_front();
      flow.sent = 0;
      if (!std::exchange(flow.is_dropped, false)) swarm.on_chunk_verified(holder, chunk, now_);
    }
  }

  const double stalled_rate_;
  Random random_;
  Time now_{};
  Scheduler scheduler_;
  std::deque<Swarm> swarms_;
  std::map<std::pair<SwarmTag, ConnectionId>, Flow> flows_;
};

}  // namespace

TEST_CASE("a stalled holder does not hold up contents that other holders have") {
  const SwarmTag contents = GENERATE(1, 3, 10, 20);
  const double stalled_rate = GENERATE(0, 25e3);
  for (std::uint64_t seed = 100; seed <= 500; seed += 100) {
    CAPTURE(contents, stalled_rate, seed);
    CHECK(ThreeHolders(contents, stalled_rate, seed).run() < 1.5);
  }
}
