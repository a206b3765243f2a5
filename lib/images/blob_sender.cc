#include "images/blob_sender.h"

#include <algorithm>
#include <utility>

#include "crypto/sha256.h"
#include "net/log.h"
#include "origin/headers.h"
#include "origin/retry.h"

namespace p2p::images {
namespace {

constexpr std::uint64_t kSwarmBlockBytes = 256 * 1024;
constexpr Duration kProgressPoll = std::chrono::milliseconds(100);
// Between two requests to an upstream that has failed within one response.
constexpr Duration kDetourPause = std::chrono::seconds(5);
// Requests in a row that may bring no new byte, once the swarm is given up.
constexpr int kMaxFruitlessRequests = 3;
constexpr Duration kFruitlessPause = std::chrono::milliseconds(500);

}  // namespace

// One response with bytes of a blob.
class BlobSender::Delivery {
 public:
  Delivery(BlobSender& sender, Call& call, const BlobOrder& order, const FilePart& part)
      : sender_(sender),
        call_(call),
        order_(order),
        output_(call, part.head, *sender.counter_),
        first_(part.first),
        end_(part.first + *part.head.length),
        at_(first_) {}

  std::optional<Refused> run(const Result<std::shared_ptr<engine::Reader>>& reader,
                             bool may_detour) {
    if (!reader)
      refused_.why = reader.error().message;
    else if (read_swarm(*reader, may_detour))
      may_detour = false;
    if (may_detour) read_upstream();
    if (at_ == end_)
      output_.finish();
    else if (has_untrusted_)
      sender_.add_doubt(order_.blob.digest, false);
    if (!output_.has_begun()) return std::move(refused_);
    return std::nullopt;
  }

 private:
  bool is_whole() const { return end_ - first_ == order_.blob.bytes; }
  Duration longest_wait() const {
    if (is_whole()) return order_.client_timeout;
    return end_ - first_ <= kShortRangeBytes ? kShortRangeTime : kStallTime;
  }

  // Whether the store has got more of the blob since the last call.
  bool has_progressed() {
    const auto stored = sender_.waiting_->stored_bytes(
        blob_id(order_.blob.digest, order_.blob.blob_kind()), net::Loop::now() + kProgressPoll);
    if (!stored) return false;
    const auto before = std::exchange(stored_, stored);
    if (!before || *stored <= *before) return false;
    sender_.last_progress_ = net::Loop::now();
    return true;
  }

