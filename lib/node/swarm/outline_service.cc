#include "node/swarm/outline_service.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "net/jobs.h"
#include "net/log.h"

namespace p2p::node {
namespace {

// Until a source that could not be read is read again for an outline.
constexpr Duration kRetryTime = std::chrono::minutes(1);

}  // namespace

OutlineService::OutlineService(net::Loop& loop, net::Transport& transport)
    : loop_(loop), transport_(transport) {}

OutlineService::~OutlineService() {
  stop_.request_stop();
  cache_.forget(owner_);
}

void OutlineService::set_complete(std::shared_ptr<const net::ContentIo> io) { io_ = std::move(io); }

void OutlineService::keep(std::shared_ptr<const Outline> outline) {
  if (!this->outline(outline->scope).outline) set_outline(std::move(outline));
}

void OutlineService::keep_detail(const GroupRun& run, Bytes detail) {
  cache_.keep(owner_, run, {nullptr, std::make_shared<const Bytes>(std::move(detail))});
}

void OutlineService::set_outline(std::shared_ptr<const Outline> outline) {
  auto encoded = std::make_shared<const Bytes>(encode_outline(*outline));
  const GroupRun itself{.scope = outline->scope};
  cache_.keep(owner_, itself, {std::move(outline), std::move(encoded)});
}

bool OutlineService::can_make(const ByteRuns& ranges) const {
  if (!io_ || io_->layout.total_bytes == 0 || net::Loop::now() < next_try_) return false;
  if (ranges.empty()) return io_->layout.total_bytes < too_many_bytes_;
  return ranges.back().end() <= io_->layout.total_bytes && bytes_of_runs(ranges) < too_many_bytes_;
}

void OutlineService::on_request(net::ConnectionId id, const peer::OutlineRequest& request) {
  std::shared_ptr<const Bytes> encoded = outline(outline_scope(request.ranges)).encoded;
  const bool covers_all =
      can_make({}) && io_->layout.total_bytes <= std::min(ranged_bytes_, kMaxOutlinedBytes);
  if (!encoded && covers_all) encoded = outline(0).encoded;

  if (!encoded && can_make(request.ranges)) {
    // Each is answered; who asks again and again is answered as often, on its lane.
    waiting_.push_back({id, request});
    if (!std::exchange(making_, true)) make_outline(covers_all ? ByteRuns() : request.ranges);
    // A neighbour that will not wait must not fill our memory.
    constexpr std::ptrdiff_t kMostWaiting = 4;
    const auto own = [&](const auto& one) { return one.id == id; };
    if (std::count_if(waiting_.begin(), waiting_.end(), own) > kMostWaiting)
      waiting_.erase(std::find_if(waiting_.begin(), waiting_.end(), own));
    return;
  }
  if (encoded)
    transport_.send_outline_part(id, request.offset, encoded);
  else
    transport_.send(id, peer::Message(peer::OutlinePart{}));
}

void OutlineService::make_outline(const ByteRuns& ranges) {
  const std::uint64_t bytes = ranges.empty() ? io_->layout.total_bytes : bytes_of_runs(ranges);
  ranged_bytes_ += bytes_of_runs(ranges);
  net::run_job(
      loop_, io_->reader->mount(), net::Loop::Job::kLong,
      [io = io_, ranges, stop = stop_.get_token()] {
        HashJob job;
        job.stop = stop;
        return p2p::make_outline(io->layout, *io->reader, job, ranges);
      },
      lifetime_.guard([this, bytes](Result<Outline> made) {
        making_ = false;
        if (made) {
          set_outline(std::make_shared<const Outline>(*std::move(made)));
        } else {
          if (made.error().code == ErrorCode::kLimit)
            too_many_bytes_ = bytes;
          else
            next_try_ = net::Loop::now() + kRetryTime;
          // Such a content is about to be replaced.
          if (made.error().cause != Cause::kSourceChanged)
            net::log_warn(
                absl::StrCat("cannot build the segment index, so peers with an older version must "
                             "fetch everything: ",
                             made.error().message));
        }
        for (const auto& [id, request] : std::exchange(waiting_, {})) on_request(id, request);
      }));
}

bool OutlineService::on_request(net::ConnectionId id, const peer::DetailRequest& request) {
  const GroupRun run{request.first, request.count, request.scope};
  const std::shared_ptr<const Bytes> kept =
      run.count > 0 ? cache_.find(owner_, run).encoded : nullptr;
  if (kept) {
    transport_.send(id, peer::Message(peer::DetailPart{run.first, run.count, *kept}));
    return true;
  }
  const std::shared_ptr<const Outline> groups = outline(run.scope).outline;
  const bool known = groups && io_ && std::uint64_t{run.first} + run.count <= groups->groups.size();
  if (!known) {
    transport_.send(id, peer::Message(peer::DetailPart{run.first, run.count, {}}));
    return true;
  }
  if (++owed_[id] > peer::kMaxQueuedDetails) return false;
  details_.push_back({id, run, groups});
  make_details();
  return true;
}

void OutlineService::make_details() {
  while (detail_jobs_ < kDetailJobs && !details_.empty()) {
    const DetailJob next = details_.front();
    details_.pop_front();
    ++detail_jobs_;
    net::run_job(
        loop_, io_->reader->mount(), net::Loop::Job::kLong,
        [io = io_, next] {
          return make_detail(*next.outline, next.run.first, next.run.count, io->layout,
                             *io->reader);
        },
        lifetime_.guard([this, next](Result<Bytes> made) {
          --detail_jobs_;
          answer(next.id, next.run, made ? *std::move(made) : Bytes());
          make_details();
        }));
  }
}

void OutlineService::answer(net::ConnectionId id, const GroupRun& run, Bytes detail) {
  const auto owed = owed_.find(id);
  if (owed != owed_.end()) {  // it is still there
    if (--owed->second == 0) owed_.erase(owed);
    transport_.send(id, peer::Message(peer::DetailPart{run.first, run.count, detail}));
  }
  if (!detail.empty()) keep_detail(run, std::move(detail));
}

void OutlineService::forget(net::ConnectionId id) {
  std::erase_if(waiting_, [&](const auto& one) { return one.id == id; });
  std::erase_if(details_, [&](const DetailJob& job) { return job.id == id; });
  owed_.erase(id);
}

}  // namespace p2p::node
