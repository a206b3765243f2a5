// Tuning: the numbers of the scheduler. The product uses the defaults, and `p2p-sim --set` changes
// them.
#pragma once

#include <cstddef>
#include <cstdint>

#include "base/time.h"

namespace p2p::peer {

struct Tuning {
  using Milliseconds = std::chrono::milliseconds;
  using Seconds = std::chrono::seconds;

  // --- neighbours

  // A host dials until it has this many.
  std::size_t degree = 9;
  // It admits up to this many. With 50, a simulated swarm lost a fifth of its speed, since the
  // links of hosts with few neighbours were not all used.
  std::size_t max_neighbours = 18;
  // Slow neighbours take no place. A source has one more for this many chunks, or for each that it
  // has sent, so that it finds the fast hosts of a fleet; and the most while its uplink has room.
  std::size_t chunks_per_place = 8, most_places = 64;
  // A source introduces a fast host to this many others.
  std::size_t fast_degree = 4;
  // A host dials this many in other zones, unless it knows too few in its own.
  std::size_t far_degree = 3;
  std::size_t max_dialing = 8;
  std::size_t max_addresses = 2000;
  // It looks for more if fewer want the whole content, or fewer are of use. Where most hosts want a
  // part, the others then end a tenth sooner.
  std::size_t few_whole = 5, few_useful = 7;
  // Behind other contents a swarm gets little from any neighbour. It looks for new ones only this
  // long in each kBudgetWait.
  Duration search_time = Milliseconds(400);
  Duration keep_alive = Seconds(30), silence = Seconds(90);
  // Chunks verified within the time that a chunk takes to come in share one Have, but none waits
  // longer than this. The first after a pause goes at once.
  Duration tell_interval = Milliseconds(50);

  // --- the window of requests, over all neighbours; see RequestWindow

  std::uint32_t first_window_chunks = 2, min_window_chunks = 8;
  Duration window_time = Milliseconds(10);
  // Among peers that relay, a larger window idles the links less, but each hop takes longer. The
  // sum of both losses is least near the square root of the number of chunks, or at this many.
  std::uint32_t least_relay_window = 4;
  // A request behind fewer than this many gets a slot at once, so its first byte shows the round
  // trip.
  double served_at_once = 4;
  Duration rate_interval = Milliseconds(200);
  // A host of the site shares its link if it has connected, or had a chunk for this one, this
  // recently.
  Duration site_activity = Seconds(2);

  // --- which chunk is requested

  // Requests outside the window stop with this many windows of chunks left at the source.
  std::uint32_t few_windows = 2;
  std::uint32_t read_ahead_windows = 2;
  // One in this many requests of the window may wait at a neighbour that reads from an origin,
  // which may stall.
  std::uint32_t filling_share = 4;
  // Rarest first leaves early gaps open until the end, and a hash or a reader stops at the first.
  // So one in this many requests fills that gap. With all of them, large swarms take up to a sixth
  // longer.
  std::uint32_t ordered_share = 4;
  // A smaller content is hashed quickly after its download, so a seeder may choose its order.
  std::uint64_t min_ordered_bytes = std::uint64_t{64} * 1024 * 1024;
  // A sender has committed between these amounts, beside a round trip's worth, when a Cancel
  // arrives.
  std::uint64_t min_sent_ahead = std::uint64_t{64} * 1024;
  std::uint64_t max_sent_ahead = std::uint64_t{512} * 1024;
  // Cancelling for readers may waste one in this many received bytes.
  std::uint64_t waste_share = 50;

  // --- late requests

  // A request is overdue after this multiple of the time that the peer's own rate promises, plus
  // the floor.
  double overdue_factor = 3;
  Duration overdue_floor = Seconds(1);
  // A peer is dropped if it sends no byte for a request in this time; if its queue is long, in up
  // to this multiple.
  Duration stuck_after = Seconds(20);
  int max_stuck_factor = 10;
  // On a slow, full link a chunk may pause this long between two frames.
  Duration max_frame_gap = Seconds(5);
  // On a shared link, the endgame repeats only requests of this age.
  Duration shared_endgame_delay = Seconds(2);

