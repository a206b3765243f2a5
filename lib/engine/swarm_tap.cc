#include "engine/swarm_tap.h"

#include <algorithm>
#include <condition_variable>
#include <list>
#include <set>

#include "base/units.h"
#include "engine/network.h"

namespace p2p::engine {
namespace {

constexpr Duration kTapTick = std::chrono::milliseconds(500);
constexpr std::uint64_t kTapReadAheadBytes = 2 * kMiB, kMaxTapBytes = 64 * kMiB;

}  // namespace

// The chunks that have arrived and are not read yet. Thread-safe.
class SwarmTap::Window : public ChunkReader, public ChunkWriter {
 public:
  Window(Layout layout, std::function<void()> on_need)
      : layout_(layout), on_need_(std::move(on_need)) {}

  Status read(ChunkIndex, std::uint32_t, MutableBytes) const override { return Error{}; }

  Status write_chunk(ChunkIndex chunk, ByteView bytes) override {
    auto copy = std::make_shared<const Bytes>(bytes.begin(), bytes.end());
    const std::lock_guard lock(mutex_);
    if (wanted_.erase(chunk) > 0) arrived_.push_back({chunk, std::move(copy), bytes.size()});
    // Chunks that also have other objects are never read to their end.
    const auto oldest = std::ranges::find_if(
        arrived_, [this](const Arrived& each) { return !awaited_.contains(each.chunk); });
    if (arrived_.size() > capacity() && oldest != arrived_.end()) arrived_.erase(oldest);
    changed_.notify_all();
    return {};
  }

  Status take(std::uint64_t offset, MutableBytes out, const std::stop_token& stop) {
    if (offset > layout_.total_bytes || out.size() > layout_.total_bytes - offset) return Error{};
    while (!out.empty()) {
      const auto chunk = layout_.chunk_at(offset);
      const std::size_t first = layout_.within_chunk(offset);
      const std::size_t count = std::min(out.size(), layout_.length_of(chunk) - first);
      const auto bytes = await(chunk, count, stop);
      if (!bytes) return unreachable_error("the peers have stopped sending");
      std::ranges::copy(ByteView(*bytes).subspan(first, count), out.begin());
      out = out.subspan(count);
      offset += count;
    }
    return {};
  }

  void will_read(std::uint64_t offset, std::uint64_t bytes) {
    const std::lock_guard lock(mutex_);
    for (ChunkIndex chunk = layout_.chunk_at(offset);
         chunk < unrequested_.size() && layout_.offset_of(chunk) < offset + bytes; ++chunk)
      unrequested_.set(chunk);
  }

  std::vector<ChunkIndex> wanted() {
    const std::lock_guard lock(mutex_);
    return {wanted_.begin(), wanted_.end()};
  }
  bool is_awaited() {
    const std::lock_guard lock(mutex_);
    return !awaited_.empty();
  }
  void close() {
    const std::lock_guard lock(mutex_);
    on_need_ = nullptr;
    arrived_.clear();
    changed_.notify_all();
  }

 private:
  struct Arrived {
    ChunkIndex chunk;
    std::shared_ptr<const Bytes> bytes;
    std::size_t unread;
  };

  std::size_t capacity() const { return kMaxTapBytes / layout_.chunk_bytes; }

  // Null after close() or `stop`.
  std::shared_ptr<const Bytes> await(ChunkIndex chunk, std::size_t count,
                                     const std::stop_token& stop) {
    std::unique_lock lock(mutex_);
    const auto find = [&] { return std::ranges::find(arrived_, chunk, &Arrived::chunk); };
    const std::size_t before = wanted_.size();
    if (find() == arrived_.end()) wanted_.insert(chunk);
    unrequested_.reset(chunk);
    const std::uint64_t last = chunk + 1 + kTapReadAheadBytes / layout_.chunk_bytes;
    for (ChunkIndex next = unrequested_.next_set(chunk);
         next <= last && next < unrequested_.size() && wanted_.size() < capacity() / 2;
         next = unrequested_.next_set(next)) {
      unrequested_.reset(next);
      wanted_.insert(next);
    }
    if (on_need_ && wanted_.size() > before) on_need_();
    const auto waiting = awaited_.insert(chunk);
    // Another reader may have taken the chunk's last bytes, if two have read the same ones.
    changed_.wait(lock, stop, [&] {
      if (on_need_ && find() == arrived_.end() && wanted_.insert(chunk).second) on_need_();
      return !on_need_ || find() != arrived_.end();
    });
    awaited_.erase(waiting);
    const auto found = find();
    if (found == arrived_.end()) return nullptr;
    auto bytes = found->bytes;
    if ((found->unread -= std::min(count, found->unread)) == 0) arrived_.erase(found);
    return bytes;
  }

