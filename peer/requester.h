// Requester: chooses which chunks a swarm requests, and from whom. It keeps one window over all
// neighbours, within the host's Budget, and spends it on the least loaded neighbour that has
// something useful. Late requests are repeated elsewhere.
#pragma once

#include <cmath>
#include <optional>
#include <vector>

#include "peer/advertiser.h"
#include "peer/budget.h"
#include "peer/chunk_picker.h"
#include "peer/request_ledger.h"
#include "peer/request_window.h"

namespace p2p::peer {

class Requester {
 public:
  Requester(SwarmState& state, RequestLedger& ledger, Advertiser& advertiser, Budget& budget,
            SwarmTag tag, Random random, Time now);

  // See the methods of Swarm with these names. set_reading() returns whether anything changed.
  bool set_reading(std::vector<ChunkIndex> from, bool only, Time now);
  void set_priority(Priority priority) {
    was_raised_ |= priority < priority_;
    priority_ = priority;
  }
  void set_unwritten(std::uint32_t chunks) { unwritten_ = chunks; }
  void set_local(Neighbour& neighbour) { neighbour.is_local = has_local_ = true; }
  Hunger hunger() const;
  Duration round_trip() const { return window_.least_round_trip(); }
  bool is_deferred() const { return is_deferred_; }
  bool is_only_reading() const { return only_reading_; }

  // Before the ledger is told. `ask` is null if no request takes the bytes.
  void on_data(const Ask* ask, std::uint32_t bytes, Time now);
  void on_timeout(Time now);
  // Handles the neighbour's late requests. Returns a Bye if it is stuck.
  std::optional<Bye> check_deadlines(Neighbour& neighbour, Time now);
  // After each input: sends requests.
  void update(Time now);

  bool has_space() const { return !state_.completed && outstanding() < window(); }
  bool has_wanted_chunk(const Neighbour& neighbour) const;
  // See Swarm::is_busy_with().
  bool is_receiving_from(const Neighbour& neighbour, Time now) const;

 private:
  std::uint32_t outstanding() const;
  std::uint32_t window() const;
  std::uint32_t window_without_extras() const;
  bool has_extra_space() const;
  bool has_memory() const { return std::max(ledger_.live(), unwritten_) < max_unwritten_; }
  bool may_exceed_window() const;
  // A duplicate pays only on a link that has nothing as urgent to do.
  bool may_duplicate() const { return !claim_.has_rival(); }
  ChunkIndex open_count() const { return state_.neighbours.availability().open_count(); }

  struct Avoidance {
    bool covers(const Neighbour& neighbour, Time now) const;

    double interval = HUGE_VAL;   // from which on a neighbour is avoided
    Neighbour* seeder = nullptr;  // that sets it
    bool avoids_unknown = false;
  };

  Avoidance avoidance(Time now) const;
  void review_avoided(Time now);
  Neighbour* least_loaded(bool overdue_too, Time now);
  Neighbour* other_source(const Neighbour& first, ChunkIndex chunk, Time now) const;
  std::optional<ChunkIndex> pick(Neighbour& neighbour);
  std::optional<ChunkIndex> pick_from_seeder(Neighbour& neighbour);
  std::optional<ChunkIndex> pick_for_readers(Neighbour& neighbour) const;
  bool feeds_swarm(const Neighbour& neighbour) const;
  void repeat(Neighbour& first, Ask& ask, Neighbour& second, Time now);
  bool keeps_to_site(Time now) const;
  void tell_priority(Neighbour& neighbour, Time now);
  void request(Neighbour& neighbour, ChunkIndex chunk, Time now);

  void fill_window(Time now);
  void ask_ready_seeder(Time now);
  void run_endgame(Time now);
  void cancel_spare_anys(Time now);
  void make_way(Time now);
  bool has_idle_seeder(Time now) const;
  std::optional<Bye> check_stuck(Neighbour& neighbour, Time now);
  void on_overdue(Neighbour& neighbour, Ask& ask, Time now);
  void count_useful_neighbours(Time now);

  SwarmState& state_;
  const Tuning& tuning_;
  RequestLedger& ledger_;
  Advertiser& advertiser_;
  Budget::Claim claim_;
  Priority priority_ = Priority::kNormal;
  std::uint32_t unwritten_ = 0;
  const std::uint32_t max_unwritten_;
  const std::uint32_t chunk_bytes_;  // to fetch, in the mean
  const std::uint32_t relay_window_;
  bool only_reading_ = false;
  bool has_local_ = false;
  bool is_deferred_ = false;
  bool pauses_search_ = false;  // for new neighbours
  bool was_raised_ = false;     // the priority, since the last update()
  bool has_few_useful_ = false;
  Time count_useful_at_{};
  std::vector<ChunkIndex> reading_;
  RequestWindow window_;
  Random random_;
  ChunkPicker picker_;
};

}  // namespace p2p::peer
