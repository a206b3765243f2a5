#include "engine/url/download/origin_reader.h"

#include <algorithm>
#include <condition_variable>
#include <cstring>
#include <map>
#include <mutex>
#include <set>
#include <thread>
#include <utility>

#include "base/transformed.h"
#include "base/units.h"
#include "crypto/digest.h"
#include "engine/url/sync/access_check.h"
#include "net/connection/chunk_buffer.h"
#include "net/log.h"
#include "origin/object_checksums.h"
#include "origin/read_file.h"
#include "origin/retry.h"
#include "peer/origin_range_size.h"
#include "peer/origin_ranges.h"
#include "peer/origin_window.h"

namespace p2p::engine {
namespace {

// About 40 s. A longer pause could outlast the stall timeout while the origin is back.
constexpr origin::RetryLimits kRangeRetries{.tries = 16, .longest_pause = std::chrono::seconds(4)};
// Ranges stay short for this long after a read or a peer has waited, since it will probably again.
constexpr Duration kBulkPause = std::chrono::seconds(3);
// Stores bill each request, and send a checksum only with a whole object.
constexpr std::uint64_t kMaxUnsplitBytes = 8 * kMiB;
// A program that reads through an object needs more than a short range, whatever the rate so far.
constexpr std::uint64_t kReadAheadRangeBytes = 4 * kMiB;
// A second connection cuts the first one's response, whose bytes in flight are lost.
constexpr std::uint64_t kMinSplitBytes = 16 * kMiB;
// Connections beyond the window, for chunks that a read waits for.
constexpr unsigned kUrgentConnections = 2;
// From this share of --down-limit on, the limit is the bottleneck.
constexpr double kLimitedShare = 0.7;
constexpr Duration kReconnectPause = std::chrono::milliseconds(100);
// The first connection waits this long for another one's response, before it leaves the rest to it.
constexpr Duration kFirstRangeTimeout = std::chrono::seconds(3);
constexpr Duration kFirstRangePoll = std::chrono::milliseconds(10);
// While chunks arrive faster than this, the loop collects them, and is not woken for each.
constexpr Duration kStoredPollInterval = std::chrono::milliseconds(4);
constexpr std::uint64_t kSourceBlockBytes = 256 * kKiB;
// Servers behind one name may each have an ETag of their own. A file counts as replaced only after
// this many responses in a row have had another one.
constexpr unsigned kMaxOtherEtags = 16;

}  // namespace

struct OriginReader::Job : std::enable_shared_from_this<Job> {
  struct Lease {
    peer::OriginRanges::Range range;
    bool is_open_ended = false;      // its request goes to the object's end, and the range grows
    std::uint64_t buffer_bytes = 0;  // that it fills at one time
    bool is_bulk = false;            // see peer::BulkRangeSize
  };

  Job(net::Loop& its_loop, OriginReader& its_reader, Config its_config)
      : config(std::move(its_config)),
        throttle(config.bandwidth),
        loop(its_loop),
        reader(&its_reader),
        ranges(config.layout, transformed(config.listing->objects, &origin::Object::bytes)),
        window(throttle.limit() > 0 ? 1 : config.listing->first_connections, net::Loop::now()),
        has_ranges(config.listing->has_ranges) {
    if (config.reuse)
      for (const PartialChunk& partial : config.reuse->partial()) ranges.set_partial(partial);
    // Without a version to hold them to, two responses might be of different files.
    const auto lacks_version = [](const origin::Object& each) {
      return each.bytes() > 0 && each.state.lacks_digest && each.state.etag.empty();
    };
    if (std::ranges::any_of(config.listing->objects, lacks_version)) ranges.read_in_order();
  }