  const Layout layout_;
  std::mutex mutex_;  // guards the rest
  std::condition_variable_any changed_;
  std::function<void()> on_need_;                // null once it is closed
  Bitfield unrequested_{layout_.chunk_count()};  // of the chunks that will be read
  std::set<ChunkIndex> wanted_;
  std::multiset<ChunkIndex> awaited_;
  std::list<Arrived> arrived_;  // the oldest first
};

SwarmTap::SwarmTap(Context& context, ObjectTable table, std::string topic,
                   const net::BandwidthLimits& limits)
    : context_(context),
      table_(std::move(table)),
      topic_(std::move(topic)),
      window_(std::make_shared<Window>(Layout{table_.bytes, blob_chunk_bytes(table_.bytes)},
                                       [&loop = context.loop, steer = lifetime_.guard([this] {
                                         this->steer();
                                       })] { loop.post(steer); })),
      source_(std::make_shared<ObjectSource>(ObjectSource::Kind::kPeers,
                                             std::bind_front(&Window::take, window_))),
      timer_(context.loop, [this] { tick(); }) {
  Network& network = context.network;
  EntryRecord record{.content = table_.content(), .psk = network.public_psk()};
  record.kind = StoredBlob{table_.digest, table_.kind, std::nullopt, table_.edition};
  node::SessionConfig config = network.session_config(record);
  config.keeps_chunks = false;
  node::SessionHandlers handlers;
  handlers.on_source_failed = [](const Error&) {};
  swarm_ = &network.node().host(std::move(config), std::move(handlers));

  const auto manifest = std::make_shared<const Manifest>(blob_manifest(table_.bytes));
  const Layout layout = manifest->layout();
  const auto io =
      std::make_shared<net::ContentIo>(net::ContentIo{manifest, layout, window_, window_});
  io->proofs = std::make_shared<ChunkProofs>(record.content, layout.chunk_count());
  node::SwarmSession& session = swarm_->session();
  session.set_manifest_known();
  session.set_limits(limits);
  session.set_reading({}, true);
  session.start(io, Bitfield(layout.chunk_count()));
  network.node().announce(*swarm_, network.owners_of(record));
  timer_.arm(net::Loop::now() + kTapTick);
}

void SwarmTap::will_read(std::uint64_t offset, std::uint64_t bytes) {
  window_->will_read(offset, bytes);
}

void SwarmTap::steer() {
  if (is_open()) swarm_->session().set_reading(window_->wanted(), true);
}

void SwarmTap::tick() {
  const Time now = net::Loop::now();
  const node::SwarmSession& session = swarm_->session();
  const std::uint64_t before = std::exchange(received_bytes_, session.received_bytes());
  if (received_bytes_ > before || !window_->is_awaited()) progressed_ = now;
  const bool has_peer = session.neighbours() > 0 || session.dialing();
  if (now - progressed_ >= (has_peer ? kTapTimeout : 2 * kTapTick)) return close();
  steer();
  timer_.arm(now + kTapTick);
}

void Context::close_tap(const ContentId& id) {
  if (const auto found = taps.extract(id))
    if (const auto tap = found.mapped().lock()) tap->close();
}

void SwarmTap::close() {
  source_->has_failed = true;
  window_->close();
  timer_.arm(kNever);
  if (is_open()) context_.network.node().drop(std::exchange(swarm_, nullptr)->id());
}

}  // namespace p2p::engine