  // False if the rest is to come from the upstream.
  bool read_swarm(const std::shared_ptr<engine::Reader>& reader, bool may_detour) {
    if (!reader->was_checked()) sent_hash_.emplace();
    reader->will_read(first_, end_ - first_);
    Bytes block;
    std::optional<BlockingRead> read;
    bool awaits_check = false;
    Time last_bytes = net::Loop::now(), last_progress = last_bytes, next_detour = last_bytes;
    while (at_ < end_ && !call_.stop.stop_requested()) {
      if (!read) {
        // The blob's last byte becomes readable with its check.
        const std::uint64_t offset = awaits_check ? reader->size() - 1 : at_;
        const std::uint64_t in_chunk = reader->layout().left_in_chunk(at_);
        const std::uint64_t ready = std::max(in_chunk, reader->present_bytes(at_, end_ - at_));
        block.resize(awaits_check ? 1 : std::min({end_ - at_, ready, kSwarmBlockBytes}));
        read.emplace(*reader, offset, block);
      }
      if (const std::optional<Status> outcome = read->wait(kProgressPoll, call_.stop)) {
        read.reset();
        if (!*outcome) {
          refused_ = {Refusal::kFailed, "its download into the store failed"};
          return false;
        }
        if (std::exchange(awaits_check, false)) continue;
        // A response with an untrusted peer's bytes completes only after the check.
        awaits_check = at_ + block.size() == end_ && !reader->is_trusted(first_, end_ - first_);
        if (awaits_check) continue;
        has_untrusted_ |= !reader->is_trusted(at_, block.size());
        if (sent_hash_) sent_hash_->update(block);
        if (!write(block)) return true;
        last_bytes = last_progress = net::Loop::now();
        if (!reader->was_checked()) sender_.last_progress_ = last_bytes;
        continue;
      }
      const Time now = net::Loop::now();
      if (has_progressed()) last_progress = now;
      // Peers serve one blob after another, so this one has not stalled while others arrive.
      const Duration stalled = now - std::max(last_progress, sender_.last_progress_.load());
      const Duration longest_stall = output_.has_begun() ? kMidBodyTime
                                     : next_detour > now ? kStallTime
                                                         : kPeersOnlyTime;
      if (stalled >= longest_stall || now - last_progress >= kMidBodyTime) return true;
      const bool is_overdue = now - last_bytes >= longest_wait();
      const bool has_stalled = stalled >= sender_.health_.stall_time();
      if (!may_detour || now < next_detour || !(is_overdue || has_stalled)) continue;

      // The swarm may only be waiting for a slow origin, so it races the request.
      const std::stop_token change = read->ended();
      const bool is_open = open_upstream(change);
      if (change.stop_requested() || (!is_overdue && has_progressed())) {
        response_.reset();
        last_progress = net::Loop::now();
        continue;
      }
      // With all chunks stored, the blob only waits for its check.
      if (has_stalled && stored_ != order_.blob.bytes)
        sender_.health_.on_stall(order_.blob, stored_.value_or(0), stalled);
      if (is_open) return false;
      const bool may_pass =
          refused_.reason == Refusal::kOutage || refused_.reason == Refusal::kLate;
      if (!output_.has_begun() && !may_pass) return true;
      next_detour = net::Loop::now() + kDetourPause;
    }
    return true;
  }

  // The offset at which the upstream's response must begin, so that all sent bytes are checked.
  std::uint64_t resume_at() const {
    if (is_whole()) return sent_hash_ ? at_ : 0;
    return has_untrusted_ ? first_ : at_;
  }

  // Sets response_, or else refused_.
  bool open_upstream(const std::stop_token& cancel) {
    std::stop_source either;
    const auto stop = [&either] { either.request_stop(); };
    const std::stop_callback on_cancel(cancel, stop), on_gone(call_.stop, stop);
    origin::Request request = order_.blob.origin;
    request.first_byte = resume_at();
    if (end_ < order_.blob.bytes) request.end_byte = end_;
    Upstream::Options options = order_.first_request;
    if (output_.has_begun()) options = {.storage = options.storage};
    UpstreamReply reply = order_.upstream->open(request, options, either.get_token());
    const bool has_file = reply.response && origin::is_file(reply.response->answer());
    if (has_file &&
        reply.response->answer().file_bytes.value_or(order_.blob.bytes) == order_.blob.bytes &&
        reply.response->answer().first_byte <= request.first_byte) {
      response_ = std::move(reply.response);
      return true;
    }
    if (has_file || reply.status() == 416)
      refused_ = {Refusal::kFailed, "its length differs from the stated length", nullptr, "", true};
    else if (!cancel.stop_requested())
      refused_ = std::move(reply).refusal();
    return false;
  }

  void read_upstream() {
    net::log_debug("forwarding ", order_.blob.name, " from byte ", at_);
    sender_.counter_->add(&MirrorCounts::forwarded);
    for (int fruitless = 0; fruitless < kMaxFruitlessRequests; ++fruitless) {
      const std::uint64_t before = at_;
      if (response_ || open_upstream({})) {
        const Status read = read_response(*std::exchange(response_, nullptr));
        if (at_ == end_) return;
        refused_ = {Refusal::kFailed, read ? "the response ended early" : read.error().message};
        if (!read && read.error().code == ErrorCode::kCorrupt) {
          net::log_warn("cannot forward ", order_.blob.name, ": ", refused_.why);
          return sender_.add_doubt(order_.blob.digest, true);
        }
      }
      if (!output_.has_begun()) return;
      if (at_ > before)
        fruitless = -1;
      else if (!origin::pause_for(kFruitlessPause, call_.stop))
        return;
    }
  }