  // These need the mutex.
  void tell(std::function<void(OriginReader&)> what) {
    if (reader == nullptr) return;
    loop.post([job = shared_from_this(), what = std::move(what)] {
      if (job->reader != nullptr) what(*job->reader);  // it is cleared on this thread
    });
  }
  std::uint64_t range_bytes(double rate) const {
    return peer::paced_range_bytes(rate, window.size(), ranges.unleased_bytes());
  }
  // The files of other origins get a SHA-256, which needs their bytes in order.
  bool allows_bulk() const {
    return config.listing->bucket && !awaited && net::Loop::now() >= next_bulk;
  }
  void set_wanted(Bitfield chunks) {
    wanted = std::move(chunks);
    ranges.set_wanted(wanted -= spoiled);
  }
  void on_changed(std::size_t object, const Error& why) {
    if (change) change = why;
    changed.insert(object);
    for (ChunkIndex chunk = config.layout.chunk_at(ranges.start_of(object));
         config.layout.offset_of(chunk) < ranges.end_of(object); ++chunk)
      spoiled.set(chunk);
    set_wanted(wanted);
  }
  // A small object is split only if connections would be idle. A hub serves the files in git
  // itself, so each of their ranges would count against its quota.
  bool is_read_whole(const origin::Object& object) const {
    if (!object.git_hash.empty()) return true;
    return config.listing->is_folder &&
           object.bytes() <= std::min(kMaxUnsplitBytes, config.layout.total_bytes /
                                                            config.listing->first_connections);
  }

  bool is_read_ahead(const peer::OriginRanges::Range& range) const {
    if (!config.listing->bucket || config.listing->is_folder || !has_had_reads) return false;
    const ChunkIndex unwanted = wanted.next_clear(config.layout.chunk_at(range.first));
    return config.layout.offset_of(unwanted) >= range.first + kReadAheadRangeBytes;
  }

  std::optional<Lease> lease() {
    const std::uint64_t paced = range_bytes(window.expected_rate());
    const std::uint64_t bulk = allows_bulk() ? bulk_size.bytes() : 0;
    auto range = ranges.take(std::max(paced, bulk));
    if (!range) return std::nullopt;
    if (const std::uint64_t end = ranges.end_of(range->object);
        is_read_whole(config.listing->objects[range->object]) &&
        ranges.is_worth_reading(range->end, end))
      ranges.extend(*range, end);
    if (is_read_ahead(*range)) ranges.extend(*range, range->first + kReadAheadRangeBytes);

    // Connections to small objects share a chunk's buffer, so each counts only with its own bytes.
    const std::uint64_t chunk_bytes = config.layout.chunk_bytes;
    const std::uint64_t bytes = std::min(ranges.end_of(range->object) - range->first, chunk_bytes);
    const bool has_buffer = buffers.contains(config.layout.chunk_at(range->first));
    const std::uint64_t needed =
        std::max(leased_buffer_bytes + bytes, has_buffer ? 0 : buffers.size() * chunk_bytes);
    if (needed > max_buffer_bytes && connections > 1) {
      ranges.give_back(range->first, range->end);
      return std::nullopt;
    }

    leased_buffer_bytes += bytes;
    const bool is_open_ended = ranges.is_in_order() || (window.size() == 1 && connections <= 1);
    return Lease{*range, is_open_ended, bytes, bulk > paced};
  }

  const Config config;
  const std::thread::id loop_thread = std::this_thread::get_id();
  net::BlockingThrottle throttle;
  std::stop_source stop;
  net::Loop& loop;

  std::mutex mutex;
  // All below is guarded by the mutex.
  OriginReader* reader;  // null once it is gone
  peer::OriginRanges ranges;
  Bitfield wanted;
  std::set<std::size_t> changed;  // objects whose listed version is gone
  std::set<std::uint64_t> gaps;  // offsets at which a source has failed; see ObjectSource::has_gaps
  Bitfield spoiled{config.layout.chunk_count()};  // their chunks
  Status change;                                  // of the first
  peer::OriginWindow window;
  peer::BulkRangeSize bulk_size{config.layout.total_bytes};
  std::optional<ChunkIndex> awaited;  // the most urgent chunk
  Time next_bulk = Time::min();
  bool has_ranges;                // by what the origin says
  bool has_served_range = false;  // that begins within an object
  unsigned connections = 0, other_etags = 0;
  const std::shared_ptr<net::BufferPool> pool = std::make_shared<net::BufferPool>();
  std::map<ChunkIndex, net::BufferRef> buffers;
  std::uint64_t leased_buffer_bytes = 0, max_buffer_bytes = 0;
  bool has_had_reads = false;
  bool keeps_redirects = true, has_reused_redirect = false;
  bool awaits_redirects = config.listing->has_request_quota;
  // Objects with a request whose redirect their other ranges wait for.
  std::set<std::size_t> resolving;
  std::condition_variable_any resolved;
  Time next_connection = Time::min(), next_request = Time::min(), next_quota = Time::min();
  std::optional<Error> failed_attempt;
  std::string last_error;
  std::vector<ChunkIndex> stored;  // and not yet reported
  bool is_polled = false;          // report_stored() is due
};

// Reads one range after another, on a thread of its own.
class OriginReader::Connection {
 public:
  Connection(std::shared_ptr<Job> job, const Job::Lease& lease)
      : job_(std::move(job)), config_(job_->config), stop_(job_->stop.get_token()), lease_(lease) {}

