#include "node/origin_reader.h"

#include <mutex>
#include <optional>
#include <thread>
#include <utility>

#include "crypto/digest.h"

namespace p2p::net {
namespace {

// Where nothing is wanted for so long, another request costs less than to read on.
constexpr std::uint64_t kSkippedBytes = 2 * 1024 * 1024;

}  // namespace

struct OriginReader::Job {
  Config config;
  Handlers handlers;
  std::stop_source stop;
  const std::thread::id loop_thread = std::this_thread::get_id();

  std::mutex mutex;
  // Guarded by mutex.
  Loop* loop;  // null once the reader is gone
  Bitfield wanted, read;

  // Of the job's own thread.
  Bytes chunk_bytes;
  ChunkIndex chunk = 0;
  bool jumps = false;
  bool has_ranges = true;  // otherwise each request starts at byte 0, and a jump saves nothing

  Job(Loop& its_loop, Config its_config, Bitfield its_wanted, Handlers its_handlers)
      : config(std::move(its_config)),
        handlers(std::move(its_handlers)),
        loop(&its_loop),
        wanted(std::move(its_wanted)),
        read(wanted.size()) {}

  // On the loop, unless the reader is gone by then.
  static void tell(const std::shared_ptr<Job>& job, std::function<void(const Handlers&)> what) {
    std::lock_guard lock(job->mutex);
    if (job->loop)
      job->loop->post([job, what = std::move(what)] {
        if (job->loop) what(job->handlers);  // it is set on this thread
      });
  }

  std::optional<ChunkIndex> next_wanted(ChunkIndex from) {
    std::lock_guard lock(mutex);
    const ChunkIndex next = wanted.next_set_not_in(read, from);
    if (next == wanted.size()) return std::nullopt;
    return next;
  }

  static Status run(const std::shared_ptr<Job>& job);
  static Status take(const std::shared_ptr<Job>& job, ByteView bytes);
  static Status store(const std::shared_ptr<Job>& job);
};

Status OriginReader::Job::run(const std::shared_ptr<Job>& job) {
  if (std::this_thread::get_id() == job->loop_thread)
    return Error{ErrorCode::kIo, "the system has no thread left to read from the origin"};
  origin::FileState state = job->config.state;
  state.bytes = job->config.layout.total_bytes;
  const std::stop_token stopped = job->stop.get_token();
  BlockingThrottle throttle(job->config.bandwidth);
  const auto count = [&](ByteView bytes) -> Status {
    *job->config.received_bytes += bytes.size();
    if (throttle.receive(bytes.size(), stopped)) return {};
    return Error{ErrorCode::kInterrupted, "interrupted"};
  };
  const auto on_bytes = [&](ByteView bytes) -> Status {
    P2P_TRY(count(bytes));
    return take(job, bytes);
  };
  const auto on_skipped = [&](ByteView bytes) {
    job->has_ranges = false;
    return count(bytes);
  };
  while (const auto first = job->next_wanted(0)) {
    job->chunk = *first;
    job->chunk_bytes.clear();
    job->jumps = false;
    const Status read =
        origin::read_file(*job->config.client, job->config.request, state,
                          job->config.layout.offset_of(*first), on_bytes, stopped, {}, on_skipped);
    if (!read && !job->jumps) return read;
  }
  return {};
}

Status OriginReader::Job::take(const std::shared_ptr<Job>& job, ByteView bytes) {
  const Layout& layout = job->config.layout;
  while (!bytes.empty()) {
    if (job->chunk_bytes.empty()) {
      const auto next = job->next_wanted(job->chunk);
      job->jumps =
          !next || (job->has_ranges &&
                    layout.offset_of(*next) - layout.offset_of(job->chunk) > kSkippedBytes);
      if (job->jumps) return Error{ErrorCode::kInterrupted, "the rest is wanted later, or never"};
    }
    const std::size_t taken =
        std::min<std::size_t>(bytes.size(), layout.length_of(job->chunk) - job->chunk_bytes.size());
    job->chunk_bytes.insert(job->chunk_bytes.end(), bytes.begin(),
                            bytes.begin() + static_cast<std::ptrdiff_t>(taken));
    bytes = bytes.subspan(taken);
    if (job->chunk_bytes.size() < layout.length_of(job->chunk)) return {};
    P2P_TRY(store(job));
    ++job->chunk;
    job->chunk_bytes.clear();
  }
  return {};
}

Status OriginReader::Job::store(const std::shared_ptr<Job>& job) {
  const ChunkIndex read_now = job->chunk;
  {
    std::lock_guard lock(job->mutex);
    if (!job->wanted.test(read_now) || job->read.test(read_now)) return {};
  }
  // If a peer has just sent other bytes for this chunk, the SHA-256 check decides.
  const bool is_accepted = job->config.proofs->vouch(read_now, chunk_digest(job->chunk_bytes));
  if (is_accepted) P2P_TRY(job->config.writer->write_chunk(read_now, job->chunk_bytes));
  {
    std::lock_guard lock(job->mutex);
    job->read.set(read_now);
  }
  if (is_accepted) tell(job, [read_now](const Handlers& each) { each.on_chunk(read_now); });
  return {};
}

OriginReader::OriginReader(Loop& loop, Config config, Bitfield wanted, Handlers handlers)
    : job_(std::make_shared<Job>(loop, std::move(config), std::move(wanted), std::move(handlers))) {
  thread_.post(
      [job = job_] {
        Job::tell(job, [read = Job::run(job)](const Handlers& each) { each.on_end(read); });
      },
      [] {});
}

OriginReader::~OriginReader() {
  job_->stop.request_stop();
  std::lock_guard lock(job_->mutex);
  job_->loop = nullptr;
}

void OriginReader::set_wanted(Bitfield wanted) {
  std::lock_guard lock(job_->mutex);
  job_->wanted = std::move(wanted);
}

}  // namespace p2p::net