  // The bytes that the client has already are hashed from resume_at() on. For a whole file they
  // stand in for a prefix that was checked in the store. For a range they must equal those sent.
  Status read_response(origin::Response& response) {
    const std::uint64_t from = resume_at();
    std::uint64_t offset = response.answer().first_byte;
    std::optional<Sha256Hasher> repeated;
    if (from < at_ || (is_whole() && !sent_hash_)) repeated.emplace();
    const auto take = [&offset](ByteView& bytes, std::uint64_t end) {
      const ByteView part = bytes.first(std::min(bytes.size(), end - std::min(end, offset)));
      bytes = bytes.subspan(part.size());
      offset += part.size();
      return part;
    };
    const auto on_bytes = [&](ByteView bytes) -> Status {
      take(bytes, from);
      if (repeated) repeated->update(take(bytes, at_));
      if (offset < at_) return {};
      if (repeated) P2P_TRY(accept_prefix(*std::exchange(repeated, std::nullopt)));
      if (const ByteView fresh = take(bytes, end_); !fresh.empty()) P2P_TRY(write_checked(fresh));
      return bytes.empty() ? Status() : limit_error("the response is longer than expected");
    };
    return sender_.forwarder_.read_limited(response, on_bytes, call_.stop);
  }

  Status accept_prefix(Sha256Hasher repeated) {
    if (is_whole()) {
      sent_hash_ = std::move(repeated);
      return {};
    }
    if (repeated.finish() != sent_hash_->finish())
      return corrupt_error("the data from peers differs from the upstream's");
    has_untrusted_ = false;
    return {};
  }

  Status write_checked(ByteView bytes) {
    if (is_whole()) {
      sent_hash_->update(bytes);
      if (at_ + bytes.size() == end_ && sent_hash_->finish() != order_.blob.digest)
        return corrupt_error("digest mismatch: expected sha256:" + order_.blob.digest.hex());
    }
    return write(bytes);
  }

  Status write(ByteView bytes) {
    P2P_TRY(output_.write(bytes));
    at_ += bytes.size();
    return {};
  }