  void run();

 private:
  // Why this connection has ended its own request.
  enum class Cut { kNone, kRangeEnded, kYielded, kStoreFailed };

  Status read_range();
  Status read_origin(const origin::Request& request);
  Status read_source(const ObjectPlace& place);
  origin::Request make_request();
  Status check_access();
  Status on_answer(const origin::Answer& answer);
  Status on_retry(std::optional<Duration> retry_after);
  void on_quota(Duration pause);
  Status count(ByteView bytes);
  Status on_bytes(ByteView bytes);
  bool await_slice();
  Status end_slice();
  Status store(ChunkIndex chunk, MutableBytes bytes);
  Status cut(Cut why) {
    cut_ = why;
    return interrupted_error("interrupted");
  }
  // These need the job's mutex.
  bool begin_slice();
  void yield_awaited_chunk();
  void end_resolving();
  bool can_recover(const Error& failure);
  const origin::Object& object() const { return config_.listing->objects[lease_.range.object]; }

  const std::shared_ptr<Job> job_;
  const Config& config_;
  const std::stop_token stop_;
  Job::Lease lease_;
  // The state of the current request. Offsets are those of the blob.
  std::uint64_t start_ = 0, position_ = 0, request_end_ = 0;
  Time requested_;
  bool is_redirected_ = false, is_resolving_ = false, is_source_complete_ = false;
  Cut cut_ = Cut::kNone;
  // A slice is the part of the range within one chunk.
  std::uint64_t slice_first_ = 0, slice_end_ = 0;
  std::uint8_t* buffer_ = nullptr;  // of its chunk; null if the slice is skipped
};

void OriginReader::Connection::run() {
  for (;;) {
    Status outcome = std::this_thread::get_id() == job_->loop_thread
                         ? io_error("cannot start a thread to read from the origin")
                         : read_range();
    const std::lock_guard lock(job_->mutex);
    job_->leased_buffer_bytes -= lease_.buffer_bytes;
    if (!outcome && cut_ != Cut::kStoreFailed &&
        (cut_ != Cut::kNone || can_recover(outcome.error())))
      outcome = {};
    const bool goes_on = outcome && cut_ != Cut::kYielded && !stop_.stop_requested() &&
                         job_->connections <= job_->window.size();
    if (const auto next = goes_on ? job_->lease() : std::nullopt) {
      lease_ = *next;
      continue;
    }
    --job_->connections;
    job_->tell(&OriginReader::report_stored);
    return job_->tell([outcome](OriginReader& reader) { reader.on_connection_end(outcome); });
  }
}

bool OriginReader::Connection::can_recover(const Error& failure) {
  const bool has_advanced = position_ > lease_.range.first;
  if (is_redirected_) {
    // The presigned target has expired, or is valid only once.
    config_.listing->redirects->set(object(), "");
    job_->keeps_redirects &= job_->has_reused_redirect;
    return true;
  }
  if (const Error why = config_.listing->on_failed(object(), failure);
      config_.listing->bucket && why.cause == Cause::kSourceChanged) {
    job_->on_changed(lease_.range.object, why);
    return true;
  }
  if (failure.code == ErrorCode::kCorrupt) {
    const origin::FileState& state = object().state;
    if (!state.lacks_digest && has_advanced) return true;  // the digest decides in the end
    if (!state.etag.empty() && !config_.listing->is_folder && job_->connections == 1) {
      job_->ranges.read_in_order();
      job_->other_etags = has_advanced ? 0 : job_->other_etags + 1;
      return job_->other_etags < kMaxOtherEtags;
    }
  }
  if (config_.listing->is_folder || job_->connections == 1) return false;
  net::log_debug(failure.message + "; reading the file over one connection");
  job_->ranges.read_in_order();
  cut_ = Cut::kYielded;
  return true;
}

origin::Request OriginReader::Connection::make_request() {
  origin::Request request = config_.listing->request_for(object());
  const std::size_t index = lease_.range.object;
  if (request_end_ - start_ < object().bytes()) request.end_byte = request_end_ - start_;

  std::unique_lock lock(job_->mutex);
  job_->resolved.wait(lock, stop_, [&] { return !job_->resolving.contains(index); });
  const std::string target = config_.listing->redirects->find(object());
  is_redirected_ = !target.empty();
  is_resolving_ = !is_redirected_ && job_->awaits_redirects && job_->keeps_redirects;
  if (is_resolving_) job_->resolving.insert(index);

  if (is_redirected_) {
    request.url = target;
    request.authorizer = nullptr;
    std::erase_if(request.headers,
                  [](const auto& header) { return !origin::goes_anywhere(header.first); });
  }
  requested_ = std::max(net::Loop::now(), job_->next_request);
  return request;
}

void OriginReader::Connection::end_resolving() {
  if (!std::exchange(is_resolving_, false)) return;
  job_->resolving.erase(lease_.range.object);
  job_->resolved.notify_all();
}

// The request counts for the window, since small objects take their time in round trips.
Status OriginReader::Connection::check_access() {
  if (!config_.access || !config_.access->is_pending(lease_.range.object)) return {};
  const Time began = net::Loop::now();
  P2P_TRY(config_.access->check(lease_.range.object, stop_));

  const std::lock_guard lock(job_->mutex);
  job_->window.on_response(net::Loop::now() - began, request_end_ - position_);
  return {};
}

Status OriginReader::Connection::read_range() {
  cut_ = Cut::kNone;
  position_ = slice_first_ = slice_end_ = lease_.range.first;
  is_redirected_ = false;
  ObjectPlace place = config_.sources->find(lease_.range.object);

  std::unique_lock lock(job_->mutex);
  const bool is_gap = job_->gaps.erase(position_) > 0;
  if (is_gap) place = {};
  if (is_gap && job_->has_ranges) lease_.is_open_ended = false;
  is_source_complete_ = place.source && place.source->is_complete;
  start_ = job_->ranges.start_of(lease_.range.object);
  request_end_ = lease_.is_open_ended ? start_ + object().bytes() : lease_.range.end;
  if (is_gap && job_->has_ranges) request_end_ = std::min(request_end_, position_ + kMinSplitBytes);
  const bool has_changed = job_->changed.contains(lease_.range.object);
  lock.unlock();
  const Time began = net::Loop::now();
  const Status read = has_changed    ? read_source({})
                      : place.source ? read_source(place)
                                     : read_origin(make_request());
  const Status stored = end_slice();
  lock.lock();
  if (!has_changed && !place.source)
    job_->bulk_size.on_range_read(position_ - lease_.range.first, net::Loop::now() - began);
  end_resolving();
  job_->ranges.give_back(position_, lease_.range.end);
  return stored ? read : stored;
}

// Without a source it fills the begun chunks of a changed object, which frees their buffers. After
// a failure of the source, the rest of the range is leased again.
Status OriginReader::Connection::read_source(const ObjectPlace& place) {
  if (place.source) P2P_TRY(check_access());
  for (Bytes block; position_ < request_end_;) {
    block.resize(std::min(kSourceBlockBytes, request_end_ - position_));
    if (const auto& source = place.source) {
      if (!source->read(place.offset + position_ - start_, block, stop_)) {
        if (!stop_.stop_requested() && !source->has_gaps) source->has_failed = true;
        const std::lock_guard lock(job_->mutex);
        if (source->has_gaps) job_->gaps.insert(position_);
        break;
      }
      *config_.received_bytes += block.size();
      if (source->kind == ObjectSource::Kind::kStore) config_.sources->store_bytes += block.size();
      if (source->kind == ObjectSource::Kind::kPeers) config_.sources->peer_bytes += block.size();
      const std::lock_guard lock(job_->mutex);
      job_->window.on_bytes(block.size());
    }
    P2P_TRY(on_bytes(block));
  }
  return {};
}

Status OriginReader::Connection::read_origin(const origin::Request& request) {
  origin::pause_for(requested_ - net::Loop::now(), stop_);
  const origin::Listing& listing = *config_.listing;
  const auto take = [this](ByteView bytes) -> Status {
    P2P_TRY(count(bytes));
    return on_bytes(bytes);
  };
  origin::ReadHooks hooks{listing.started ? listing.started->take() : nullptr,
                          [this](const auto& answer) { return on_answer(answer); },
                          [this](ByteView bytes) { return count(bytes); },
                          [this](auto retry_after) { return on_retry(retry_after); },
                          [this](Duration pause) { on_quota(pause); },
                          [this](Error why) {
                            const std::lock_guard lock(job_->mutex);
                            job_->last_error = why.message;
                            if (net::Loop::now() >= job_->next_request)
                              job_->failed_attempt = std::move(why);
                          }};
  if (position_ > 0) hooks.started.reset();
  origin::FileState state = object().state;
  return origin::read_file(*config_.host->client, request, state, position_ - start_, take, stop_,
                           kRangeRetries, std::move(hooks));
}

Status OriginReader::Connection::on_answer(const origin::Answer& answer) {
  if (const auto& checksums = config_.listing->checksums; checksums && !object().has_digest())
    P2P_TRY(checksums->on_response(object(), answer));
  if (config_.access) config_.access->on_read(lease_.range.object);

  const std::lock_guard lock(job_->mutex);
  job_->window.on_response(net::Loop::now() - requested_, request_end_ - position_);
  job_->has_reused_redirect |= is_redirected_;
  const bool is_new_redirect = !is_redirected_ && !answer.redirected_to.empty();
  if (is_new_redirect && job_->keeps_redirects && !job_->ranges.is_in_order())
    config_.listing->redirects->set(object(), answer.redirected_to);
  // A hub that serves its large files itself has no redirect to wait for.
  if (is_resolving_ && !is_new_redirect && object().git_hash.empty())
    job_->awaits_redirects = false;
  end_resolving();

  const std::uint64_t repeated = position_ - start_ - answer.first_byte;
  if (repeated == 0) {
    job_->has_served_range |= answer.first_byte > 0;
    job_->has_ranges |= answer.status == 206 || answer.header("accept-ranges") == "bytes";
    return {};
  }
  const bool was_in_order = job_->ranges.is_in_order();
  job_->ranges.read_in_order();
  return was_in_order || (lease_.is_open_ended && job_->connections == 1) ? Status()
                                                                          : cut(Cut::kYielded);
}

// The last connection retries with backoff. The others leave their ranges to it.
Status OriginReader::Connection::on_retry(std::optional<Duration> retry_after) {
  const std::lock_guard lock(job_->mutex);
  const Time now = requested_ = net::Loop::now();
  job_->window.on_busy();
  job_->next_request = std::max(job_->next_request, now + retry_after.value_or(Duration::zero()));
  job_->next_connection = std::max(job_->next_request, now + kReconnectPause);
  if (is_redirected_) return unreachable_error("the redirect target failed");
  return job_->connections == 1 ? Status() : cut(Cut::kYielded);
}

void OriginReader::Connection::on_quota(Duration pause) {
  const std::lock_guard lock(job_->mutex);
  if (const Time now = net::Loop::now(); std::exchange(job_->next_quota, now + pause) <= now)
    net::log_warn("the server's rate limit is used up; waiting " + format_duration(pause));
}

Bitfield OriginReader::spoiled() const {
  const std::lock_guard lock(job_->mutex);
  return job_->spoiled;
}

OriginReader::Health OriginReader::health() const {
  const std::lock_guard lock(job_->mutex);
  const bool waits = net::Loop::now() < job_->next_quota;
  return {waits, waits ? std::nullopt : job_->failed_attempt, job_->last_error};
}

Status OriginReader::Connection::count(ByteView bytes) {
  *config_.received_bytes += bytes.size();
  // A local file was throttled when it was downloaded.
  if (!config_.listing->request.local_file && !job_->throttle.receive(bytes.size(), stop_))
    return interrupted_error("interrupted");
  const std::lock_guard lock(job_->mutex);
  job_->window.on_bytes(bytes.size());
  job_->failed_attempt.reset();
  return {};
}

// A bulk range ends before a distant chunk that a read waits for, so another connection can take
// it.
void OriginReader::Connection::yield_awaited_chunk() {
  if (!job_->awaited || job_->ranges.is_in_order()) return;
  const std::uint64_t first = config_.layout.offset_of(*job_->awaited);
  if (first >= lease_.range.end ||
      first < position_ + job_->range_bytes(job_->window.expected_rate()))
    return;

  job_->ranges.give_back(first, std::exchange(lease_.range.end, first));
  job_->tell(&OriginReader::open_connections);
}

// False if the rest of the response is of no use.
bool OriginReader::Connection::begin_slice() {
  peer::OriginRanges& ranges = job_->ranges;
  // An estimated rate would lease so much that too little is left for a second connection.
  if (lease_.is_open_ended)
    ranges.extend(lease_.range, position_ + std::max(job_->range_bytes(job_->window.rate()),
                                                     peer::kMaxOriginGap));
  else if (lease_.is_bulk)
    yield_awaited_chunk();
  if (position_ == lease_.range.end || !ranges.is_worth_reading(position_, request_end_))
    return false;
  const auto chunk = config_.layout.chunk_at(position_);
  slice_end_ = std::min(lease_.range.end, config_.layout.offset_of(chunk + 1));
  buffer_ = nullptr;
  if (!ranges.begin_slice(chunk)) return true;
  auto& buffer = job_->buffers[chunk];
  if (!buffer) buffer = job_->pool->take(config_.layout.length_of(chunk));
  buffer_ = buffer->payload();
  return true;
}

// A response that works is not given up for a range that the origin may yet refuse.
bool OriginReader::Connection::await_slice() {
  for (Duration waited{}; waited < kFirstRangeTimeout; waited += kFirstRangePoll) {
    std::unique_lock lock(job_->mutex);
    if (begin_slice()) return true;
    if (job_->has_served_range || job_->connections == 1 || position_ < lease_.range.end) break;
    lock.unlock();
    if (!origin::pause_for(kFirstRangePoll, stop_)) break;
  }
  return false;
}

Status OriginReader::Connection::on_bytes(ByteView bytes) {
  while (position_ < request_end_) {
    if (position_ == slice_end_ && !await_slice()) return cut(Cut::kRangeEnded);
    if (bytes.empty()) break;
    const auto taken = std::min<std::size_t>(bytes.size(), slice_end_ - position_);
    if (buffer_ != nullptr)
      std::memcpy(buffer_ + config_.layout.within_chunk(position_), bytes.data(), taken);
    bytes = bytes.subspan(taken);
    position_ += taken;
    if (position_ == slice_end_) P2P_TRY(end_slice());
  }
  return {};
}

Status OriginReader::Connection::end_slice() {
  const std::uint64_t first = std::exchange(slice_first_, position_);
  if (first == position_) return {};
  if (is_source_complete_ && buffer_ != nullptr)
    config_.sources->add_checked_bytes(lease_.range.object, position_ - first);

  const auto chunk = config_.layout.chunk_at(first);
  std::unique_lock lock(job_->mutex);
  if (buffer_ == nullptr) job_->ranges.give_back(first, position_);
  if (buffer_ == nullptr || !job_->ranges.deliver(chunk, position_ - first)) return {};
  const auto whole = job_->buffers.extract(chunk);
  if (job_->spoiled.test(chunk)) return {};
  lock.unlock();
  Status stored =
      store(chunk, MutableBytes(whole.mapped()->payload(), config_.layout.length_of(chunk)));
  if (!stored) cut_ = Cut::kStoreFailed;
  return stored;
}

Status OriginReader::Connection::store(ChunkIndex chunk, MutableBytes bytes) {
  if (config_.reuse && config_.reuse->partial_of(chunk) != nullptr)
    P2P_TRY(config_.reuse->fill(chunk, bytes));
  // If a peer has just sent other bytes for this chunk, the final check decides.
  if (stop_.stop_requested() || !config_.proofs->vouch(chunk, chunk_digest(bytes))) return {};
  Status written = config_.writer->write_chunk(chunk, bytes);
  const std::lock_guard lock(job_->mutex);
  if (written) job_->stored.push_back(chunk);
  if (!written)
    job_->tell([why = written.error()](OriginReader& reader) {
      std::function(reader.handlers_.on_store_failed)(why);
    });
  else if (!std::exchange(job_->is_polled, true))
    job_->tell(&OriginReader::report_stored);
  return written;
}

void OriginReader::report_stored() {
  const std::shared_ptr<Job> job = job_;  // a handler may destroy this
  std::unique_lock lock(job->mutex);
  const std::vector<ChunkIndex> chunks = std::exchange(job->stored, {});
  job->is_polled = !chunks.empty();
  lock.unlock();
  if (!chunks.empty()) poll_timer_.arm(net::Loop::now() + kStoredPollInterval);
  for (const auto on_chunk = handlers_.on_chunk; const ChunkIndex chunk : chunks)
    if (job->reader != nullptr) on_chunk(chunk);
}

OriginReader::OriginReader(net::Loop& loop, Config config, Bitfield wanted, Handlers handlers)
    : handlers_(std::move(handlers)),
      job_(std::make_shared<Job>(loop, *this, std::move(config))),
      poll_timer_(loop, [this] { report_stored(); }),
      threads_(job_->config.host->connections) {
  ++job_->config.host->readers;
  job_->set_wanted(std::move(wanted));
  tick(net::Loop::now());
}

OriginReader::~OriginReader() {
  --job_->config.host->readers;
  job_->stop.request_stop();
  const std::lock_guard lock(job_->mutex);
  job_->reader = nullptr;
}

unsigned OriginReader::limit() const {
  const OriginHost& host = *job_->config.host;
  const unsigned free = host.connections - std::min(host.connections, host.forwarded->load());
  const unsigned share = std::max(free / host.readers, 1U);
  return static_cast<unsigned>(
      net::lower_limit(share, job_->config.bandwidth->limits().origin_connections));
}

void OriginReader::tick(Time now) {
  const auto rate_limit = static_cast<double>(job_->throttle.limit());
  {
    const std::lock_guard lock(job_->mutex);
    job_->max_buffer_bytes = job_->config.host->buffer_bytes / job_->config.host->readers;
    const peer::OriginWindow& window = job_->window;
    const bool can_split =
        job_->has_ranges && (window.size() > 1 || job_->ranges.unleased_bytes() >= kMinSplitBytes);
    const bool could_use_more = job_->connections >= window.size() && job_->ranges.has_work() &&
                                (can_split || job_->config.listing->is_folder);
    const bool can_grow =
        could_use_more && (rate_limit == 0 || window.rate() < kLimitedShare * rate_limit);
    job_->window.update({limit(), can_grow}, now);
  }
  open_connections();
}

void OriginReader::open_connections() {
  for (;;) {
    std::unique_lock lock(job_->mutex);
    const bool is_serial = job_->ranges.is_in_order() && !job_->config.listing->is_folder;
    const bool is_urgent = job_->has_ranges && job_->ranges.has_urgent_work();
    const unsigned most =
        is_serial ? 1
                  : std::min(job_->window.size() + (is_urgent ? kUrgentConnections : 0), limit());
    if (job_->connections >= most ||
        (job_->connections > 0 && net::Loop::now() < job_->next_connection))
      return;
    ++job_->connections;
    const auto lease = job_->lease();
    if (!lease) {
      // Behind the chunks that are still on their way to the loop.
      if (--job_->connections == 0)
        job_->tell([change = job_->change](OriginReader& reader) {
          std::function(reader.handlers_.on_end)(change);
        });
      return;
    }
    lock.unlock();
    threads_.post([job = job_, first = *lease] { Connection(job, first).run(); }, [] {});
  }
}

void OriginReader::on_connection_end(const Status& outcome) {
  outcome ? open_connections() : std::function(handlers_.on_end)(outcome);
}

void OriginReader::set_wanted(Bitfield wanted) {
  const std::lock_guard lock(job_->mutex);
  job_->set_wanted(std::move(wanted));
}

void OriginReader::on_peer_waiting(Time now) {
  const std::lock_guard lock(job_->mutex);
  job_->next_bulk = now + kBulkPause;
}

void OriginReader::set_urgent(std::vector<ChunkIndex> chunks) {
  {
    const std::lock_guard lock(job_->mutex);
    if (job_->awaited) job_->next_bulk = net::Loop::now() + kBulkPause;
    job_->awaited = chunks.empty() ? std::nullopt : std::optional(chunks.front());
    job_->ranges.set_urgent(std::move(chunks));
    job_->has_had_reads |= job_->ranges.has_urgent_work();
  }
  open_connections();
}

}  // namespace p2p::engine