  // --- uploads; see UploadQueue

  // Chunks being sent at once. A seeder has more slots, since everybody waits for its uplink, which
  // must not be held up by neighbours whose downlinks are busy.
  std::uint32_t first_slots = 1, upload_slots = 8, seeder_slots = 12;
  std::uint32_t sends_per_slot = 4;
  // The slots of a source that shares the first copies with others.
  std::uint32_t shared_source_slots = 3;
  // A send loses its slot after this multiple of the mean, within these bounds. Without the upper
  // one, a slow reader could raise the mean for everyone.
  int slot_timeout_factor = 8;
  Duration min_slot_timeout = Seconds(2), max_slot_timeout = Seconds(60);
  // The mean moves by this part with each send.
  int send_mean_parts = 8;
  // One send in this many ignores priorities, so that no neighbour starves.
  std::uint64_t sends_per_fair_send = 4;

  // --- unequal neighbours; see Paces and UplinkProbe

  // A neighbour is slow if its chunk takes this many times as long as another one's beside it, and
  // at least this long. Among slow ones it is fast within the second ratio.
  double slow_ratio = 3, fast_ratio = 1.6;
  Duration min_slow_time = Milliseconds(100);
  // A neighbour skips the line after a chunk that was this many times as quick as usual.
  double quick_ratio = 2;
  // Slow neighbours get this share of the uplink, until no fast one has been served for this long.
  double slow_share = 0.125;
  Duration contest_time = Seconds(2);
  // Neighbours that were never served may take one slot out of turn for this many chunks. Each
  // delays the first hop, which matters less for a large content.
  std::uint32_t chunks_per_trial_slot = 64;
  // The flows grow by the first factor, and pay if they raise the rate by the second.
  double uplink_step = 1.5, uplink_gain = 1.25;
  // No chunk is requested from a neighbour that takes this many times as long as a source.
  double avoided_ratio = 8;

  // --- several contents on one link; see Budget

  // After a pause of this length, the measurements of the link are forgotten.
  Duration idle_link = Seconds(1);
  // While few claims wait, their turns are this far apart, in time and in transfers.
  Duration turn_spacing = Milliseconds(400);
  std::uint64_t transfers_per_turn = 8;
  // While many do, at least one of these.
  Duration min_turn_spacing = Seconds(1);
  std::uint64_t min_transfers_per_turn = 4;
  // A claim is urgent beside those of a worse priority, and those that have this many times its
  // whole content left. It hardly delays them.
  std::uint64_t urgent_size_ratio = 4;
  // It has the link to itself at first, whatever LinkProbe makes of its slow start. Since its
  // source may be slow, that happens again only after a pause without urgent claims.
  Duration exclusive_time = Seconds(2), exclusive_pause = Seconds(10);
  // Otherwise each of its flows counts as this many.
  int urgent_weight = 8;
  // Ranks are similar up to this ratio of the bytes left.
  std::uint64_t similar_rank = 4;
  // Flows that share a bottleneck differ in speed by less than this ratio.
  double similar_speed = 4;
  double speed_decay = 0.9;            // for each transfer
  std::uint32_t pipelined_chunks = 4;  // for each flow
  // The link counts as busy with this share of its flows.
  double busy_share = 0.3;

  // --- LinkProbe

  // A period lasts this long, and until each concurrent transfer has been replaced this often.
  Duration min_probe_period = Milliseconds(100);
  std::uint32_t rounds_in_period = 2;
  std::uint32_t periods_per_probe = 12;
  // Rates within this ratio count as equal.
  double rate_noise = 1.4;
  double scale_decay = 0.75;
  // A rate that the budget did not limit says more about the link.
  double limited_rate_weight = 0.1, free_rate_weight = 0.5;
};

inline constexpr Tuning kDefaultTuning;

}  // namespace p2p::peer
