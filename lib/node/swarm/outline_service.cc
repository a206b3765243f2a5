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
  if (!this->outline().outline) set_outline(std::move(outline));
}

void OutlineService::keep_detail(std::uint32_t first, std::uint32_t count, Bytes detail) {
  cache_.keep(owner_, {first, count}, {nullptr, std::make_shared<const Bytes>(std::move(detail))});
}

void OutlineService::set_outline(std::shared_ptr<const Outline> outline) {
  auto encoded = std::make_shared<const Bytes>(encode_outline(*outline));
  cache_.keep(owner_, {}, {std::move(outline), std::move(encoded)});
}

void OutlineService::on_request(net::ConnectionId id, std::uint32_t offset) {
  const std::shared_ptr<const Bytes> encoded = outline().encoded;
  if (!encoded && io_ && io_->layout.total_bytes > 0 && net::Loop::now() >= next_try_) {
    // Each is answered; who asks again and again is answered as often, on its lane.
    waiting_.emplace_back(id, offset);
    if (!std::exchange(making_, true)) make_outline();
    // A neighbour that will not wait must not fill our memory.
    constexpr std::ptrdiff_t kMostWaiting = 4;
    const auto own = [&](const auto& one) { return one.first == id; };
    if (std::count_if(waiting_.begin(), waiting_.end(), own) > kMostWaiting)
      waiting_.erase(std::find_if(waiting_.begin(), waiting_.end(), own));
    return;
  }
  if (encoded)
    transport_.send_outline_part(id, offset, encoded);
  else
    transport_.send(id, peer::Message(peer::OutlinePart{}));
}

void OutlineService::make_outline() {
  net::run_job(
      loop_, io_->reader->mount(), net::Loop::Job::kLong,
      [io = io_, stop = stop_.get_token()] {
        HashJob job;
        job.stop = stop;
        return p2p::make_outline(io->layout, *io->reader, job);
      },
      lifetime_.guard([this](Result<Outline> made) {
        making_ = false;
        if (made) {
          set_outline(std::make_shared<const Outline>(*std::move(made)));
        } else {
          const bool never = made.error().code == ErrorCode::kLimit;
          next_try_ = never ? kNever : net::Loop::now() + kRetryTime;
          // Such a content is about to be replaced.
          if (made.error().cause != Cause::kSourceChanged)
            net::log_warn(
                absl::StrCat("cannot build the segment index, so peers with an older version must "
                             "fetch everything: ",
                             made.error().message));
        }
        for (const auto& [id, offset] : std::exchange(waiting_, {})) on_request(id, offset);
      }));
}

bool OutlineService::on_request(net::ConnectionId id, const peer::DetailRequest& request) {
  const GroupRun run{request.first, request.count};
  const std::shared_ptr<const Bytes> kept =
      run.second > 0 ? cache_.find(owner_, run).encoded : nullptr;
  if (kept) {
    transport_.send(id, peer::Message(peer::DetailPart{run.first, run.second, *kept}));
    return true;
  }
  const std::shared_ptr<const Outline> groups = outline().outline;
  const bool known =
      groups && io_ && std::uint64_t{run.first} + run.second <= groups->groups.size();
  if (!known) {
    transport_.send(id, peer::Message(peer::DetailPart{run.first, run.second, {}}));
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
          return make_detail(*next.outline, next.run.first, next.run.second, io->layout,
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
    transport_.send(id, peer::Message(peer::DetailPart{run.first, run.second, detail}));
  }
  if (!detail.empty()) keep_detail(run.first, run.second, std::move(detail));
}

void OutlineService::forget(net::ConnectionId id) {
  std::erase_if(waiting_, [&](const auto& one) { return one.first == id; });
  std::erase_if(details_, [&](const DetailJob& job) { return job.id == id; });
  owed_.erase(id);
}

}  // namespace p2p::node