  BlobSender& sender_;
  Call& call_;
  const BlobOrder& order_;
  Output output_;
  const std::uint64_t first_, end_;
  std::uint64_t at_;                       // the next byte to send
  std::optional<Sha256Hasher> sent_hash_;  // of the bytes sent, unless the store had checked them
  bool has_untrusted_ = false;             // some of them came from untrusted peers
  std::optional<std::uint64_t> stored_;
  std::unique_ptr<origin::Response> response_;
  Refused refused_{Refusal::kLate, "timed out waiting for peers"};
};

Result<std::shared_ptr<engine::Reader>> BlobSender::open(const engine::BlobSource& blob,
                                                         Duration timeout,
                                                         const std::stop_token& stop) {
  P2P_ASSIGN(auto reader,
             waiting_->open(
                 blob, net::Loop::now() + timeout,
                 [counter = counter_, name = blob.name] { counter->add_hit(name); }, stop));
  if (reader->size() != blob.bytes)
    return malformed_error("the stored copy's length differs from the stated length");
  return reader;
}

std::optional<Refused> BlobSender::send(Call& call, BlobOrder order) {
  const engine::BlobSource& blob = order.blob;
  const bool has_origin = !blob.origin.url.empty();
  // An empty response is complete with its headers, so no later check could stop it.
  if (blob.bytes == 0 && blob.digest != sha256_of({}))
    return Refused{Refusal::kFailed, "its stated length is 0", nullptr, "", has_origin};
  if (call.request.head || blob.bytes == 0) {
    begin_file(call, std::move(order.answer), blob.bytes, *counter_);
    return std::nullopt;
  }
  const Doubts doubted = doubts(blob.digest);
  const Time began = net::Loop::now();
  bool may_detour = has_origin && (doubted.wrong_copies < kMaxWrongCopies ||
                                   began > doubted.last_wrong_copy + kWrongFilePause);
  const Duration timeout = may_detour ? health_.stall_time() : kPeersOnlyTime;
  const auto reader = open(blob, timeout, call.stop);
  if (const Duration waited = net::Loop::now() - began; !reader && may_detour && waited >= timeout)
    health_.on_stall(blob, 0, waited);

  if (order.guards_resume && call.request.header("range").ends_with('-')) {
    const bool is_unchecked = doubted.has_untrusted_prefix && !(reader && (*reader)->was_checked());
    order.answer.forbids_resume =
        doubted.wrong_copies > 0 || (reader ? (*reader)->had_mismatch() : is_unchecked);
    // Only the store's check can vouch for the prefix that the client keeps.
    if (is_unchecked && !order.answer.forbids_resume) may_detour = false;
    if (order.answer.forbids_resume) order.first_request.may_redirect = false;
  }
  const auto part = begin_file(call, order.answer, blob.bytes, *counter_);
  if (!part) return std::nullopt;
  return Delivery(*this, call, order, *part).run(reader, may_detour);
}

SharedText BlobSender::read(const engine::BlobSource& blob, Duration timeout,
                            const std::stop_token& stop) {
  const Time until = net::Loop::now() + timeout;
  const auto reader = open(blob, timeout, stop);
  if (!reader) return nullptr;
  (*reader)->will_read(0, blob.bytes);
  Buffer buffer(blob.bytes);
  Bytes block;
  for (std::uint64_t at = 0; at < blob.bytes; at += block.size()) {
    block.resize(std::min(blob.bytes - at, kSwarmBlockBytes));
    const auto outcome = BlockingRead(**reader, at, block).wait(until - net::Loop::now(), stop);
    if (!outcome || !*outcome || !buffer.append(block)) return nullptr;
  }
  return sha256_of(bytes_of(*buffer.text())) == blob.digest ? buffer.text() : nullptr;
}

BlobSender::Doubts BlobSender::doubts(const Sha256& digest) const {
  const std::lock_guard lock(mutex_);
  const Doubts* const found = doubts_.find(digest);
  return found != nullptr ? *found : Doubts();
}

void BlobSender::add_doubt(const Sha256& digest, bool is_wrong) {
  const std::lock_guard lock(mutex_);
  const Doubts* const found = doubts_.find(digest);
  Doubts next = found != nullptr ? *found : Doubts();
  if (is_wrong) {
    ++next.wrong_copies;
    next.last_wrong_copy = net::Loop::now();
  } else {
    next.has_untrusted_prefix = true;
  }
  doubts_.put(digest, next);
}

Duration SwarmHealth::stall_time() const {
  return net::Loop::now() < stalls_until_.load() ? kKnownStallTime : kStallTime;
}

void SwarmHealth::on_stall(const engine::BlobSource& blob, std::uint64_t stored, Duration waited) {
  if (waited >= kStallTime) {
    const Time now = net::Loop::now();
    if (stalls_until_.exchange(now + kStallMemory) <= now)
      net::log_warn("the download of " + blob.name +
                    " has stalled; the mirror forwards such requests to their upstream");
    return;
  }
  if (is_watching_.exchange(true)) return;
  watcher_.post([this, id = blob_id(blob.digest, blob.blob_kind()), stored, waited] {
    if (origin::pause_for(kStallTime - waited, waiting_->ended())) {
      const bool has_moved =
          waiting_->stored_bytes(id, net::Loop::now() + kStallTime).value_or(0) > stored;
      stalls_until_ = has_moved ? Time::min() : net::Loop::now() + kStallMemory;
    }
    is_watching_ = false;
  });
}

}  // namespace p2p::images
