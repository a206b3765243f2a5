// RepeatFill: makes a download copy identical files from its own store instead of fetching them.
//
// Chunks that may hold repeats are held back until a neighbour's list is here or overdue. A chunk
// that the list covers is then held until its sources are here, and is composed locally or
// requested as a partial chunk. If it does not match its hash, it is fetched whole.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <stop_token>
#include <vector>

#include "engine/download/checkpointer.h"
#include "node/swarm/swarm_session.h"
#include "storage/reuse/repeat_plan.h"

namespace p2p::engine {

class RepeatFill {
 public:
  // Before the session starts. Null if the file sizes rule out repeats that are worth a request.
  // `wanted` has size 0 if all chunks are. `failed` is told if the store cannot be written.
  static std::unique_ptr<RepeatFill> begin(node::SwarmSession& session,
                                           std::shared_ptr<const net::ContentIo> io,
                                           const Bitfield& have, const Bitfield& wanted,
                                           Checkpointer& disk,
                                           std::function<void(const Error&)> failed);
  ~RepeatFill() { stop(); }

  // As peer::Swarm::set_reading(). A reader never waits for sources that it has not asked for, and
  // with `only` no other chunks are composed.
  void set_reading(std::vector<ChunkIndex> chunks, bool only);
  void on_chunk(ChunkIndex chunk);
  // When the session has started, and then regularly.
  void tick(Time now);
  // Starts no more jobs, and releases the store once none runs.
  void stop();

  bool is_composing() const { return is_composing_; }
  std::uint64_t composed_bytes() const { return composed_bytes_; }

 private:
  RepeatFill(node::SwarmSession& session, std::shared_ptr<const net::ContentIo> io,
             Bitfield missing, Checkpointer& disk, std::function<void(const Error&)> failed);

  bool is_active() const { return !stop_.stop_requested() && session_.core().running(); }
  bool is_held(ChunkIndex chunk) const { return session_.core().swarm().is_held(chunk); }
  void on_list(const RepeatList& list);
  void serve_readers();
  void compose_next();
  void on_composed(const std::vector<ChunkIndex>& batch, const Result<Bitfield>& composed);

  node::SwarmSession& session_;
  std::shared_ptr<const net::ContentIo> io_;
  const Bitfield missing_;  // at the start
  Checkpointer& disk_;
  std::function<void(const Error&)> failed_;

  std::optional<RepeatPlan> plan_;
  std::vector<std::vector<ChunkIndex>> dependents_;  // by missing source
  std::vector<std::uint32_t> sources_left_;          // by chunk
  Bitfield composable_;                              // all sources are here, and no job has it
  bool is_composing_ = false;
  std::uint64_t composed_bytes_ = 0;

  std::vector<ChunkIndex> reading_;
  bool only_reading_ = false;
  Time starved_since_ = kNever;
  std::stop_source stop_;
};

}  // namespace p2p::engine
