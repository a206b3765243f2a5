// OutlineService: answers a swarm's neighbours who ask for the outline of the content and for
// details of it. Who is complete makes the outline when it is first asked, in the background, and
// keeps it for a while (SegmentIndexCache); who got one itself passes it on.
//
// Peers mostly lack the same ranges. If they do not, the outlines of their ranges could cost many
// passes over the content; so after one such pass, further peers get the outline of all of it.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <stop_token>
#include <utility>
#include <vector>

#include "net/lifetime.h"
#include "net/loop.h"
#include "net/transport/transport.h"
#include "node/swarm/segment_index_cache.h"

namespace p2p::node {

// Made at once, for all neighbours together: the disk has other work too.
inline constexpr int kDetailJobs = 2;

class OutlineService {
 public:
  OutlineService(net::Loop& loop, net::Transport& transport);
  // What runs in the background stops soon, and finds nobody there.
  ~OutlineService();

  // From now on all of the content can be read.
  void set_complete(std::shared_ptr<const net::ContentIo> io);
  // From another, to be passed on. They are as good as what they were got from.
  void keep(std::shared_ptr<const Outline> outline);
  void keep_detail(const SegmentIndexCache::GroupRun& run, Bytes detail);

  // Answered by one OutlinePart, at once or when the outline has been made.
  void on_request(net::ConnectionId id, const peer::OutlineRequest& request);
  // Answered by one DetailPart. False: it asks for too many at once.
  bool on_request(net::ConnectionId id, const peer::DetailRequest& request);
  void forget(net::ConnectionId id);

 private:
  using GroupRun = SegmentIndexCache::GroupRun;
  struct DetailJob {
    net::ConnectionId id;
    GroupRun run;
    std::shared_ptr<const Outline> outline;
  };
  struct Waiting {
    net::ConnectionId id;
    peer::OutlineRequest request;
  };
  bool can_make(const ByteRuns& ranges) const;
  void make_outline(const ByteRuns& ranges);
  void set_outline(std::shared_ptr<const Outline> outline);
  SegmentIndexCache::Kept outline(std::uint64_t scope) const {
    return cache_.find(owner_, {.scope = scope});
  }
  void make_details();
  void answer(net::ConnectionId id, const GroupRun& run, Bytes detail);

  net::Loop& loop_;
  net::Transport& transport_;
  std::shared_ptr<const net::ContentIo> io_;  // null: we are not complete
  SegmentIndexCache& cache_ = SegmentIndexCache::of_process();
  const std::uint64_t owner_ = cache_.new_owner();
  bool making_ = false;
  std::uint64_t ranged_bytes_ = 0;                 // read for outlines of ranges
  std::uint64_t too_many_bytes_ = UINT64_MAX;      // their outline was too long
  Time next_try_{};                                // after it could not be made
  std::vector<Waiting> waiting_;                   // for the outline
  std::deque<DetailJob> details_;                  // to be made
  std::map<net::ConnectionId, std::size_t> owed_;  // details, to whom
  int detail_jobs_ = 0;
  std::stop_source stop_;
  net::Lifetime lifetime_;
};

}  // namespace p2p::node
