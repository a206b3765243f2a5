// Chunks on the links, and what hosts do with them.
#include <algorithm>
#include <cinttypes>
#include <cmath>
#include <utility>

#include "absl/strings/str_cat.h"
#include "base/check.h"
#include "tools/lab/sim/world.h"

namespace p2p::sim {
namespace {

// A receiver is told of a chunk's first bytes, of its last, and this often in between.
constexpr std::uint32_t kFirstBytes = 1448;
constexpr Duration kProgressInterval = std::chrono::milliseconds(200);
// Less than this is rounding.
constexpr double kRoundingBytes = 0.5;
// A disk that loses chunks loses this share of what it is to read.
constexpr double kLostReads = 0.02;

bool contains(const ChunkList& list, ChunkIndex chunk) {
  return std::find(list.begin(), list.end(), chunk) != list.end();
}

// Returns whether it was there.
bool erase(ChunkList& list, ChunkIndex chunk) {
  const auto found = std::find(list.begin(), list.end(), chunk);
  if (found == list.end()) return false;
  list.erase(found);
  return true;
}

}  // namespace

void World::begin_send(EndIndex index, ChunkIndex chunk) {
  End& end = ends_[index];
  if (!end.open) return;
  if (loses_chunks_at(index) && loss_random_.chance(kLostReads)) {
    events_.push(now_, EventKind::kUnreadable, index, chunk);
    return;
  }
  end.queue.push_back({chunk, content_of(end.session).layout.length_of(chunk)});
  check_cap(end.session, "sends on a connection", end.queue.size(), peer::kMaxQueuedRequests);
  if (end.queue.size() == 1) start_flow(index);
}

// The first of the queue goes on the links, where the flow may stand already.
void World::start_flow(EndIndex index) {
  End& end = ends_[index];
  const Send& send = end.queue.front();
  end.left = send.length;
  end.updated = now_;
  // The last byte is told of with the whole chunk: what was all told of is at its end for a swarm.
  end.told = std::min(send.length - 1, kFirstBytes);
  if (end.told > 0)
    events_.push(arrival(index ^ 1), EventKind::kData, index ^ 1, send.chunk, end.told);
  if (!is_cut(index)) resume_flow(index);
}

void World::resume_flow(EndIndex index) {
  if (links_.flows(index)) return schedule_end(index);
  const Network network = ends_[index].network;
  const Host& from = host_at(index);
  const Host& to = host_at(index ^ 1);
  if (from.rack == to.rack || network == Network::kSecond) {
    links_.start(index, std::array{from.on(network).up, to.on(network).down});
  } else {
    links_.start(
        index, std::array{from.first.up, rack_up_[from.rack], rack_down_[to.rack], to.first.down});
  }
}

void World::stop_flow(EndIndex index) {
  if (links_.flows(index)) links_.stop(index);
  ends_[index].rate = 0;
}

void World::next_send(EndIndex index) {
  End& end = ends_[index];
  end.queue.erase(end.queue.begin());
  if (!end.queue.empty()) return start_flow(index);
  stop_flow(index);
}

void World::drop_queue(EndIndex index) {
  End& end = ends_[index];
  if (end.queue.empty()) return;
  advance(index);
  end.queue.clear();
  stop_flow(index);
}

// What went out since it was last asked.
void World::advance(EndIndex index) {
  End& end = ends_[index];
  const double bytes = std::min(end.rate * to_seconds(now_ - end.updated), end.left);
  end.left -= bytes;
  Session& session = sessions_[end.session];
  session.report.sent_bytes += bytes;
  sent_over_time_.add(session.host >= scenario_.peers, bytes, end.updated, now_);
  end.updated = now_;
  if (scenario_.racks > 1 && host_at(index).rack != host_at(index ^ 1).rack)
    cross_rack_bytes_ += bytes;
}

// An event that turns out to be too early looks again; so a later end needs no new one.
void World::schedule_end(EndIndex index) {
  End& end = ends_[index];
  if (end.rate <= 0) return;
  const double seconds = end.left / end.rate;
  const Time at = now_ + Duration{static_cast<Duration::rep>(std::ceil(seconds * 1e9))};
  if (at - now_ > kProgressInterval && end.progress_at == kNever) {
    end.progress_at = now_ + kProgressInterval;
    events_.push(end.progress_at, EventKind::kProgress, index);
  }
  if (end.scheduled <= at) return;
  end.scheduled = at;
  events_.push(at, EventKind::kFlowEnd, index);
}

void World::settle_flows() {
  links_.settle();
  for (const FlowId flow : links_.changed()) {
    advance(flow);
    ends_[flow].rate = links_.rate(flow);
    schedule_end(flow);
  }
}

void World::on_flow_end(EndIndex index) {
  End& end = ends_[index];
  if (end.scheduled != now_) return;
  end.scheduled = kNever;
  if (end.queue.empty()) return;
  advance(index);
  if (end.left > kRoundingBytes) return schedule_end(index);
  const Send send = end.queue.front();
  events_.push(arrival(index ^ 1), EventKind::kChunkArrived, index ^ 1, send.chunk,
               send.length - end.told);
  next_send(index);
  if (is_of_origin(index)) return read_on(ends_[index ^ 1].session, send.chunk + 1);
  end_send(index, send.chunk, peer::SendResult::kSent);
}

void World::end_send(EndIndex end, ChunkIndex chunk, peer::SendResult result) {
  core_at(end).on_send_ended(end + 1, chunk, result, now_);
  drain(ends_[end].session);
}

void World::on_progress(EndIndex index) {
  End& end = ends_[index];
  end.progress_at = kNever;
  if (end.queue.empty()) return;
  advance(index);
  const Send& send = end.queue.front();
  const auto out = std::min(static_cast<std::uint32_t>(send.length - end.left), send.length - 1);
  if (out > end.told) {
    events_.push(arrival(index ^ 1), EventKind::kData, index ^ 1, send.chunk, out - end.told);
    end.told = out;
  }
  schedule_end(index);
  if (is_of_origin(index)) return;
  core_at(index).on_send_progress(index + 1, send.chunk, out, now_);
  drain(end.session);
}

void World::stop_send(EndIndex index, ChunkIndex chunk) {
  End& end = ends_[index];
  if (!end.open) return;
  const auto found = std::find_if(end.queue.begin(), end.queue.end(),
                                  [&](const Send& send) { return send.chunk == chunk; });
  if (found == end.queue.end()) return;  // it is out, and was told to be
  if (found == end.queue.begin()) {
    advance(index);
    if (end.left <= kRoundingBytes) return;  // as out as that: on_flow_end() tells it next
    const auto out = static_cast<std::uint32_t>(found->length - end.left);
    if (out > end.told)
      events_.push(arrival(index ^ 1), EventKind::kData, index ^ 1, chunk, out - end.told);
    next_send(index);
  } else {
    end.queue.erase(found);
  }
  events_.push(now_, EventKind::kSendStopped, index, chunk);
}

void World::deliver_data(EndIndex to, ChunkIndex chunk, std::uint32_t bytes) {
  const End& end = ends_[to];
  if (!end.open || !is_alive(to) || is_of_origin(to ^ 1)) return;
  const auto kind = contains(end.dropped, chunk) ? peer::DataKind::kDropped : peer::DataKind::kPart;
  core_at(to).on_data(to + 1, chunk, bytes, kind, now_);
  drain(end.session);
}

void World::on_chunk_arrived(EndIndex to, ChunkIndex chunk, std::uint32_t bytes) {
  End& end = ends_[to];
  if (!end.open || !is_alive(to)) return;
  if (is_of_origin(to ^ 1)) return on_read(to, chunk);
  Host& host = hosts_[session_at(to).host];
  // Before the swarm hears of it, for it may ask for the chunk anew at once.
  const bool dropped = erase(end.dropped, chunk);
  if (!dropped && !expect_no_more(to, chunk))
    broken(ends_[to ^ 1].session, absl::StrCat("it sends chunk ", chunk, ", not asked for"));
  core_at(to).on_data(to + 1, chunk, bytes,
                      dropped ? peer::DataKind::kDropped : peer::DataKind::kLast, now_);
  drain(end.session);
  if (dropped) return;
  const bool corrupt = lies_at(to ^ 1);
  if (trace_file_ != nullptr && !corrupt)
    std::fprintf(trace_file_, "chunk %.9f %u %" PRIu64 " %u\n", to_seconds(now_.time_since_epoch()),
                 session_at(to).host, content_of(end.session).first_chunk + chunk,
                 session_at(to ^ 1).host);
  if (corrupt) {
    core_at(to).on_corrupt(to + 1, end.peer, chunk, now_);
    return drain(end.session);
  }
  if (scenario_.disk == 0) return on_verified(to, chunk, end.life);
  host.disk_free_at =
      std::max(host.disk_free_at, now_) +
      from_seconds(content_of(end.session).layout.length_of(chunk) / scenario_.disk);
  events_.push(host.disk_free_at, EventKind::kVerified, to, chunk, end.life);
  drain(end.session);
}

void World::on_verified(EndIndex to, ChunkIndex chunk, std::uint32_t life) {
  const End& end = ends_[to];
  Session& session = sessions_[end.session];
  if (!session.core || session.core->life != life) return;
  session.verified.set(chunk);
  core_at(to).on_verdict(to + 1, chunk, peer::Verdict::kVerified, now_);
  drain(end.session);
}

// --- what was asked for, as net/connection/chunk_inbox.cc and the window see it

void World::expect(EndIndex index, ChunkIndex chunk) {
  End& end = ends_[index];
  if (!end.open || contains(end.expected, chunk)) return;  // named by a Give already
  end.expected.push_back(chunk);
  ++sessions_[end.session].core->on_way;
  check_window(end.session);
}

// Returns whether it was expected.
bool World::expect_no_more(EndIndex index, ChunkIndex chunk) {
  End& end = ends_[index];
  if (!erase(end.expected, chunk)) return false;
  --sessions_[end.session].core->on_way;
  return true;
}

void World::drop_expected(EndIndex index, ChunkIndex chunk) {
  if (ends_[index].open && expect_no_more(index, chunk)) ends_[index].dropped.push_back(chunk);
}

void World::note_asked(EndIndex index, const peer::Message& message) {
  End& end = ends_[index];
  if (!end.open) return;
  Core& core = *sessions_[end.session].core;
  const auto* request = std::get_if<peer::Request>(&message);
  const auto* cancel = std::get_if<peer::Cancel>(&message);
  if (request != nullptr && request->chunk == peer::kAnyChunk) {
    ++end.anys;
    ++core.on_way;
    check_window(end.session);
  } else if (cancel != nullptr && cancel->chunk == peer::kAnyChunk &&
             end.cancelled_anys < end.anys) {
    ++end.cancelled_anys;
    --core.on_way;
  }
}

void World::note_answer(EndIndex index, const peer::Message& message) {
  End& end = ends_[index];
  Core& core = *sessions_[end.session].core;
  const auto any_answered = [&](bool prefers_cancelled) {
    if (end.anys == 0) return;
    const bool cancelled =
        end.cancelled_anys == end.anys || (prefers_cancelled && end.cancelled_anys > 0);
    --end.anys;
    --(cancelled ? end.cancelled_anys : core.on_way);
  };
  if (const auto* give = std::get_if<peer::Give>(&message)) {
    any_answered(false);
    expect(index, give->chunk);
  } else if (const auto* reject = std::get_if<peer::Reject>(&message)) {
    if (reject->chunk == peer::kAnyChunk)
      return any_answered(reject->reason == peer::RejectReason::kCancelled);
    expect_no_more(index, reject->chunk);
    erase(end.dropped, reject->chunk);
  }
}

void World::forget_asked(EndIndex index) {
  End& end = ends_[index];
  Core& core = *sessions_[end.session].core;
  core.on_way -= static_cast<std::uint32_t>(end.expected.size()) + end.anys - end.cancelled_anys;
  end.expected.clear();
  end.dropped.clear();
  end.anys = end.cancelled_anys = 0;
}

void World::check_window(SessionIndex session) const {
  const std::size_t most = std::max<std::size_t>(
      scenario_.schedule.max_window_bytes / sessions_[session].core->window_unit, 1);
  // One that is overdue counts in the window no longer, and may be asked of one more.
  check_cap(session, "chunks on their way", sessions_[session].core->on_way, 2 * most);
}

}  // namespace p2p::sim
