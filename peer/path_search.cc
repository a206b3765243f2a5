#include "peer/path_search.h"

#include <algorithm>

#include "base/backoff.h"

namespace p2p::peer {
namespace {

// A download is long if it has this much left. With fewer chunks, a trial would only duplicate
// requests.
constexpr Duration kMinTimeLeft = std::chrono::seconds(2);
constexpr ChunkIndex kMinChunksLeft = 16;
// A trial lasts until its path has delivered this many chunks, and has left its slow start.
constexpr std::uint64_t kTrialChunks = 8;
constexpr Duration kMinTrialTime = std::chrono::milliseconds(300);
// It is lost if this many arrive in all, and this time passes, before that.
constexpr std::uint64_t kMaxChunksBesideTrial = 64;
constexpr Duration kMaxTrialTime = std::chrono::seconds(2);
constexpr double kFasterRatio = 2;
constexpr Duration kFirstPathPause = std::chrono::seconds(2);
constexpr Duration kLastPathPause = std::chrono::minutes(5);

// No netmask is known. The network is the shortest prefix, in bytes, that tells the address from
// the one in use.
Bytes network_of(const IpAddress& address, const IpAddress& in_use) {
  const ByteView bytes = address.bytes();
  const auto differs = std::ranges::mismatch(bytes, in_use.bytes()).in1;
  return {bytes.begin(), differs == bytes.end() ? differs : differs + 1};
}

}  // namespace

ExtraConnections::Changes PathSearch::on_chunk(const PeerConnection& first, ConnectionId sender,
                                               const Swarm& swarm, Time now) {
  chunks_ += 1;
  first_chunk_at_ = std::min(first_chunk_at_, now);

  ExtraConnections::Changes changes;
  for (Path& path : paths_) {
    path.chunks += path.extra == sender;
    if (path.is_on_trial && judge(path, swarm, now)) changes.retired.push_back(path.extra);
  }

  if (first.other_addresses.empty() || !is_long(swarm, now)) return changes;
  for (const Endpoint& endpoint : first.other_addresses)
    if (open(first, endpoint, now)) changes.dials.push_back({first.id, endpoint});
  return changes;
}

bool PathSearch::is_long(const Swarm& swarm, Time now) const {
  if (swarm.is_deferred() || swarm.missing() < kMinChunksLeft) return false;
  const double chunk_seconds = to_seconds(now - first_chunk_at_) / static_cast<double>(chunks_);
  return swarm.missing() * chunk_seconds >= to_seconds(kMinTimeLeft);
}

bool PathSearch::judge(Path& path, const Swarm& swarm, Time now) {
  const PeerConnection* const extra = connections_.find(path.extra);
  if (extra == nullptr || !extra->has_joined()) return false;

  const Duration lasted = now - path.since;
  const bool is_measured = path.chunks >= kTrialChunks && lasted >= kMinTrialTime;
  const bool is_lost =
      chunks_ >= path.all_chunks_before + kMaxChunksBesideTrial && lasted >= kMaxTrialTime;
  if (!is_measured && !is_lost) return false;

  const bool is_faster = is_measured && kFasterRatio * swarm.chunk_seconds(path.extra) <=
                                            swarm.chunk_seconds(path.first);
  end_trial(path, is_faster, now);
  return !is_faster;
}

void PathSearch::end_trial(Path& path, bool is_faster, Time now) {
  Network& network = *path.network;
  path.is_on_trial = false;
  network.is_faster = is_faster;
  network.next_trial = now + Backoff(kFirstPathPause, kLastPathPause).after(++network.trials);
}

bool PathSearch::open(const PeerConnection& first, const Endpoint& endpoint, Time now) {
  Bytes prefix = network_of(endpoint.address, first.remote.address);
  if (networks_.size() == kMaxSearchedNetworks && !networks_.contains(prefix)) return false;
  Network& network = networks_[std::move(prefix)];
  if (!network.is_faster && now < network.next_trial) return false;

  auto path = std::ranges::find_if(paths_, [&](const Path& each) {
    return each.first == first.id && each.endpoint == endpoint;
  });
  if (path == paths_.end())
    path = paths_.insert(path, {first.id, endpoint, &network});
  else if (path->extra != 0 || now < path->since + kExtraRedialPause)
    return false;

  *path = {first.id, endpoint, &network, 0, !network.is_faster, now, 0, chunks_};
  network.next_trial = kNever;
  return true;
}

void PathSearch::on_dialled(ConnectionId first, const Endpoint& endpoint, ConnectionId extra) {
  for (Path& path : paths_)
    if (path.first == first && path.endpoint == endpoint) path.extra = extra;
}

void PathSearch::on_closed(ConnectionId connection, Time now) {
  for (Path& path : paths_) {
    if (path.first != connection && path.extra != connection) continue;
    if (path.is_on_trial) end_trial(path, false, now);
    path.extra = 0;
    path.since = now;
  }
  std::erase_if(paths_, [&](const Path& each) { return each.first == connection; });
}

Endpoint PathSearch::best_address(const PeerConnection& neighbour) const {
  for (const Path& path : paths_)
    if (path.first == neighbour.id && path.extra != 0 && path.network->is_faster)
      return path.endpoint;
  return *neighbour.listens;
}

}  // namespace p2p::peer
